//! Decides whether the node is ready, and if not, why.
//!
//! A node is ready while its search for the cluster is over and it has a usable address. To become
//! ready for the first time, it also needs enough members and their complete view. Those conditions
//! never apply again, since losing members mustn't take the survivors out of service.
//!
//! [`decide`] applies this rule to the [`Facts`] that `Discovery::update_readiness` gathers after
//! every input. That method also times the wait for fetches and reports the first readiness.

/// Everything that readiness depends on.
#[derive(Clone, Copy, Debug)]
pub(super) struct Facts {
    pub(super) search: Search,
    /// Whether the advertised address is believed to be reachable.
    pub(super) has_address: bool,
    /// `None` once the node has been ready.
    pub(super) startup: Option<StartupFacts>,
}

/// How the search for the cluster stands.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Search {
    /// The node doesn't know yet whether any other members are reachable.
    Pending,
    /// The node is alone, and a contact point is refusing it.
    Refused,
    /// The node has found a member, or has found that there is none to join.
    Over,
}

/// The facts that only matter until the node is first ready.
#[derive(Clone, Copy, Debug)]
pub(super) struct StartupFacts {
    /// Whether at least `ready_members` members are live.
    pub(super) has_enough_members: bool,
    /// Whether the node still needs proof that one of its contact points works.
    pub(super) awaits_contact: bool,
    /// Whether the contact points disagree with this node about TLS, and it is set to tolerate that.
    pub(super) tolerates_tls_mismatch: bool,
    /// Whether a contact point is about to answer or is still sending its view.
    pub(super) is_joining: bool,
    /// Whether members are kept out of the live view until their identity or metadata arrives.
    pub(super) is_fetching: bool,
    /// Whether the node has waited long enough for those members.
    pub(super) is_fetch_overdue: bool,
}

/// Whether the node is ready, or else the first thing that it is waiting for.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Readiness {
    Searching,
    Refused,
    AwaitingMembers,
    Joining,
    Fetching,
    AwaitingAddress,
    Ready,
}

pub(super) const fn decide(facts: Facts) -> Readiness {
    match facts.search {
        Search::Pending => return Readiness::Searching,
        Search::Refused => return Readiness::Refused,
        Search::Over => {}
    }
    if let Some(startup) = facts.startup {
        // During a switch to or from TLS, no more members will come until this node is ready.
        let lacks_members = !startup.has_enough_members || startup.awaits_contact;
        if lacks_members && !startup.tolerates_tls_mismatch {
            return Readiness::AwaitingMembers;
        }
        // The first members we meet may be newcomers too, so hear out the other contact points.
        // Dials and joins have their own timeouts.
        if startup.is_joining {
            return Readiness::Joining;
        }
        // Metadata is retried for as long as its owner lives, so this wait needs a deadline.
        if startup.is_fetching && !startup.is_fetch_overdue {
            return Readiness::Fetching;
        }
    }
    if !facts.has_address {
        return Readiness::AwaitingAddress;
    }
    Readiness::Ready
}

#[cfg(test)]
mod tests {
    use super::*;

    const COMPLETE: StartupFacts = StartupFacts {
        has_enough_members: true,
        awaits_contact: false,
        tolerates_tls_mismatch: false,
        is_joining: false,
        is_fetching: false,
        is_fetch_overdue: false,
    };

    /// Decides for a starting node that would be ready if it weren't for `change`.
    fn at_startup(change: impl FnOnce(&mut StartupFacts)) -> Readiness {
        let mut startup = COMPLETE;
        change(&mut startup);
        decide(Facts {
            search: Search::Over,
            has_address: true,
            startup: Some(startup),
        })
    }

    #[test]
    fn search_and_address_always_matter() {
        for startup in [Some(COMPLETE), None] {
            for (search, has_address, expected) in [
                (Search::Pending, true, Readiness::Searching),
                (Search::Refused, true, Readiness::Refused),
                (Search::Over, false, Readiness::AwaitingAddress),
                (Search::Over, true, Readiness::Ready),
            ] {
                let facts = Facts {
                    search,
                    has_address,
                    startup,
                };
                assert_eq!(decide(facts), expected, "{facts:?}");
            }
        }
    }

    #[test]
    fn startup_waits_for_members_and_their_view() {
        use Readiness::{AwaitingMembers, Fetching, Joining};
        assert_eq!(
            at_startup(|it| it.has_enough_members = false),
            AwaitingMembers
        );
        assert_eq!(at_startup(|it| it.awaits_contact = true), AwaitingMembers);
        assert_eq!(at_startup(|it| it.is_joining = true), Joining);
        assert_eq!(at_startup(|it| it.is_fetching = true), Fetching);
    }

    #[test]
    fn tolerated_tls_mismatch_needs_no_members() {
        let readiness = at_startup(|it| {
            it.has_enough_members = false;
            it.awaits_contact = true;
            it.tolerates_tls_mismatch = true;
        });
        assert_eq!(readiness, Readiness::Ready);
    }

    #[test]
    fn overdue_fetch_stops_delaying_readiness() {
        let readiness = at_startup(|it| {
            it.is_fetching = true;
            it.is_fetch_overdue = true;
        });
        assert_eq!(readiness, Readiness::Ready);
    }
}
