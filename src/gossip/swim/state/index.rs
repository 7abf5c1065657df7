//! [`MemberIndex`] is the number by which the parts of the failure detector refer to a member.

/// The most live members in the table.
pub const MEMBERS_MAX: usize = 65_536;

/// The number of a row in the table. It refers to the same member until that member is forgotten.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub(crate) struct MemberIndex(pub(crate) u32);

impl MemberIndex {
    /// The index of the local member, which has no row.
    pub(crate) const LOCAL: Self = Self(u32::MAX);

    pub(super) const fn row(self) -> usize {
        self.0 as usize
    }
}
