//! [`FlapDamper`] reports a member that dies and returns repeatedly only once to the application.
//!
//! Failure detection reports every death and every return. If a network fails every minute, that
//! would be an alarm every minute. So the application gets only one death and one return. After the
//! next death, it learns that the member is *flapping*, and then nothing more until the member is
//! stable again.
//!
//! | last report to the application | failure detection reports | new report to the application |
//! |---|---|---|
//! | alive | a death, the first within 10 minutes | `MemberDied` |
//! | alive | another death | `MemberFlapping` |
//! | dead | a return | `MemberJoined` |
//! | flapping | a death, a return, a suspicion, a newer record | nothing |
//! | flapping | only suspicions for 10 minutes, and the member is live | `MemberStable` |
//! | flapping | nothing for 10 minutes, and the member is dead | `MemberDied` |
//! | any | the process of the member has ended | `MemberDied`, immediately |
//! | any | a leave | `MemberLeft`, immediately |
//!
//! This affects only events. The state of a member is always that of failure detection, and
//! [`Member::is_flapping`] is an additional mark. A later generation of a member starts without the
//! mark, because a restarted process is not flapping.

use std::collections::BTreeMap;
use std::time::Duration;

use crate::membership::context::MembershipContext;
use crate::membership::output::{Event, MembershipOutput};
use phalanx_gossip::member::{Generation, MemberId, MemberRecord};
use phalanx_gossip::swim::Member;
use phalanx_time::Timestamp;

/// If a member dies again within this time, it is flapping. If a flapping member stays alive or
/// dead for this time, it is no longer flapping.
const FLAP_WINDOW: Duration = Duration::from_secs(600);

/// Each member that died in the last ten minutes or is flapping.
#[derive(Debug, Default)]
pub(in crate::membership) struct FlapDamper {
    entries: BTreeMap<MemberId, FlapHistory>,
    /// The earliest time at which an entry can expire.
    next_at: Option<Timestamp>,
}

#[derive(Debug)]
struct FlapHistory {
    generation: Generation,
    /// The last time at which the member died or, if it is flapping, came back.
    changed_at: Timestamp,
    /// The last death, if it was not reported to the application.
    suppressed_death: Option<Event>,
}

impl FlapDamper {
    /// Handles an event of failure detection, and reports it to the application if necessary.
    /// `has_ended` is true if the member is dead and its process is known to have ended.
    pub(in crate::membership) fn handle_event(
        &mut self,
        context: &mut MembershipContext<'_>,
        event: Event,
        has_ended: bool,
    ) {
        match &event {
            Event::MemberDied { record, by } => {
                // `by` is the member itself if a later generation has replaced it, or if its
                // certificate is not trusted any more.
                let has_ended = has_ended || *by == record.id;
                let record = record.clone();
                return self.handle_death(context, record, event, has_ended);
            }
            Event::MemberJoined(record) if self.handle_return(context, record) => {
                return context.emit(MembershipOutput::SuppressedEvent(event));
            }
            Event::MemberLeft(record) => {
                self.remove(context, &record.id);
            }
            Event::MemberRefuted(MemberRecord { id, .. })
            | Event::MemberSuspected {
                record: MemberRecord { id, .. },
                ..
            }
            | Event::MemberUpdated(MemberRecord { id, .. })
            | Event::UdpReachable(id)
            | Event::UdpUnreachable(id)
                if is_flapping(context, id) =>
            {
                return context.emit(MembershipOutput::SuppressedEvent(event));
            }
            _ => {}
        }
        context.report(event);
    }

    /// Reports that a member is forgotten. If its death was not reported yet, reports that first.
    pub(in crate::membership) fn forget(
        &mut self,
        context: &mut MembershipContext<'_>,
        id: &MemberId,
    ) {
        if let Some(death) = self.remove(context, id) {
            context.report(death);
        }
        context.report(Event::MemberForgotten(id.clone()));
    }

    /// Reports the members that have been alive or dead for long enough.
    pub(in crate::membership) fn handle_timeout(&mut self, context: &mut MembershipContext<'_>) {
        let now = context.now;
        if self.next_at.is_none_or(|at| at > now) {
            return;
        }
        self.entries.retain(|id, entry| {
            if entry.changed_at + FLAP_WINDOW > now {
                return true;
            }
            let was_flapping = context.swim.set_flapping(id, false);
            if let Some(death) = entry.suppressed_death.take() {
                context.report(death);
                entry.changed_at = now;
                return true;
            }
            let member = context.swim.member(id.as_str());
            if let Some(member) = member.filter(|_| was_flapping) {
                let record = member.record().clone();
                let has_udp = !member.is_udp_unreachable();
                context.report(Event::MemberStable(record));
                if !has_udp {
                    context.report(Event::UdpUnreachable(id.clone()));
                }
            }
            false
        });
        let changes = self
            .entries
            .values()
            .map(|entry| entry.changed_at + FLAP_WINDOW);
        self.next_at = changes.min();
    }

