//! Compact indices that the failure detector uses to refer to members.

/// Maximum number of live members in the member table.
pub const MEMBERS_MAX: usize = 65_536;

/// A row in the member table, which stays valid until the member is forgotten.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub(crate) struct MemberIndex(pub(crate) u32);

impl MemberIndex {
    /// Stands for the local member, which isn't stored in the table.
    pub(crate) const LOCAL: Self = Self(u32::MAX);

    pub(crate) const fn row(self) -> usize {
        self.0 as usize
    }
}
