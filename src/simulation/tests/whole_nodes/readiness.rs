//! Checks that a node has the cluster in its live view by the time it is ready.

use super::faults::{Window, overlaps};
use super::history::{Life, Readiness};
use super::promises::{Promise, Run, Verdicts};

impl Run<'_> {
    /// Checks that a ready node sees every member that its contact point saw throughout the join.
    ///
    /// The public API doesn't say which contact point a node joined through, so a member only
    /// counts if every node that the joiner knows saw it.
    pub(super) fn check_readiness(&self, joiner: &Life, verdicts: &mut Verdicts) {
        let Some(Readiness {
            at,
            known,
            view,
            renewed,
        }) = &joiner.readiness
        else {
            return;
        };
        let join = joiner.started_at..=*at;
        let others = || {
            let lives = self.history.lives.iter();
            lives.filter(|life| life.id.member != joiner.id.member)
        };
        // A fault or a departure can cut the join short, and the node then makes do without it.
        let is_disturbed = others().any(|other| {
            !self.is_clean(joiner, other, &join)
                || join.contains(&other.retired_at)
                || join.contains(&other.ended_at)
        });
        let contacts: Vec<_> = others()
            .filter(|life| known.contains(&life.id.member))
            .filter(|life| overlaps(&(life.started_at..=life.ended_at), &join))
            .collect();
        if is_disturbed || contacts.is_empty() {
            return;
        }
        // The contact point may have sent a renewed member's old record, and then discarded the
        // identity needed to verify it.
        let is_covered = |it: &&Life| it.runs(&join) && !renewed.contains(&it.id.member);
        for member in others().filter(is_covered) {
            if contacts.iter().all(|it| sees_throughout(it, member, &join)) {
                let violation = (!view.contains(&member.id))
                    .then(|| format!("{joiner} is ready at {at:?}, but doesn't see {member}"));
                verdicts.record(Promise::ReadyNodeSeesMembers, violation);
            }
        }
    }
}

fn sees_throughout(observer: &Life, member: &Life, window: &Window) -> bool {
    let mut changes = observer.views.iter().filter(|(at, _)| window.contains(at));
    observer.sees(member, *window.start()) && changes.all(|(_, view)| view.contains(&member.id))
}
