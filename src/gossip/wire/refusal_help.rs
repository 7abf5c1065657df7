//! [`RefusalHelp`] explains each refusal code to people, and gives a remedy.
//!
//! The table applies to both ends of a connection, so it never says "this node".

use super::refusal::RefusalCode;

/// The meaning of a refusal code, and a remedy.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct RefusalHelp {
    /// The cause as the end of a sentence, such as `a certificate has expired`.
    pub meaning: &'static str,
    /// The action with which an operator can fix it.
    pub remedy: &'static str,
    /// A command that shows the cause.
    command: Option<&'static str>,
}

impl RefusalHelp {
    /// Returns the remedy and the command that shows the cause.
    #[must_use]
    pub fn remedy_and_command(self) -> String {
        match self.command {
            Some(command) => format!("{} (`{command}`)", self.remedy),
            None => self.remedy.to_owned(),
        }
    }

    /// Returns everything in one line.
    #[must_use]
    pub fn line(self) -> String {
        format!("{}; {}", self.meaning, self.remedy_and_command())
    }
}

impl RefusalCode {
    /// Returns the meaning of the code for humans, and a remedy.
    #[doc(hidden)]
    #[must_use]
    pub const fn help(self) -> RefusalHelp {
        let (meaning, remedy, command) = row(self);
        RefusalHelp {
            meaning,
            remedy,
            command,
        }
    }

    /// Describes the code from the point of view of a node that has TLS enabled or disabled.
    #[doc(hidden)]
    #[must_use]
    pub const fn local_meaning(self, has_tls: bool) -> &'static str {
        match self {
            Self::SecurityMismatch if has_tls => "this node has TLS on and the peer has it off",
            Self::SecurityMismatch => "this node has TLS off and the peer has it on",
            _ => self.help().meaning,
        }
    }

    /// States the cause of a refusal once, using the exact error in `detail` if there is one.
    #[doc(hidden)]
    #[must_use]
    pub fn describe(self, by_us: bool, detail: Option<&str>) -> String {
        // For these two, the refused node works out the cause itself. Any other detail from a
        // refusal by the peer may be a bare TLS alert, which explains nothing.
        let is_explained = by_us || matches!(self, Self::SecurityMismatch | Self::UnknownIssuer);
        let meaning = self.help().meaning;
        match detail {
            Some(detail) if is_explained => detail.to_owned(),
            Some(detail) => format!("{meaning} ({detail})"),
            None => meaning.to_owned(),
        }
    }
}

const CONFIG: Option<&str> = Some("phalanx config show");
const CLOCK: Option<&str> = Some("date -u");
const DATES: Option<&str> = Some("date -u; phalanx certs inspect CHAIN.pem");
const CHAIN: Option<&str> = Some("phalanx certs inspect CHAIN.pem");

