//! Key ownership among a fixed set of member ids.

use std::collections::{BTreeMap, BTreeSet};

use crate::ranking::{Rank, highest, rank};
use phalanx_gossip::member::{MemberId, MemberIdError};
use phalanx_gossip::wire::hash::{id_hash, short_hash};

/// Assigns keys to a fixed set of member ids, whether or not those members are running.
///
/// Use this for data that members keep on disk. [`LiveView::owners`](crate::LiveView::owners)
/// reassigns a key whenever one of its owners goes down, so a read can miss the members that
/// acknowledged a write. A `Placement` gives the same answer in every process, during any fault and
/// in every release. It ranks ids by [the same algorithm](crate::LiveView#which-member-owns-a-key).
///
/// Build it once from your settings, and use the live view only to skip the owners that are down.
///
/// **Changing the ids or their zones reassigns keys**, and it's up to you to move the data.
/// `docs/howto/replicate-data.md` gives a safe procedure.
///
/// # Examples
///
/// ```
/// # use phalanx_protocol as phalanx;
/// # fn main() -> Result<(), Box<dyn std::error::Error>> {
/// let placement = phalanx::Placement::new(["1", "2", "3"])?;
/// assert_eq!(placement.owners("apple", 2), ["2", "1"]);
/// # Ok(())
/// # }
/// ```
#[doc(alias = "hash ring")]
#[doc(alias = "rendezvous")]
#[derive(Clone, Debug)]
pub struct Placement(Candidates);

#[derive(Clone, Debug)]
enum Candidates {
    Ids(Vec<Candidate>),
    /// The ids in each zone, of which there is at least one.
    Zones(Vec<Vec<Candidate>>),
}

#[derive(Clone, Debug)]
struct Candidate {
    id: MemberId,
    id_hash: u64,
}

/// Error returned when the list of ids for a [`Placement`] is invalid.
#[derive(Clone, PartialEq, Eq, thiserror::Error)]
#[non_exhaustive]
pub enum PlacementError {
    /// An id appears more than once.
    #[error("member {id} is listed twice; list each id once")]
    #[non_exhaustive]
    DuplicateId {
        /// The repeated id.
        id: MemberId,
    },
    /// An id is not a valid [`MemberId`].
    #[error("{id:?} is not a valid member id")]
    #[non_exhaustive]
    InvalidId {
        /// The id as it was given.
        id: String,
        /// What is wrong with it.
        source: MemberIdError,
    },
    /// A zone is empty, or begins or ends with whitespace. It would count as a separate zone,
    /// allowing two of a key's owners to share a real one.
    #[error(
        "member {id} has the zone {zone:?}; zones must not be empty, or begin or end with whitespace"
    )]
    #[non_exhaustive]
    InvalidZone {
        /// The member that the zone was given for.
        id: MemberId,
        /// The zone as it was given.
        zone: String,
    },
}

phalanx_common::debug_as_text! { PlacementError; }

impl Placement {
    /// Creates a placement from member ids, given in any order.
    ///
    /// # Errors
    ///
    /// Returns [`PlacementError`] if an id is invalid or appears twice.
    pub fn new(ids: impl IntoIterator<Item = impl AsRef<str>>) -> Result<Self, PlacementError> {
        let mut seen = BTreeSet::new();
        let ids = ids.into_iter();
        let ids = ids.map(|id| Candidate::new(id.as_ref(), &mut seen));
        Ok(Self(Candidates::Ids(ids.collect::<Result<_, _>>()?)))
    }

