//! Caches that avoid verifying the same signature repeatedly.

use std::collections::BTreeSet;
use std::sync::Arc;

use parking_lot::Mutex;
use rustls::pki_types::{AlgorithmIdentifier, InvalidSignature, SignatureVerificationAlgorithm};

use crate::x509::certificate::sha256;

/// A cache of valid signatures that nodes in one process can share by cloning it.
///
/// Without it, a thousand-node simulation would verify each signed identity a thousand times.
/// Sharing is safe because a signature's validity depends only on its bytes, not on the truststore
/// or the time, and all other checks still run every time.
#[derive(Clone, Debug, Default)]
pub struct SignatureCache(Arc<Mutex<BTreeSet<[u8; 32]>>>);

/// The cache is cleared when it reaches this many entries.
const SIGNATURES_MAX: usize = 65_536;

impl SignatureCache {
    /// Calls `verify` unless this signature is already known to be valid.
    ///
    /// `parts` must include the key, the signed data, the signature and the algorithm.
    pub fn verify_once<E>(
        &self,
        parts: &[&[u8]],
        verify: impl FnOnce() -> Result<(), E>,
    ) -> Result<(), E> {
        let key: Vec<u8> = parts
            .iter()
            .flat_map(|part| part.len().to_le_bytes())
            .chain(parts.concat())
            .collect();
        let key = sha256(&key);
        if self.with(|cache| cache.contains(&key)) {
            return Ok(());
        }
        verify()?;
        self.with(|cache| {
            if cache.len() >= SIGNATURES_MAX {
                cache.clear();
            }
            cache.insert(key);
        });
        Ok(())
    }

    fn with<T>(&self, f: impl FnOnce(&mut BTreeSet<[u8; 32]>) -> T) -> T {
        f(&mut self.0.lock())
    }
}

/// Wraps a signature algorithm so that each signature is checked only once per path search.
///
/// webpki starts afresh for every candidate path, so a handful of CAs that share a name could
/// otherwise make it repeat the same few checks a hundred times.
#[derive(Debug)]
pub(super) struct CachedAlgorithm<'a> {
    inner: &'static dyn SignatureVerificationAlgorithm,
    shared: Option<&'a SignatureCache>,
    /// The key, message and signature of each check so far, and whether it passed.
    checked: Mutex<Vec<([Vec<u8>; 3], bool)>>,
}

impl<'a> CachedAlgorithm<'a> {
    pub(super) fn new(
        inner: &'static dyn SignatureVerificationAlgorithm,
        shared: Option<&'a SignatureCache>,
    ) -> Self {
        let checked = Mutex::default();
        Self {
            inner,
            shared,
            checked,
        }
    }
}

impl SignatureVerificationAlgorithm for CachedAlgorithm<'_> {
    fn verify_signature(
        &self,
        key: &[u8],
        message: &[u8],
        signature: &[u8],
    ) -> Result<(), InvalidSignature> {
        let inputs = [key, message, signature];
        let mut checked = self.checked.lock();
        if let Some((_, is_valid)) = checked.iter().find(|(seen, _)| *seen == inputs) {
            return is_valid.then_some(()).ok_or(InvalidSignature);
        }
        let (key_id, signature_id) = (self.public_key_alg_id(), self.signature_alg_id());
        let parts = [key, message, signature, &key_id, &signature_id];
        let verify = || self.inner.verify_signature(key, message, signature);
        let result = match self.shared {
            Some(cache) => cache.verify_once(&parts, verify),
            None => verify(),
        };
        checked.push((inputs.map(<[u8]>::to_vec), result.is_ok()));
        result
    }

    fn public_key_alg_id(&self) -> AlgorithmIdentifier {
        self.inner.public_key_alg_id()
    }

    fn signature_alg_id(&self) -> AlgorithmIdentifier {
        self.inner.signature_alg_id()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn path_search_checks_a_bad_signature_only_once() {
        let algorithm = CachedAlgorithm::new(crate::x509::signature::algorithms().all[0], None);
        for signature in [b"one", b"two", b"one"] {
            assert!(
                algorithm
                    .verify_signature(b"key", b"message", signature)
                    .is_err()
            );
        }
        assert_eq!(algorithm.checked.lock().len(), 2);
    }

    #[test]
    fn signature_cache_stores_only_valid_signatures() {
        let cache = SignatureCache::default();
        let calls = std::cell::Cell::new(0);
        let verify = |parts: [&[u8]; 2], verdict: Result<(), ()>| {
            cache.clone().verify_once(&parts, || {
                calls.set(calls.get() + 1);
                verdict
            })
        };
        assert!(verify([b"key", b"signature"], Ok(())).is_ok());
        assert!(verify([b"key", b"signature"], Err(())).is_ok());
        assert_eq!(calls.get(), 1);
        for _ in 0..2 {
            assert!(verify([b"keys", b"ignature"], Err(())).is_err());
        }
        assert_eq!(calls.get(), 3);
    }
}
