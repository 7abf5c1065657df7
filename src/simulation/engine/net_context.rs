//! The context that the UDP and TCP models need to send packets.

use super::event_queue::EventQueue;
use super::hosts::HostTable;
use super::input::ScheduledEvent;
use crate::model::fabric::NetworkFabric;
use crate::transcript::Transcript;

/// World state that the UDP and TCP models borrow for the duration of a call.
#[derive(Debug)]
pub(crate) struct NetContext<'a> {
    pub(crate) fabric: &'a mut NetworkFabric<ScheduledEvent>,
    pub(crate) hosts: &'a HostTable,
    pub(crate) queue: &'a mut EventQueue<ScheduledEvent>,
    pub(crate) transcript: &'a mut Transcript,
}
