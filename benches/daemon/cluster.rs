//! A TLS cluster of any size in which only one node is running.
//!
//! Every other member has its own certificate, identity, signed record and metadata. They can't
//! respond, so probes, gossip and syncs are turned down to once an hour.

use std::net::{Ipv4Addr, SocketAddr, TcpListener};

use anyhow::{Result, bail};
use phalanx_config::schema::{SettingSpec, table};
use phalanx_gossip::member::{MemberId, Role};
use phalanx_node::transport::signed_identity;
use phalanx_node::{AdminHandle, Node, NodeBuilder, NodeConfig, membership_options, wall_clock};
use phalanx_protocol::byzantine::sign_identity;
use phalanx_protocol::crypto::RngSeed;
use phalanx_protocol::wire::hello::IdentityClaims;
use phalanx_protocol::{Membership, MembershipOutput};
use phalanx_trust::{DevCertificates, TlsContext, TlsInputs};
use rand::{RngExt, SeedableRng};
use rand_pcg::Pcg64;
use tempfile::TempDir;

/// A contact point and the members that it knows.
pub(crate) struct Cluster {
    pub(crate) setup: Setup,
    pub(crate) contact: Node,
    config: NodeConfig,
    /// The number of members, not counting the contact point and the joiners.
    pub(crate) size: u32,
}

impl Cluster {
    pub(crate) async fn start() -> Result<Self> {
        let setup = Setup {
            ca: DevCertificates::new(wall_clock())?,
            directory: tempfile::tempdir()?,
        };
        let config =
            phalanx_config::load(Role::Broker, None, setup.environment(0)?.into_iter())?.node;
        let contact = NodeBuilder::from(config.clone()).start().await?;
        Ok(Self {
            setup,
            contact,
            config,
            size: 0,
        })
    }

    /// Runs a new member just long enough to sign its record, and adds it to the contact point.
    pub(crate) async fn add_member(&mut self) -> Result<()> {
        self.size += 1;
        let now = wall_clock();
        let name = format!("member-{}", self.size);
        let inputs = TlsInputs {
            credentials: self.setup.ca.credentials(&name)?,
            config: self.config.tls.clone(),
        };
        let (tls, _) = TlsContext::load(&inputs, now)?;
        let ip = Ipv4Addr::from_bits(Ipv4Addr::LOCALHOST.to_bits() + self.size);
        let mut options = membership_options(self.config.clone(), (ip, 9).into(), Some(&tls), None);
        options.local.id = MemberId::new(&name)?;
        options.local.host = None;
        options.local.metadata.insert("name", name.as_bytes())?;
        let seed = RngSeed::new(Pcg64::seed_from_u64(self.size.into()).random());
        let mut member = Membership::new(now, options, seed);
        let MembershipOutput::SignIdentity { claims, .. } = member.poll_output() else {
            bail!("a TLS node should start by signing its identity");
        };
        let identity = sign_identity(&tls, &IdentityClaims::decode(&claims)?);
        let proof = signed_identity::verify(&tls, &identity, now).expect("the identity is genuine");
        member.handle_signed(now, identity);
        AdminHandle::new(&self.contact)
            .tamper(|mut contact| contact.introduce(member, proof))
            .await;
        Ok(())
    }
}

/// The cluster's CA, and a directory for the running nodes' files.
pub(crate) struct Setup {
    ca: DevCertificates,
    pub(crate) directory: TempDir,
}

impl Setup {
    /// Issues a node's certificate and returns its settings.
    pub(crate) fn environment(&self, id: u32) -> Result<Vec<(String, String)>> {
        let files = self
            .ca
            .write_node(self.directory.path(), &format!("node{id}"))?;
        Ok(vec![
            variable(&table::NODE_ID, id),
            variable(&table::HOST, Ipv4Addr::LOCALHOST),
            variable(&table::PORT, free_addr()?.port()),
            variable(&table::TLS_ENABLED, true),
            variable(
                &table::CERTIFICATE_CHAIN_PATH,
                files.certificate_chain.display(),
            ),
            variable(&table::PRIVATE_KEY_PATH, files.private_key.display()),
            variable(&table::PROBE_INTERVAL, "1h"),
            variable(&table::GOSSIP_INTERVAL, "1h"),
            variable(&table::SYNC_INTERVAL, "1h"),
            variable(&table::FAILURE_TIMEOUT, "10h"),
        ])
    }
}

pub(crate) fn variable(setting: &SettingSpec, value: impl ToString) -> (String, String) {
    (
        setting.key(Role::Broker).variable.clone(),
        value.to_string(),
    )
}

pub(crate) fn free_addr() -> Result<SocketAddr> {
    Ok(TcpListener::bind((Ipv4Addr::LOCALHOST, 0))?.local_addr()?)
}
