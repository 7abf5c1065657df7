//! Tracks whether the node is ready, and if not, why.
//!
//! ```text
//! Searching <──> Waiting ──> Ready <──> Refused, AddressUnverified
//! ```
//!
//! The first transition to `Ready` emits an event. The node never goes back to `Searching` or
//! `Waiting`, since losing members mustn't take the survivors out of service.

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Readiness {
    /// The node doesn't know yet whether any other members are reachable.
    Searching,
    /// The search is over, but the node still needs more of its view or a usable address.
    Waiting,
    Ready,
    /// The node was ready, but is now alone and refused by a contact point.
    Refused,
    /// The node was ready, but its address may no longer be reachable.
    AddressUnverified,
}

impl Readiness {
    /// Records that the node has found a member or that no contact point is responding.
    pub(super) const fn end_search(&mut self) {
        *self = match *self {
            Self::Searching => Self::Waiting,
            Self::Refused => Self::Ready,
            unchanged => unchanged,
        };
    }

    /// Records that the node is alone and was refused by a contact point.
    pub(super) const fn refuse(&mut self) {
        *self = if self.has_been_ready() {
            Self::Refused
        } else {
            Self::Searching
        };
    }

    /// Re-evaluates the conditions that any input can change.
    pub(super) const fn update(&mut self, has_members: bool, has_address: bool) {
        *self = match *self {
            Self::Waiting if has_members && has_address => Self::Ready,
            Self::Ready if !has_address => Self::AddressUnverified,
            Self::AddressUnverified if has_address => Self::Ready,
            unchanged => unchanged,
        };
    }

    pub(super) const fn has_been_ready(self) -> bool {
        !matches!(self, Self::Searching | Self::Waiting)
    }
}

#[cfg(test)]
mod tests {
    use super::Readiness::{AddressUnverified, Ready, Refused, Searching, Waiting};

    #[test]
    fn only_first_readiness_needs_members() {
        for (mut state, has_members, has_address, expected) in [
            (Searching, true, true, Searching),
            (Waiting, false, true, Waiting),
            (Waiting, true, false, Waiting),
            (Waiting, true, true, Ready),
            (Ready, false, true, Ready),
            (Ready, true, false, AddressUnverified),
            (AddressUnverified, false, true, Ready),
            (Refused, true, true, Refused),
        ] {
            state.update(has_members, has_address);
            assert_eq!(state, expected);
        }
    }

    #[test]
    fn refusal_lasts_until_search_ends() {
        for (mut state, refused, expected) in [
            (Waiting, Searching, Waiting),
            (Ready, Refused, Ready),
            (AddressUnverified, Refused, Ready),
        ] {
            state.refuse();
            assert_eq!(state, refused);
            state.end_search();
            assert_eq!(state, expected);
        }
    }
}
