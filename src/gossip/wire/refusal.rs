//! [`RefusalCode`] is the reason for a refusal of a connection, a join or a message. It has the
//! same name in logs, JSON, metrics, exit messages and docs.

use std::fmt;

use serde::{Deserialize, Deserializer, Serialize, Serializer, de};

macro_rules! codes {
    ($( $(#[$doc:meta])+ $name:ident = $number:literal $kind:ident, )+) => {
        /// The reason for a refusal. Nodes send the number, and people read the name.
        #[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
        #[non_exhaustive]
        pub enum RefusalCode {
            $( $(#[$doc])+ $name, )+
        }

        impl RefusalCode {
            /// Every code, by number.
            pub const ALL: &'static [Self] = &[$( Self::$name, )+];

            /// Returns the number that nodes send.
            #[must_use]
            pub const fn number(self) -> u16 {
                match self { $( Self::$name => $number, )+ }
            }

            /// Returns the code with this number, or [`RefusalCode::Unspecified`] if this version
            /// does not know it.
            #[doc(hidden)]
            #[must_use]
            pub const fn from_number(number: u16) -> Self {
                match number { $( $number => Self::$name, )+ _ => Self::Unspecified }
            }

            /// Returns the name.
            #[must_use]
            pub const fn as_str(self) -> &'static str {
                match self { $( Self::$name => stringify!($name), )+ }
            }

            /// Returns whether another attempt is useless without a change of the configuration.
            #[must_use]
            pub const fn is_permanent(self) -> bool {
                match self { $( Self::$name => codes!(@ $kind), )+ }
            }

            /// Returns the code with the right remedy. If there is a permanent cause, it is that
            /// code.
            #[doc(hidden)]
            #[must_use]
            pub const fn root_cause(self, cause: Option<Self>) -> Self {
                match cause {
                    Some(cause) if cause.is_permanent() => cause,
                    _ => self,
                }
            }
        }
    };
    (@ permanent) => { true };
    (@ transient) => { false };
}

codes! {
    /// This version does not know the reason.
    Unspecified = 0 transient,
    /// Only one side has TLS.
    SecurityMismatch = 1 permanent,
    /// There is no common version of the protocol.
    ProtocolMismatch = 2 permanent,
    /// The cluster names differ.
    ClusterNameMismatch = 3 permanent,
    /// The configured cluster ids differ.
    ClusterIdMismatch = 4 permanent,
    /// Another node with this member id is alive at another address, or has another key.
    MemberIdInUse = 5 permanent,
    /// The contact point did not find the joining node at its advertised address. A cause may
    /// explain it.
    DialBackFailed = 6 transient,
    /// The proof does not belong to this connection, because something between the two ends
    /// terminates TLS.
    ConnectionNotBound = 7 permanent,
    /// A certificate has expired.
    CertificateExpired = 8 permanent,
    /// A certificate is not valid yet.
    CertificateNotYetValid = 9 transient,
    /// The certificate is not trusted, and neither is a CA above it.
    UnknownIssuer = 10 permanent,
    /// A certificate signature does not verify.
    BadSignature = 11 permanent,
    /// A certificate is signed with a weak key or digest.
    WeakSignature = 12 permanent,
    /// The key usage or extended key usage of a certificate does not allow this use.
    WrongUsage = 13 permanent,
    /// A certificate was signed by one that is not a CA.
    NotACa = 14 permanent,
    /// The certificate does not have the required name.
    NameMismatch = 15 permanent,
    /// The certificate was refused for a reason without its own code. The log of the node that
    /// refused has the reason.
    CertificateRejected = 16 permanent,
    /// The TLS handshake failed for another reason.
    HandshakeFailed = 17 transient,
    /// The other side did not respond during the handshake.
    HandshakeTimeout = 18 transient,
    /// Nothing responds at the address.
    Unreachable = 19 transient,
    /// The node has too much to do. Try again later.
    Busy = 20 transient,
    /// The sender is not a member (any more) and must join first.
    JoinFirst = 21 transient,
    /// The node is leaving.
    Leaving = 22 transient,
    /// The node connected to itself.
    OwnAddress = 23 transient,
    /// The generation is the highest possible one.
    GenerationTooFar = 24 permanent,
    /// The bytes received break the protocol.
    ProtocolViolation = 25 transient,
    /// No such join is pending.
    NotPending = 26 transient,
    /// Another member answered than the expected one.
    WrongMember = 27 transient,
    /// The join raised its generation too often.
    TooManyRetries = 28 transient,
    /// Too many bytes wait to be sent on the connection.
    Overflow = 29 transient,
    /// A certificate cannot be read.
    BadCertificate = 30 permanent,
    /// The other side has sent no certificate.
    CertificateRequired = 31 permanent,
    /// A CA above the certificate may not issue these names.
    NameConstraint = 32 permanent,
    /// There are more CAs above the certificate than one of them allows.
    PathTooLong = 33 permanent,
    /// A certificate has an unknown critical extension.
    UnknownExtension = 34 permanent,
    /// The key of the certificate is too weak, or cannot sign a handshake.
    WeakKey = 35 permanent,
    /// There are too many certificates, or too many unlisted intermediates.
    ChainTooComplex = 36 permanent,
    /// The certificate fits no identity rule.
    IdentityMismatch = 37 permanent,
    /// The join tokens differ.
    TokenMismatch = 38 permanent,
    /// Only one side has a join token.
    TokenRequired = 39 permanent,
    /// One side requires a post-quantum key exchange, and the other does not support it.
    PostQuantumRequired = 40 permanent,
    /// The connection was closed, because it was idle or another one replaced it.
    ConnectionClosed = 41 transient,
    /// The member id is held by a member with another key that is still considered live.
    IdNotFreeYet = 42 transient,
    /// The key of a certificate, or of a CA above it, is revoked.
    CertificateRevoked = 43 permanent,
    /// The certificate is not trusted, but its owner will soon use one that is.
    CertificateOutdated = 44 transient,
    /// The member was built without the `messaging` feature, so it accepts no messages or streams.
    MessagingDisabled = 45 permanent,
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
        for (number, code) in RefusalCode::ALL.iter().enumerate() {
            assert_eq!(usize::from(code.number()), number, "{code}");
            assert_eq!(RefusalCode::from_number(code.number()), *code);
        }
        assert_eq!(RefusalCode::from_number(u16::MAX), RefusalCode::Unspecified);
    }
}
