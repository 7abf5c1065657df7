//! Hashes that every node must compute identically.
//!
//! The 64-bit hashes are the first eight bytes of SHA-256, read as a big-endian integer. Collisions
//! need to be vanishingly rare, since a sync can't tell two ids or views apart if their hashes
//! match.

use aws_lc_rs::digest::{Context, SHA256, digest};

use crate::member::{ClusterName, MEMBER_ID_LEN_MAX, MemberRecord};

/// Combined length of an encoded generation and incarnation, in bytes.
const VERSION_LEN: usize = 12;

/// Returns the SHA-256 hash of `bytes`.
#[must_use]
pub fn sha256(bytes: &[u8]) -> [u8; 32] {
    let hash = digest(&SHA256, bytes);
    hash.as_ref().try_into().expect("SHA-256 has 32 bytes")
}

/// Returns the hash that represents a member id in digests.
#[must_use]
pub fn id_hash(id: &str) -> u64 {
    short_hash(id.as_bytes())
}

/// Returns the first eight bytes of the SHA-256 hash of `bytes`.
#[must_use]
pub fn short_hash(bytes: &[u8]) -> u64 {
    first_eight(digest(&SHA256, bytes).as_ref())
}

/// Returns the hash that represents the cluster name in datagram headers.
#[must_use]
pub fn cluster_hash(cluster: &ClusterName) -> u64 {
    let mut context = Context::new(&SHA256);
    context.update(b"Phalanx cluster v1");
    context.update(&cluster.to_bytes());
    first_eight(context.finish().as_ref())
}

/// Returns a live member's contribution to the view hash.
///
/// The view hash is the wrapping sum of these terms, so it doesn't depend on the order of the
/// members and can be updated with one subtraction and one addition.
#[must_use]
pub fn view_hash_term(record: &MemberRecord) -> u64 {
    // Hashing a single buffer is three times as fast as using a `Context`, which allocates.
    let id = record.id.as_str().as_bytes();
    let mut bytes = [0; VERSION_LEN + MEMBER_ID_LEN_MAX];
    bytes[..8].copy_from_slice(&record.generation.get().to_be_bytes());
    bytes[8..VERSION_LEN].copy_from_slice(&record.incarnation.get().to_be_bytes());
    bytes[VERSION_LEN..][..id.len()].copy_from_slice(id);
    first_eight(digest(&SHA256, &bytes[..VERSION_LEN + id.len()]).as_ref())
}

fn first_eight(hash: &[u8]) -> u64 {
    u64::from_be_bytes(hash[..8].try_into().expect("SHA-256 has 32 bytes"))
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::wire::update::tests::record;

    #[test]
    fn id_hash_is_sha256_prefix() {
        // printf 0 | sha256sum
        assert_eq!(id_hash("0"), 0x5fec_eb66_ffc8_6f38);
        assert_ne!(cluster_hash(&"0".into()), id_hash("0"));
    }

    #[test]
    fn view_hash_is_computed_from_id_generation_and_incarnation() {
        let id = "x".repeat(MEMBER_ID_LEN_MAX);
        for id in ["0", &id] {
            let record = record(id);
            let generation = record.generation.get().to_be_bytes();
            let incarnation = record.incarnation.get().to_be_bytes();
            let hash = sha256(&[&generation[..], &incarnation, id.as_bytes()].concat());
            assert_eq!(view_hash_term(&record), first_eight(&hash));
        }
    }
}