    /// Creates a placement that gives each key at most one owner per zone, from `(id, zone)` pairs
    /// in any order.
    ///
    /// Each zone is represented by its highest-ranked id for the key. A zone can be any failure
    /// domain, such as a rack or a data centre, and its name doesn't affect the ranking.
    ///
    /// # Errors
    ///
    /// Returns [`PlacementError`] if an id is invalid or appears twice, or if a zone is empty or
    /// begins or ends with whitespace.
    ///
    /// # Examples
    ///
    /// ```
    /// # use phalanx_protocol as phalanx;
    /// # fn main() -> Result<(), Box<dyn std::error::Error>> {
    /// let members = [("1", "east"), ("2", "east"), ("3", "west")];
    /// let placement = phalanx::Placement::one_per_zone(members)?;
    /// assert_eq!(placement.owners("apple", 2), ["2", "3"]);
    /// # Ok(())
    /// # }
    /// ```
    #[doc(alias = "rack")]
    pub fn one_per_zone(
        members: impl IntoIterator<Item = (impl AsRef<str>, impl AsRef<str>)>,
    ) -> Result<Self, PlacementError> {
        let mut seen = BTreeSet::new();
        let mut zones = BTreeMap::<String, Vec<Candidate>>::new();
        for (id, zone) in members {
            let candidate = Candidate::new(id.as_ref(), &mut seen)?;
            let zone = zone.as_ref().to_owned();
            if zone.is_empty() || zone.trim() != zone {
                let id = candidate.id;
                return Err(PlacementError::InvalidZone { id, zone });
            }
            zones.entry(zone).or_default().push(candidate);
        }
        let zones: Vec<_> = zones.into_values().collect();
        // If no ids share a zone, lookups can skip choosing each zone's best.
        if zones.len() == seen.len() {
            return Ok(Self(Candidates::Ids(zones.concat())));
        }
        Ok(Self(Candidates::Zones(zones)))
    }

    /// Returns the `count` highest-ranked ids for `key`, in order of preference.
    ///
    /// The result is shorter if there are fewer than `count` ids or, with
    /// [`one_per_zone`](Self::one_per_zone), fewer than `count` zones.
    #[doc(alias = "replicas")]
    #[must_use]
    pub fn owners(&self, key: impl AsRef<[u8]>, count: usize) -> Vec<&MemberId> {
        let key = short_hash(key.as_ref());
        match &self.0 {
            Candidates::Ids(ids) => highest(ids.iter().map(|it| (it.rank(key), &it.id)), count),
            Candidates::Zones(zones) => {
                let winners = zones.iter().map(|zone| {
                    let best = zone.iter().map(|it| it.rank(key)).max();
                    let (weight, id) = best.expect("every zone should have an id");
                    ((weight, id), id.0)
                });
                highest(winners, count)
            }
        }
    }
}

impl Candidate {
    fn new(text: &str, seen: &mut BTreeSet<MemberId>) -> Result<Self, PlacementError> {
        let id = MemberId::new(text).map_err(|source| PlacementError::InvalidId {
            id: text.to_owned(),
            source,
        })?;
        if !seen.insert(id.clone()) {
            return Err(PlacementError::DuplicateId { id });
        }
        let id_hash = id_hash(text);
        Ok(Self { id, id_hash })
    }

    #[inline]
    const fn rank(&self, key: u64) -> Rank<'_> {
        rank(&self.id, self.id_hash, key)
    }
}

#[cfg(test)]
mod tests {
    use phalanx_test_support::read_between;
    use proptest::prelude::*;

    use super::*;
    use crate::live_view::{LiveMember, LiveView};
    use crate::tests::{add_member, node, record};

    /// Returns the cells of the table below a heading in the reference, without their backticks.
    fn table(heading: &str) -> Vec<Vec<String>> {
        let section = read_between("docs/reference/key-ranking.md", heading, "|\n\n");
        let rows = section.lines().filter(|line| line.starts_with('|')).skip(2);
        let cells = |row: &str| Vec::from_iter(row.split('`').skip(1).step_by(2).map(String::from));
        rows.map(cells).collect()
    }

