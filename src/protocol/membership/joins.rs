//! Carries out the decisions of [`Discovery`](crate::Discovery), and lends each side of
//! a join the components that it needs.

use std::net::SocketAddr;

use super::Membership;
use crate::discovery::DiscoveryStep;
use crate::interface::{ContactPoint, MembershipOutput};
use crate::join::{ContactSide, JoinerSide};

impl Membership {
    pub(crate) const fn as_joiner(&mut self) -> JoinerSide<'_> {
        JoinerSide {
            joins: &mut self.outgoing,
            context: &mut self.context,
            identities: &mut self.identities,
            cluster: &mut self.cluster,
            discovery: &mut self.discovery,
        }
    }

    pub(crate) const fn as_contact(&mut self) -> ContactSide<'_> {
        ContactSide {
            joins: &mut self.incoming,
            context: &mut self.context,
            identities: &mut self.identities,
            cluster: &mut self.cluster,
            discovery: &self.discovery,
        }
    }

    pub(crate) fn dispatch_discovery(&mut self, steps: impl IntoIterator<Item = DiscoveryStep>) {
        for step in steps {
            match step {
                DiscoveryStep::Join(addr, reason) => self.as_joiner().start_join(addr, reason),
                DiscoveryStep::Resolve(point) => match point.host.parse() {
                    Ok(ip) => self.handle_contact_addrs(&point, &[SocketAddr::new(ip, point.port)]),
                    Err(_) => self.context.emit(MembershipOutput::Resolve(point)),
                },
            }
        }
    }

    /// Handles a contact point's resolved addresses, joining through one if an attempt is due.
    pub(super) fn handle_contact_addrs(&mut self, point: &ContactPoint, addrs: &[SocketAddr]) {
        if self.discovery.has_removed(point) {
            return;
        }
        // Canonicalise IPv4-mapped addresses so they match what members advertise.
        let addrs: Vec<_> = addrs
            .iter()
            .map(|addr| SocketAddr::new(addr.ip().to_canonical(), addr.port()))
            .collect();
        self.outgoing.confirm_contacts(&addrs);
        self.reachability
            .handle_lookup(&mut self.context, point, &addrs);
        let step = self.discovery.handle_resolved(&self.context, point, &addrs);
        self.dispatch_discovery(step);
    }
}
