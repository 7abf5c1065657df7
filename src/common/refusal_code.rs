//! Codes that explain why a connection, join or message was refused.
//!
//! Each [`RefusalCode`] goes by the same name in logs, JSON, metrics, exit messages and the
//! documentation.

use std::fmt;

use serde::{Deserialize, Deserializer, Serialize, Serializer, de};

macro_rules! codes {
    ($( $(#[$doc:meta])+ $name:ident = $number:literal $kind:ident, )+) => {
        /// Why a node refused a peer.
        ///
        /// Codes are sent as numbers on the wire and displayed by name.
        #[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
        #[non_exhaustive]
        pub enum RefusalCode {
            $( $(#[$doc])+ $name, )+
        }

        impl RefusalCode {
            /// All refusal codes, in numerical order.
            pub const ALL: &'static [Self] = &[$( Self::$name, )+];

            /// Returns the number that represents this code on the wire.
            #[must_use]
            pub const fn number(self) -> u16 {
                match self { $( Self::$name => $number, )+ }
            }

            /// Looks up a code by number, falling back to [`RefusalCode::Unspecified`] if it is
            /// unknown to this version.
            #[doc(hidden)]
            #[must_use]
            pub const fn from_number(number: u16) -> Self {
                match number { $( $number => Self::$name, )+ _ => Self::Unspecified }
            }

            /// Returns the code's name, such as `UnknownIssuer`.
            #[must_use]
            pub const fn as_str(self) -> &'static str {
                match self { $( Self::$name => stringify!($name), )+ }
            }

            /// Returns `true` if retrying won't help until the configuration is changed.
            #[must_use]
            pub const fn is_permanent(self) -> bool {
                match self { $( Self::$name => codes!(@ $kind), )+ }
            }

            /// Returns the code whose remedy applies: `cause` if it is permanent or shows that a
            /// dial-back got through, and `self` otherwise.
            #[doc(hidden)]
            #[must_use]
            pub const fn root_cause(self, cause: Option<Self>) -> Self {
                match cause {
                    Some(cause) if cause.is_permanent() => cause,
                    Some(Self::NotPending) => Self::NotPending,
                    _ => self,
                }
            }
        }
    };
    (@ permanent) => { true };
    (@ transient) => { false };
}

codes! {
    /// The reason is unknown to this version.
    Unspecified = 0 transient,
    /// Only one side has TLS enabled.
    SecurityMismatch = 1 permanent,
    /// The nodes have no protocol version in common.
    ProtocolMismatch = 2 permanent,
    /// The nodes have different cluster names or ids, or only one of them has an id.
    ClusterNameMismatch = 3 permanent,
    /// The member id is already in use by a node that is alive at another address or has a
    /// different key.
    MemberIdInUse = 5 permanent,
    /// The contact point couldn't reach the joining node at its advertised address. A second code
    /// may give the underlying cause.
    DialBackFailed = 6 transient,
    /// The handshake proof was made for a different connection, because something between the two
    /// nodes is terminating TLS.
    ConnectionNotBound = 7 permanent,
    /// A certificate has expired.
    CertificateExpired = 8 permanent,
    /// A certificate is not yet valid.
    CertificateNotYetValid = 9 transient,
    /// Neither the certificate nor any CA in its chain is trusted.
    UnknownIssuer = 10 permanent,
    /// A certificate's signature is invalid.
    BadSignature = 11 permanent,
    /// A certificate was signed using a weak key or hash algorithm.
    WeakSignature = 12 permanent,
    /// A certificate's key usage or extended key usage doesn't permit this use.
    WrongUsage = 13 permanent,
    /// A certificate's issuer is not a CA.
    NotACa = 14 permanent,
    /// The certificate doesn't contain the expected name.
    NameMismatch = 15 permanent,
    /// The certificate was rejected for some other reason. See the refusing node's log for details.
    CertificateRejected = 16 permanent,
    /// The TLS handshake failed for a reason that no other code covers.
    HandshakeFailed = 17 transient,
    /// The peer stopped responding during the handshake.
    HandshakeTimeout = 18 transient,
    /// Nothing is responding at the address.
    Unreachable = 19 transient,
    /// The node is overloaded, or is waiting for its own id to become free. Try again later.
    Busy = 20 transient,
    /// The sender is not currently a member and must join first.
    JoinFirst = 21 transient,
    /// The node is leaving the cluster.
    Leaving = 22 transient,
    /// The node connected to itself.
    OwnAddress = 23 transient,
    /// The node's generation is at the maximum.
    GenerationTooFar = 24 permanent,
    /// The peer sent data that violates the protocol.
    ProtocolViolation = 25 transient,
    /// The join in question is not pending.
    NotPending = 26 transient,
    /// A different member answered at the address.
    WrongMember = 27 transient,
    /// The joining node had to retry with a higher generation too many times.
    TooManyRetries = 28 transient,
    /// The connection's send queue overflowed.
    Overflow = 29 transient,
    /// A certificate could not be parsed.
    BadCertificate = 30 permanent,
    /// The peer didn't present a certificate.
    CertificateRequired = 31 permanent,
    /// The certificate violates the name constraints of a CA in its chain.
    NameConstraint = 32 permanent,
    /// The certificate chain exceeds a CA's path length limit.
    PathTooLong = 33 permanent,
    /// A certificate has an unknown critical extension.
    UnknownExtension = 34 permanent,
    /// The certificate's key is too weak or can't be used to sign handshakes.
    WeakKey = 35 permanent,
    /// The peer sent too many certificates, or too many intermediates that aren't in the chain
    /// file.
    ChainTooComplex = 36 permanent,
    /// The certificate doesn't match any identity rule.
    IdentityMismatch = 37 permanent,
    /// The nodes have different join tokens.
    TokenMismatch = 38 permanent,
    /// Only one side is configured with a join token.
    TokenRequired = 39 permanent,
    /// The connection was closed because it was idle or had been replaced.
    ConnectionClosed = 41 transient,
    /// The member id belongs to a node with a different key, which is still considered live.
    IdNotFreeYet = 42 transient,
    /// The certificate's key, or the key of a CA in its chain, has been revoked or disabled.
    CertificateRevoked = 43 permanent,
    /// The certificate isn't trusted, but its owner is about to switch to one that is.
    CertificateOutdated = 44 transient,
    /// The member was built without the `messaging` feature, so it accepts no messages or streams.
    MessagingDisabled = 45 permanent,
    /// The contact point timed out connecting back to the joining node. Either node may be
    /// overloaded, or packets to the advertised address are being dropped.
    DialBackTimeout = 46 transient,
    /// The nodes belong to separate clusters that use the same broker id, and merging them would
    /// stop a live broker.
    ClustersOverlap = 47 transient,
}

/// Human-readable formats use the code's name, and binary formats use its number.
impl Serialize for RefusalCode {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        if serializer.is_human_readable() {
            serializer.serialize_str(self.as_str())
        } else {
            serializer.serialize_u16(self.number())
        }
    }
}

impl<'de> Deserialize<'de> for RefusalCode {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        if !deserializer.is_human_readable() {
            return u16::deserialize(deserializer).map(Self::from_number);
        }
        let name = String::deserialize(deserializer)?;
        let code = Self::ALL.iter().find(|code| code.as_str() == name);
        code.copied()
            .ok_or_else(|| de::Error::custom(format!("unknown refusal code `{name}`")))
    }
}

impl fmt::Display for RefusalCode {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.pad(self.as_str())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn refusal_codes_map_one_to_one_to_numbers() {
        assert!(RefusalCode::ALL.is_sorted_by(|a, b| a.number() < b.number()));
        for code in RefusalCode::ALL {
            assert_eq!(RefusalCode::from_number(code.number()), *code);
        }
        assert_eq!(RefusalCode::from_number(u16::MAX), RefusalCode::Unspecified);
    }
}