    /// The vectors come from an independent implementation. Applications have stored data by them,
    /// so if this test fails, fix the code and leave the page alone.
    #[test]
    fn placement_matches_reference_vectors() {
        let (members, orders) = (table("### Weights"), table("### Orders"));
        assert_eq!((members.len(), orders.len()), (7, 6));
        for member in &members {
            let hash = id_hash(&member[0]);
            let weight = crate::ranking::weight(hash, short_hash(b"apple"));
            assert_eq!(member[2..], [hash, weight].map(|it| format!("{it:016x}")));
        }
        let all = Placement::new(members.iter().map(|it| &it[0])).unwrap();
        let zoned = Placement::one_per_zone(members.iter().map(|it| (&it[0], &it[1]))).unwrap();
        for order in &orders {
            let key = hex::decode(order[0].trim_start_matches("0x")).unwrap();
            for (placement, expected) in [(&all, &order[1]), (&zoned, &order[2])] {
                let expected: Vec<_> = expected.split(' ').collect();
                assert_eq!(placement.owners(&key, usize::MAX), expected, "{key:?}");
                for count in 0..=expected.len() {
                    assert_eq!(placement.owners(&key, count), expected[..count], "{key:?}");
                }
            }
        }
    }

    proptest! {
        #![proptest_config(ProptestConfig {
            cases: 32,
            rng_seed: proptest::test_runner::RngSeed::Fixed(5_206),
            failure_persistence: None,
            ..ProptestConfig::default()
        })]

        #[test]
        fn placement_agrees_with_live_view(
            zones in prop::collection::vec("[a-e]", 1..60),
            key: Vec<u8>,
            count in 0..8_usize,
        ) {
            // Member 1 is the local node.
            let ids: Vec<_> = (1..=zones.len()).map(|it| it.to_string()).collect();
            let mut node = node(None);
            for id in &ids[1..] {
                add_member(&mut node, &record(id, 2, 1));
            }
            let view = LiveView::new(&node);
            let order = view.owners(&key, usize::MAX).into_iter().map(LiveMember::id);

            let all = Placement::new(ids.iter().rev()).unwrap();
            prop_assert_eq!(all.owners(&key, count), Vec::from_iter(order.clone().take(count)));

            let zone_of: BTreeMap<_, _> = ids.iter().map(String::as_str).zip(&zones).collect();
            let mut seen = BTreeSet::new();
            let spread = order.filter(|id| seen.insert(zone_of[id.as_str()]));
            let zoned = Placement::one_per_zone(&zone_of).unwrap();
            prop_assert_eq!(zoned.owners(&key, count), Vec::from_iter(spread.take(count)));
        }
    }

    #[test]
    fn placement_tie_goes_to_lowest_id() {
        let tied = |id| Candidate {
            id: MemberId::new(id).unwrap(),
            id_hash: 7,
        };
        let zones = vec![vec![tied("b"), tied("9")], vec![tied("10"), tied("a")]];
        let all = Placement(Candidates::Ids(zones.concat()));
        assert_eq!(all.owners("apple", 3), ["10", "9", "a"]);
        let zoned = Placement(Candidates::Zones(zones));
        assert_eq!(zoned.owners("apple", 3), ["10", "9"]);
    }

    #[test]
    fn empty_placement_has_no_owners() {
        let all = Placement::new([""; 0]).unwrap();
        let zoned = Placement::one_per_zone([("", ""); 0]).unwrap();
        assert!(all.owners("apple", 3).is_empty() && zoned.owners("apple", 3).is_empty());
    }

    #[test]
    fn placement_rejects_mistyped_lists() {
        for (ids, expected) in [
            (["a", "a"], "member a is listed twice"),
            (["a", ""], "must not be empty"),
            (["a", " b"], "\" b\" is not a valid member id"),
        ] {
            let zoned = Placement::one_per_zone(ids.into_iter().zip(["east", "west"]));
            for error in [Placement::new(ids).unwrap_err(), zoned.unwrap_err()] {
                assert!(format!("{error:?}").contains(expected), "{error:?}");
            }
        }
        for zone in ["", " east", "east\r"] {
            let error = Placement::one_per_zone([("a", "east"), ("b", zone)]).unwrap_err();
            let expected = format!("member b has the zone {zone:?}");
            assert!(error.to_string().starts_with(&expected), "{error}");
        }
    }
}