    /// Returns when to call [`FlapDamper::handle_timeout`].
    pub(in crate::membership) const fn next_timeout(&self) -> Option<Timestamp> {
        self.next_at
    }

    fn handle_death(
        &mut self,
        context: &mut MembershipContext<'_>,
        record: MemberRecord,
        death: Event,
        has_ended: bool,
    ) {
        self.handle_timeout(context);
        let now = context.now;
        let generation = record.generation;
        let previous = self.entries.get(&record.id);
        let is_repeated =
            previous.is_some_and(|previous| previous.generation == generation) && !has_ended;
        let is_change = context.swim.set_flapping(&record.id, is_repeated);
        let entry = FlapHistory {
            generation,
            changed_at: now,
            suppressed_death: is_repeated.then(|| death.clone()),
        };
        self.entries.insert(record.id.clone(), entry);
        self.next_at = Some(
            self.next_at
                .map_or(now + FLAP_WINDOW, |at| at.min(now + FLAP_WINDOW)),
        );
        if !is_repeated {
            return context.report(death);
        }
        context.emit(MembershipOutput::SuppressedEvent(death));
        if is_change {
            context.report(Event::MemberFlapping(record));
        }
    }

    /// Returns whether the return of a member must not be reported.
    fn handle_return(
        &mut self,
        context: &mut MembershipContext<'_>,
        record: &MemberRecord,
    ) -> bool {
        match self.entries.get_mut(&record.id) {
            Some(entry) if entry.generation != record.generation => {
                if let Some(death) = self.remove(context, &record.id) {
                    context.report(death);
                }
                false
            }
            Some(entry) if is_flapping(context, &record.id) => {
                entry.changed_at = context.now;
                entry.suppressed_death = None;
                true
            }
            _ => false,
        }
    }

    /// Forgets the history of a member. Returns its death, if this was not reported yet.
    fn remove(&mut self, context: &mut MembershipContext<'_>, id: &MemberId) -> Option<Event> {
        context.swim.set_flapping(id, false);
        self.entries.remove(id)?.suppressed_death
    }
}