/// Returns meaning, remedy and command. A new code does not compile without a row here.
const fn row(code: RefusalCode) -> (&'static str, &'static str, Option<&'static str>) {
    match code {
        RefusalCode::Unspecified => (
            "this version does not know the reason",
            "run the same version on both nodes, or read the log of the node that refused",
            None,
        ),
        RefusalCode::SecurityMismatch => (
            "one of the two nodes has TLS on and the other has it off",
            "set security.enabled to the same on every node (ZEEBE_BROKER_NETWORK_SECURITY_ENABLED, ZEEBE_GATEWAY_CLUSTER_SECURITY_ENABLED; Rust: tls)",
            CONFIG,
        ),
        RefusalCode::ProtocolMismatch => (
            "the two nodes have no common version of the protocol",
            "run versions that are closer to each other",
            None,
        ),
        RefusalCode::ClusterNameMismatch => (
            "the two nodes belong to clusters of different names",
            "set the same clusterName (Rust: cluster_name) on every node, or the contact points of the right cluster",
            CONFIG,
        ),
        RefusalCode::ClusterIdMismatch => (
            "the two nodes are configured with different cluster ids",
            "set the same clusterId (Rust: cluster_id) on every node, or the contact points of the right cluster",
            CONFIG,
        ),
        RefusalCode::MemberIdInUse => (
            "another node with this member id is alive at another address, or has another key",
            "give each node its own id (member_id in a program, nodeId or memberId in the settings of the daemon), or stop the other node",
            None,
        ),
        RefusalCode::DialBackFailed => (
            "the contact point cannot reach the joining node at its advertised address",
            "set the joining node's advertisedHost (Rust: advertised_host) to an address that the contact point can reach. If a service mesh prevents \
             the dial-back, set security.dialBack (Rust: dial_back) to off on every node",
            CONFIG,
        ),
        RefusalCode::ConnectionNotBound => (
            "a proxy or a service mesh between the two nodes ends TLS",
            "let the nodes connect directly, or pass their TLS through",
            None,
        ),
        RefusalCode::CertificateExpired => (
            "a certificate has expired by the clock of the node that refuses it",
            "renew the certificate that the log names. If it is still valid, compare the clocks of both nodes, since a TLS \
             handshake also reports a certificate that is not valid yet as expired",
            DATES,
        ),
        RefusalCode::CertificateNotYetValid => (
            "a certificate is not valid yet by the clock of the node that refuses it",
            "correct the clock of that node. The other node then tries again by itself",
            Some("phalanx doctor; date -u"),
        ),
        RefusalCode::UnknownIssuer => (
            "one of the two nodes does not trust the certificate of the other",
            "if you have just replaced the CA, install the new files on all nodes. Otherwise, list the CA in the certificateChainPath (Rust: certificate_chain) \
             file of both nodes. For a public CA, set systemRoots to true (Rust: SystemRoots::On) on both",
            CHAIN,
        ),
        RefusalCode::BadSignature => (
            "the signature of a certificate is wrong, perhaps because two CAs have the same name but different keys",
            "if you have just replaced the CA, install the new files on all nodes. Otherwise, issue the certificates of all nodes \
             from one CA, and list this CA in their files",
            CHAIN,
        ),
        RefusalCode::WeakSignature => (
            "a certificate is signed with a weak or unsupported algorithm",
            "issue it again with SHA-256, and with RSA of 2048 bits or an elliptic curve",
            CHAIN,
        ),
        RefusalCode::WrongUsage => (
            "the key usage of a certificate does not allow nodes to use it",
            "issue it with the key usage digitalSignature, and with the extended key usages serverAuth and clientAuth or none",
            CHAIN,
        ),
        RefusalCode::NotACa => (
            "a certificate was signed by one that is not a CA",
            "let a CA sign it. A certificate does not become a CA because a chain file lists it",
            CHAIN,
        ),
        RefusalCode::NameMismatch => (
            "a certificate does not have the name that the other node expects",
            "if a public CA has issued it, list the names of all nodes in peerIdentity.dns (Rust: peer_identity.dns). Otherwise, issue it with the host that \
             the other node connects to, or set advertisedHost (Rust: advertised_host) to a name that it has",
            CHAIN,
        ),
        RefusalCode::CertificateRejected => (
            "one of the two nodes does not accept the other's certificate",
            "read the log of the node that refused, which gives the exact reason. A common one is a name that matches no peerIdentity (Rust: peer_identity) rule",
            CHAIN,
        ),
        RefusalCode::HandshakeFailed => (
            "the TLS handshake failed, or one end is not a node",
            "read the logs of both nodes. If the connection came from a port scan or a health check, ignore this",
            None,
        ),
        RefusalCode::HandshakeTimeout => (
            "one end did not respond during the handshake",
            "check whether its process is stopped (`kill -CONT PID`) or overloaded, and check the network between the two",
            None,
        ),
        RefusalCode::Unreachable => (
            "nothing responds at the address, or a firewall drops the packets",
            "start the node, or correct the address or the firewall. `nc -vz HOST PORT` tests the port",
            None,
        ),
        RefusalCode::Busy => (
            "the node that was asked has too much to do",
            "the other node tries again by itself",
            None,
        ),
        RefusalCode::JoinFirst => (
            "one of the two nodes is no longer a member for the other",
            "the node joins again by itself. `phalanx members` shows the view of each node",
            None,
        ),
        RefusalCode::Leaving => (
            "the node that was asked is leaving",
            "ask another node",
            None,
        ),
        RefusalCode::OwnAddress => (
            "a node connected to itself",
            "ignore this. A node may be its own contact point",
            None,
        ),
        RefusalCode::GenerationTooFar => (
            "the joining node has the highest possible generation",
            "correct its clock, and start it again",
            CLOCK,
        ),
        RefusalCode::ProtocolViolation => (
            "the other end is not a node, or its data does not follow the protocol",
            "check that the address is the cluster port of a node, and not a web server or a proxy that ends TLS. If the connection came \
             from a port scan or a health check, ignore this",
            None,
        ),
        RefusalCode::NotPending => (
            "the join has already ended",
            "the node tries again by itself",
            None,
        ),
        RefusalCode::WrongMember => (
            "another member responds at this address",
            "give each node its own address. `phalanx members` shows the addresses",
            None,
        ),
        RefusalCode::TooManyRetries => (
            "the members always know a later generation of the joining node",
            "correct the clocks, and check that no other node has its member id",
            CLOCK,
        ),
        RefusalCode::Overflow => (
            "one end reads too slowly, or not at all",
            "check whether its process is stopped or overloaded, and check the network between the two",
            None,
        ),
        RefusalCode::BadCertificate => ("a certificate cannot be read", "issue it again", CHAIN),
        RefusalCode::CertificateRequired => (
            "a node connected without a certificate",
            "check the certificateChainPath (Rust: certificate_chain) file of that node",
            None,
        ),
        RefusalCode::NameConstraint => (
            "a CA may not issue certificates with the names of this one",
            "issue it with names that the constraints of the CA allow",
            CHAIN,
        ),
        RefusalCode::PathTooLong => (
            "there are more CAs above a certificate than one of them allows",
            "issue it from a CA that is closer to the root",
            CHAIN,
        ),
        RefusalCode::UnknownExtension => (
            "a certificate has an unknown critical extension",
            "issue it without the extension, or make the extension non-critical. The log of the node that refused has its name",
            CHAIN,
        ),
        RefusalCode::WeakKey => (
            "the key of a certificate is too weak, or cannot sign a handshake",
            "issue it for RSA of 2048 bits, P-256, P-384, P-521 or Ed25519",
            CHAIN,
        ),
        RefusalCode::ChainTooComplex => (
            "a node sends too many certificates, or more than five intermediates that the other does not list",
            "list its issuing CA in the chain file of every node",
            None,
        ),
        RefusalCode::IdentityMismatch => (
            "a certificate fits no rule of peerIdentity (Rust: peer_identity)",
            "add a rule for it, or issue it with a name that fits a rule. The log of the node that refused has both",
            CHAIN,
        ),
        RefusalCode::TokenMismatch => (
            "the two nodes have different join tokens",
            "set the same cluster.token or cluster.tokenFile (Rust: token) on every node (ZEEBE_BROKER_CLUSTER_TOKENFILE, ZEEBE_GATEWAY_CLUSTER_TOKENFILE)",
            None,
        ),
        RefusalCode::TokenRequired => (
            "one of the two nodes has a join token and the other has none",
            "set the same cluster.token or cluster.tokenFile (Rust: token) on every node, or on none (ZEEBE_BROKER_CLUSTER_TOKENFILE, ZEEBE_GATEWAY_CLUSTER_TOKENFILE)",
            None,
        ),
        RefusalCode::PostQuantumRequired => (
            "one of the two nodes requires a post-quantum key exchange (requirePostQuantum), and the other does not support it",
            "let every node offer X25519MLKEM768, or set security.requirePostQuantum (Rust: require_post_quantum) to false",
            None,
        ),
        RefusalCode::IdNotFreeYet => (
            "the member id is held by a member with another key that is still considered live",
            "the node will retry, and can join once that member is declared dead. To avoid the wait, stop nodes gracefully, keep \
             the private key across restarts, or add a peerIdentity (Rust: peer_identity) rule with {memberId}",
            None,
        ),
        RefusalCode::CertificateRevoked => (
            "the key of a certificate, or of a CA above it, is in the revocation file of one of the two nodes",
            "issue a certificate for a new key. A renewed certificate with the old key is refused too",
            CHAIN,
        ),
        RefusalCode::CertificateOutdated => (
            "a node still uses its old certificate, which the other one does not trust any more",
            "the node tries again by itself, and joins when all nodes use their new certificates",
            None,
        ),
        RefusalCode::MessagingDisabled => (
            "the member was built without messaging",
            "send to another member, or rebuild this one with the `messaging` Cargo feature",
            None,
        ),
        RefusalCode::ConnectionClosed => (
            "the connection was closed, because it was idle or another one replaced it",
            "ignore this",
            None,
        ),
    }
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeSet;

    use super::*;

    #[test]
    fn each_refusal_code_has_unique_help_text() {
        let mut meanings = BTreeSet::new();
        for code in RefusalCode::ALL {
            let RefusalHelp {
                meaning, remedy, ..
            } = code.help();
            assert!(meanings.insert(meaning), "{code}: {meaning}");
            assert!(!remedy.is_empty(), "{code}");
            for text in [meaning, remedy] {
                for word in ["this node", "contact points do not", "\n"] {
                    assert!(!text.contains(word), "{code}: {text}");
                }
                assert!(!text.ends_with('.'), "{code}: {text}");
            }
        }
    }
}
