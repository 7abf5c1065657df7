//! Checks that members survive pauses shorter than the failure timeout.

use std::time::Duration;

use super::history::Life;
use super::promises::{GOSSIP_TIME, Promise, Run, SETTLE_TIME, Verdicts};
use phalanx_gossip::swim::SwimConfig;

const FAILURE_TIMEOUT: Duration = SwimConfig::lan().failure_timeout;

impl Run<'_> {
    /// Checks that nobody declares `subject` dead if short pauses were the only fault on its links.
    pub(super) fn check_pauses(&self, subject: &Life, verdicts: &mut Verdicts) {
        let member = subject.id.member;
        let (pauses, other_faults) = self.faults.split_off_pauses(FAILURE_TIMEOUT);
        for (pause, _) in pauses.iter().filter(|(_, paused)| *paused == member) {
            let at_risk = *pause.start()..=*pause.end() + GOSSIP_TIME;
            let window = pause.start().saturating_sub(SETTLE_TIME)..=*at_risk.end();
            let has_clean_links = self.setup.nodes().all(|other| {
                other_faults.is_clean(member, other, &window)
                    && !other_faults.loses_only_datagrams(member, other, &window)
            });
            if !(self.setup.has_udp && has_clean_links && subject.runs(&at_risk)) {
                continue;
            }
            let violation = self.history.lives.iter().find_map(|observer| {
                let mut deaths = observer.death_events.iter();
                let (at, _) =
                    deaths.find(|(at, dead)| *dead == subject.id && at_risk.contains(at))?;
                Some(format!(
                    "{observer} declares {subject} dead at {at:?}, after a pause in {pause:?}"
                ))
            });
            verdicts.record(Promise::PausedMemberStaysAlive, violation);
        }
    }
}