fn is_flapping(context: &MembershipContext<'_>, id: &MemberId) -> bool {
    let member = context.swim.member(id.as_str());
    member.is_some_and(Member::is_flapping)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::membership::tests::{NOW, add_member, node, record};

    /// A report of failure detection about member 2.
    #[derive(Clone, Copy, Debug, PartialEq)]
    enum SwimReport {
        /// Its process is known to have ended.
        Ended,
        Died,
        Left,
        Nothing,
        Refuted,
        /// A later generation has replaced a live one.
        Replaced,
        /// It is back, in this generation.
        Returned(u64),
        Suspected,
    }
    use SwimReport::{Died, Ended, Left, Nothing, Refuted, Replaced, Returned, Suspected};

    /// The time in seconds, the report at that time, and the events for the application.
    type Row = (u64, SwimReport, &'static [&'static str]);

    fn event(report: SwimReport) -> Option<Event> {
        let by = |id| MemberId::new(id).unwrap();
        let record = |generation| record("2", 2, generation);
        Some(match report {
            Died | Ended => Event::MemberDied {
                record: record(1),
                by: by("3"),
            },
            Left => Event::MemberLeft(record(1)),
            Nothing => return None,
            Refuted => Event::MemberRefuted(record(1)),
            Replaced => Event::MemberDied {
                record: record(1),
                by: by("2"),
            },
            Returned(generation) => Event::MemberJoined(record(generation)),
            Suspected => Event::MemberSuspected {
                record: record(1),
                by: by("3"),
            },
        })
    }

    fn assert_events(rows: &[Row]) {
        let mut node = node(None);
        add_member(&mut node, &record("2", 2, 1));
        node.outbox.clear();
        let mut is_flapping = false;
        for (second, report, expected) in rows {
            node.now = NOW + Duration::from_secs(*second);
            let (mut context, parts) = node.split();
            parts.flap_damper.handle_timeout(&mut context);
            if let Some(event) = event(*report) {
                let has_ended = *report == Ended;
                parts
                    .flap_damper
                    .handle_event(&mut context, event, has_ended);
            }
            let events: Vec<_> = node
                .outbox
                .drain(..)
                .filter_map(|output| match output {
                    MembershipOutput::Event(event) => Some(event.name()),
                    _ => None,
                })
                .collect();
            assert_eq!(events, *expected, "at {second} s of {rows:?}");
            is_flapping = events
                .last()
                .map_or(is_flapping, |last| *last == "MemberFlapping");
            let member = node.member(&MemberId::new("2").unwrap()).unwrap();
            assert_eq!(member.is_flapping(), is_flapping, "at {second} s");
        }
        let entries = &node.parts.flap_damper.entries;
        assert_eq!(entries.len(), 0, "nothing is left after {rows:?}");
        assert_eq!(node.parts.flap_damper.next_timeout(), None);
    }

    /// This covers every row of the table in the module documentation.
    #[test]
    fn flapping_member_is_reported_once() {
        const DIED: &[&str] = &["MemberDied"];
        const JOINED: &[&str] = &["MemberJoined"];
        const LEFT: &[&str] = &["MemberLeft"];
        const STABLE: &[&str] = &["MemberStable"];
        const FLAPPING: &[&str] = &["MemberFlapping"];
        const BEGINNING: [Row; 3] = [
            (0, Died, DIED),
            (20, Returned(1), JOINED),
            (40, Died, FLAPPING),
        ];
        let endings: [&[Row]; 7] = [
            // It stays.
            &[
                (60, Returned(1), &[]),
                (70, Suspected, &[]),
                (71, Refuted, &[]),
                (659, Nothing, &[]),
                (660, Nothing, STABLE),
            ],
            // It stays away.
            &[
                (60, Returned(1), &[]),
                (80, Died, &[]),
                (679, Nothing, &[]),
                (680, Nothing, DIED),
                (1_280, Nothing, &[]),
            ],
            // It comes and goes for longer than ten minutes.
            &[
                (500, Returned(1), &[]),
                (1_000, Died, &[]),
                (1_500, Returned(1), &[]),
                (2_099, Nothing, &[]),
                (2_100, Nothing, STABLE),
            ],
            // Its process ends.
            &[
                (60, Returned(1), &[]),
                (80, Ended, DIED),
                (680, Nothing, &[]),
            ],
            // It leaves.
            &[
                (60, Returned(1), &[]),
                (80, Left, LEFT),
                (680, Nothing, &[]),
            ],
            // It restarts while the others see it as dead.
            &[
                (60, Returned(2), &["MemberDied", "MemberJoined"]),
                (640, Nothing, &[]),
            ],
            // It restarts before the others notice its death.
            &[
                (60, Returned(1), &[]),
                (80, Replaced, DIED),
                (80, Returned(2), JOINED),
                (680, Nothing, &[]),
            ],
        ];
        for ending in endings {
            assert_events(&[&BEGINNING, ending].concat());
        }
        // If more time passes between two deaths, the member is not flapping.
        assert_events(&[
            (0, Died, DIED),
            (20, Returned(1), JOINED),
            (600, Died, DIED),
            (620, Returned(1), JOINED),
            (1_200, Nothing, &[]),
        ]);
        // A process that is killed repeatedly is never flapping.
        assert_events(&[
            (0, Died, DIED),
            (20, Returned(2), JOINED),
            (40, Ended, DIED),
            (60, Returned(3), JOINED),
            (640, Nothing, &[]),
        ]);
    }

    #[test]
    fn forgetting_flapping_member_reports_its_death() {
        let mut node = node(None);
        add_member(&mut node, &record("2", 2, 1));
        node.outbox.clear();
        let (mut context, parts) = node.split();
        for report in [Died, Returned(1), Died] {
            let event = event(report).unwrap();
            parts.flap_damper.handle_event(&mut context, event, false);
        }
        let id = MemberId::new("2").unwrap();
        parts.flap_damper.forget(&mut context, &id);
        let events = node.outbox.iter().filter_map(|output| match output {
            MembershipOutput::Event(event) => Some(event.name()),
            _ => None,
        });
        let expected = [
            "MemberDied",
            "MemberJoined",
            "MemberFlapping",
            "MemberDied",
            "MemberForgotten",
        ];
        assert!(events.eq(expected));
    }
}
