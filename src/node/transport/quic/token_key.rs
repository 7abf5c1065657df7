//! A seedable replacement for the key that quinn uses to encrypt address validation tokens.
//!
//! quinn's default key is random, which breaks deterministic simulation. If a Retry packet arrives
//! after the dialer has given up, the dialer parses the token as frames, and the token's bytes then
//! affect what the dialer sends next. We implement quinn's traits ourselves because the key type it
//! accepts comes from either aws-lc-rs or ring, depending on which features other crates enable.

use aws_lc_rs::aead::{AES_256_GCM, Aad, LessSafeKey, NONCE_LEN, Nonce};
use aws_lc_rs::hkdf::{HKDF_SHA256, Prk, Salt};
use quinn::crypto::{AeadKey, CryptoError, HandshakeTokenKey};

/// The master secret from which each token's key is derived.
pub(super) struct TokenKey(Prk);

/// The key for a single token. It only ever encrypts once, so a constant nonce is safe.
struct SingleUseKey(LessSafeKey);

impl TokenKey {
    pub(super) fn new(secret: &[u8; 32]) -> Self {
        Self(Salt::new(HKDF_SHA256, &[]).extract(secret))
    }
}

impl HandshakeTokenKey for TokenKey {
    fn aead_from_hkdf(&self, random_bytes: &[u8]) -> Box<dyn AeadKey> {
        let info = [random_bytes];
        let key = self.0.expand(&info, &AES_256_GCM);
        let key = key.expect("HKDF can derive 32 bytes");
        Box::new(SingleUseKey(LessSafeKey::new(key.into())))
    }
}

impl AeadKey for SingleUseKey {
    fn seal(&self, data: &mut Vec<u8>, additional_data: &[u8]) -> Result<(), CryptoError> {
        self.0
            .seal_in_place_append_tag(nonce(), Aad::from(additional_data), data)
            .map_err(|_| CryptoError)
    }

    fn open<'a>(
        &self,
        data: &'a mut [u8],
        additional_data: &[u8],
    ) -> Result<&'a mut [u8], CryptoError> {
        self.0
            .open_in_place(nonce(), Aad::from(additional_data), data)
            .map_err(|_| CryptoError)
    }
}

fn nonce() -> Nonce {
    Nonce::assume_unique_for_key([0; NONCE_LEN])
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn quic_retry_token_decrypts_only_with_its_key() {
        let key = |secret, random| TokenKey::new(&[secret; 32]).aead_from_hkdf(&[random; 16]);
        let mut token = b"address".to_vec();
        key(1, 1).seal(&mut token, &[]).unwrap();
        assert!(key(2, 1).open(&mut token.clone(), &[]).is_err());
        assert!(key(1, 2).open(&mut token.clone(), &[]).is_err());
        assert_eq!(key(1, 1).open(&mut token, &[]).unwrap(), b"address");
    }
}
