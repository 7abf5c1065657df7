//! Malformed input for decoder tests.

/// Returns every truncation of `valid`, followed by copies with one byte changed.
///
/// Random bytes rarely pass a decoder's first check, whereas these inputs reach every field.
pub fn corruptions(valid: &[u8]) -> impl Iterator<Item = Vec<u8>> {
    let truncated = (0..valid.len()).map(|len| valid[..len].to_vec());
    let changed = valid.iter().enumerate().flat_map(move |(at, byte)| {
        // Bincode uses 251 to 253 to introduce longer integers.
        let extremes = [0, 1, 127, 128, 251, 252, 253, 255];
        let neighbours = [byte.wrapping_sub(1), byte.wrapping_add(1)];
        let with = move |byte| [&valid[..at], &[byte], &valid[at + 1..]].concat();
        extremes.into_iter().chain(neighbours).map(with)
    });
    truncated.chain(changed)
}
