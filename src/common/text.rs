//! Decodes the text files that users give us.

use std::borrow::Cow;
use std::io;

/// The result of [`decode_text`].
pub struct DecodedText<'a> {
    /// The text, without its byte order mark.
    pub text: Cow<'a, str>,
    /// Whether any malformed bytes were replaced with U+FFFD.
    pub is_lossy: bool,
}

/// Decodes a file's contents as UTF-8, or as UTF-16 if a byte order mark says so.
#[must_use]
pub fn decode_text(bytes: &[u8]) -> DecodedText<'_> {
    let (text, _, is_lossy) = encoding_rs::UTF_8.decode(bytes);
    DecodedText { text, is_lossy }
}

/// Checks that no UTF-8 has been appended to a UTF-16 file, as a shell's `>>` would do.
///
/// The appended text would decode as CJK characters, which go unnoticed at the end of a comment.
///
/// # Errors
///
/// Returns an error if a UTF-16 file contains a setting, a hash or a final line in UTF-8.
pub fn check_encoding(bytes: &[u8]) -> io::Result<()> {
    if !matches!(bytes, [0xff, 0xfe, ..] | [0xfe, 0xff, ..]) {
        return Ok(());
    }
    // Real CJK text also contains runs of printable bytes, so a run alone proves nothing.
    let ends_run = |byte: &u8| !(b' '..=b'~').contains(byte);
    let is_setting = |run: &[u8]| run.len() >= 6 && run.windows(2).any(|pair| pair == b": ");
    let is_hash = |word: &[u8]| word.len() >= 64;
    let last_run = bytes.trim_ascii_end().rsplit(ends_run).next();
    let has_utf8 = bytes.split(ends_run).any(is_setting)
        || bytes
            .split(|byte| !byte.is_ascii_hexdigit() && *byte != b':')
            .any(is_hash)
        || (bytes.ends_with(b"\n") && last_run.is_some_and(|run| run.len() >= 4));
    if has_utf8 {
        let text = "UTF-8 text was appended to this UTF-16 file; save it as UTF-8 and add the \
                    text again";
        return Err(io::Error::new(io::ErrorKind::InvalidData, text));
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn byte_order_mark_selects_the_encoding() {
        let files: [&[u8]; 4] = [
            b"a\xc3\xa9",
            b"\xef\xbb\xbfa\xc3\xa9",
            b"\xff\xfea\0\xe9\0",
            b"\xfe\xff\0a\0\xe9",
        ];
        for file in files {
            let decoded = decode_text(file);
            assert_eq!((&*decoded.text, decoded.is_lossy), ("aé", false));
        }
    }

    #[test]
    fn utf8_appended_to_utf16_is_refused() {
        let text = "\u{feff}a: b\n# 已吊销的密钥 › ここにかいてください ════════\n# 以上";
        for unit in [u16::to_le_bytes, u16::to_be_bytes] {
            let file: Vec<u8> = text.encode_utf16().flat_map(unit).collect();
            check_encoding(&file).unwrap();
            for appended in ["enabled: true", "\n- n1\r\n", &"0f".repeat(32)] {
                check_encoding(appended.as_bytes()).unwrap();
                check_encoding(&[&file, appended.as_bytes()].concat()).expect_err(appended);
            }
        }
    }

    #[test]
    fn malformed_bytes_are_reported() {
        let decoded = decode_text(b"a\xe9");
        assert_eq!((&*decoded.text, decoded.is_lossy), ("a\u{fffd}", true));
    }
}
