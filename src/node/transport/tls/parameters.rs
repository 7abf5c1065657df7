//! Describes how a TLS connection is encrypted.

use std::fmt;

use rustls::{CipherSuite, CommonState, NamedGroup, ProtocolVersion};

/// The protocol version, key exchange and cipher suite negotiated for a TLS connection.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct TlsParameters {
    version: ProtocolVersion,
    key_exchange: NamedGroup,
    cipher_suite: CipherSuite,
}

impl TlsParameters {
    /// Returns a connection's parameters, or `None` if they haven't been negotiated yet.
    pub(crate) fn of(state: &CommonState) -> Option<Self> {
        Some(Self {
            version: state.protocol_version()?,
            key_exchange: state.negotiated_key_exchange_group()?.name(),
            cipher_suite: state.negotiated_cipher_suite()?.suite(),
        })
    }

    /// Returns the parameters for a QUIC connection. quinn doesn't expose them, but only one key
    /// exchange is enabled and every node prefers the same cipher suite.
    #[cfg(feature = "quic")]
    pub(crate) const fn quic() -> Self {
        Self {
            version: ProtocolVersion::TLSv1_3,
            key_exchange: NamedGroup::X25519MLKEM768,
            cipher_suite: CipherSuite::TLS13_AES_256_GCM_SHA384,
        }
    }

    /// Returns whether a hybrid ML-KEM key exchange was used, which protects recorded traffic from
    /// being decrypted by a quantum computer.
    #[must_use]
    pub const fn is_post_quantum(&self) -> bool {
        matches!(
            self.key_exchange,
            NamedGroup::X25519MLKEM768 | NamedGroup::secp256r1MLKEM768
        )
    }

    /// Returns the protocol version, such as `TLS 1.3`.
    #[must_use]
    pub fn version(&self) -> &'static str {
        match self.version {
            ProtocolVersion::TLSv1_3 => "TLS 1.3",
            other => other.as_str().unwrap_or("unknown"),
        }
    }

    /// Returns the name of the key exchange group, such as `X25519MLKEM768`.
    #[must_use]
    pub fn key_exchange(&self) -> &'static str {
        self.key_exchange.as_str().unwrap_or("unknown")
    }

    /// Returns the name of the cipher suite, such as `TLS13_AES_256_GCM_SHA384`.
    #[must_use]
    pub fn cipher_suite(&self) -> &'static str {
        self.cipher_suite.as_str().unwrap_or("unknown")
    }
}

impl fmt::Display for TlsParameters {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{} with {}", self.cipher_suite(), self.key_exchange())
    }
}
