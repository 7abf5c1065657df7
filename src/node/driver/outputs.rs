//! Carries out the outputs of the state machine. It sends frames and datagrams, starts tasks, and
//! reports events.

use tracing::Instrument;

use super::Driver;
use super::links::Dial;
use crate::error::{Ended, lacks_authority};
use crate::work;
use phalanx_gossip::wire::refusal::Code;
use phalanx_protocol::membership::{Event, Membership, Output};

impl Driver {
    /// Carries out one output of the state machine.
    pub(super) fn act(&mut self, core: &Membership, output: Output) {
        match output {
            Output::CheckPort { check, addr } => {
                let (how, report) = (self.dialling.clone(), self.report.clone());
                self.tasks.spawn(work::check_port(check, addr, how, report));
            }
            Output::Close(id) => {
                self.forget(id);
                self.end_messages(core, id);
                if let Some(dial) = self.dials.remove(&id) {
                    dial.task.abort();
                }
            }
            Output::ConnectFailed { link, code } => self.dial_for_messages_failed(link, code),
            Output::Event(event) => self.tell(event),
            Output::HandOver {
                link,
                peer,
                side,
                first,
            } => self.hand_over(core, link, peer, side, first),
            Output::Examined(said) => {
                if let Some(answer) = self.examining.take() {
                    // The caller may have stopped waiting.
                    let _ = answer.send(Ok(said));
                }
            }
            Output::JudgeChain { id, judged } => {
                let trust = self.shared.trust().expect("only a TLS node judges");
                let report = self.report.clone();
                self.tasks.spawn(work::judge_chain(
                    self.surroundings(),
                    trust,
                    id,
                    judged,
                    report,
                ));
            }
            Output::Open { link, addr, over } => {
                let advertised = core.local().record().addr;
                self.log.dialling(self.clock.now(), addr, advertised);
                let target = (addr, self.names_of(addr));
                let (how, report) = (self.dialling.clone(), self.report.clone());
                let spans = self.spans_of_dial(core, link, addr);
                let task = work::dial(link, target, over, how, report);
                let task = self.tasks.spawn(task.instrument(spans.innermost().clone()));
                self.dials.insert(link, Dial { addr, task, spans });
            }
            Output::Rehearsed(join) => {
                let refusal = self.log.refusal(join.correlation);
                if let Some(rehearsals) = &mut self.rehearsals {
                    rehearsals.conclude(self.clock.wall(), join, refusal);
                }
            }
            Output::Resolve(contact) => {
                self.tasks.spawn(work::resolve(
                    self.surroundings(),
                    contact,
                    self.report.clone(),
                ));
            }
            Output::Send(id, frame) => self.send(id, &frame),
            Output::SignIntroduction(fields) => {
                let signer = self
                    .shared
                    .succession()
                    .as_mut()
                    .map(|held| held.signer(&fields));
                let trust = signer.expect("only a TLS node signs");
                self.tasks.spawn(work::sign(
                    self.surroundings(),
                    trust,
                    fields,
                    self.report.clone(),
                ));
            }
            Output::Transmit { to, payload } => {
                if let Some(udp) = &self.udp {
                    udp.send(to, &payload);
                }
            }
            Output::VerifyIntroduction { id, introduction } => {
                let trust = self.shared.trust().expect("only a TLS node verifies");
                let report = self.report.clone();
                self.tasks.spawn(work::verify(
                    self.surroundings(),
                    trust,
                    id,
                    introduction,
                    report,
                ));
            }
            Output::Unheard(event) => {
                self.note_authority(&event);
                self.log.unheard(&event);
            }
            Output::Wait(_) => unreachable!("the drain ends there"),
        }
    }

    fn tell(&mut self, event: Event) {
        let now = self.clock.now();
        self.note_authority(&event);
        if !self.log.event(now, &event) {
            return;
        }
        match event {
            Event::JoinRefused {
                addr, code, cause, ..
            } => self.company.refused(addr, code.to_mend(cause)),
            Event::Ready => self.shared.set_ready(),
            Event::LeaveFinished { acknowledged } => {
                self.ended = Some(Ended::Left { acknowledged })
            }
            Event::Stopped {
                code,
                addr,
                correlation,
            } => {
                let refusal = self.log.refusal(correlation);
                self.ended = Some(Ended::Refused {
                    code,
                    addr,
                    by_us: refusal.by_us,
                    detail: refusal.fault,
                    correlation,
                });
            }
            _ => {}
        }
        self.shared.publish(now, event);
    }

    /// Records the CA that the other node lacks if it refuses this one.
    fn note_authority(&mut self, event: &Event) {
        if let Event::Refused {
            code: Code::UnknownIssuer,
            by_us: false,
            ..
        } = event
            && let Some(trust) = self.shared.trust()
        {
            self.log.note_fault(lacks_authority(&trust.authority()));
        }
    }
}
