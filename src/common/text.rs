//! Decodes the text files that users give us.

use std::borrow::Cow;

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
    fn malformed_bytes_are_reported() {
        let decoded = decode_text(b"a\xe9");
        assert_eq!((&*decoded.text, decoded.is_lossy), ("a\u{fffd}", true));
    }
}
