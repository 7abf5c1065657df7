//! [`Readiness`]: whether a node is ready, and if not, what it lacks.
//!
//! ```text
//! Searching <──> Waiting ──> Ready <──> Refused, AddressUnverified
//! ```
//!
//! The first step to `Ready` is reported as an event. A node never returns to the left of it,
//! because the deaths of members must not take the survivors out of service.

/// See the [module documentation](self).
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Readiness {
    /// The node has neither found a member, nor found that it is alone.
    Searching,
    /// It has, but it waits for more members or for a usable address.
    Waiting,
    Ready,
    /// It was ready. Now it is alone, and every contact point that responds refuses it.
    Refused,
    /// It was ready. Now others may not reach its address.
    AddressUnverified,
}

impl Readiness {
    /// Records that the node has found a member, or that no contact point responds.
    pub(super) const fn end_search(&mut self) {
        *self = match *self {
            Self::Searching => Self::Waiting,
            Self::Refused => Self::Ready,
            unchanged => unchanged,
        };
    }

    /// Records that the node is alone, and every contact point that responds refuses it.
    pub(super) const fn refuse(&mut self) {
        *self = if self.has_been_ready() {
            Self::Refused
        } else {
            Self::Searching
        };
    }

    /// Applies the facts that can change with any input.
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
