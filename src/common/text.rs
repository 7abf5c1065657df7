//! Reads and decodes the text files that users give us.

use std::error::Error;
use std::fmt;
use std::fs::File;
use std::io::{self, Read};

use encoding_rs::UTF_8;
use zeroize::Zeroizing;

/// Reads a whole file, which may be a pipe or contain secrets.
///
/// # Errors
///
/// Fails with [`io::ErrorKind::FileTooLarge`] after `len_max` bytes, in case the file is something
/// endless like `/dev/zero`.
pub fn read_limited(file: &File, len_max: u64) -> io::Result<Zeroizing<Vec<u8>>> {
    /// Enough for a token or password from a pipe, whose length is unknown.
    const CAPACITY_MIN: u64 = 4 << 10;
    // Allocate up front, since growing the buffer would leave a copy of a secret in memory.
    let capacity = file.metadata()?.len().max(CAPACITY_MIN).min(len_max);
    let mut bytes = Zeroizing::new(Vec::with_capacity(capacity as usize + 1));
    if file.take(len_max + 1).read_to_end(&mut bytes)? as u64 > len_max {
        let text = match len_max >> 20 {
            0 => format!("the file is larger than {len_max} bytes"),
            mebibytes => format!("the file is larger than {mebibytes} MiB"),
        };
        return Err(io::Error::new(io::ErrorKind::FileTooLarge, text));
    }
    Ok(bytes)
}

/// Decodes a file's contents as UTF-8, or as UTF-16 if a byte order mark says so.
///
/// Malformed bytes become U+FFFD, which each format ignores in a comment and refuses in a value.
///
/// # Errors
///
/// Fails if part of the file is in the other encoding. Every format has comments, and an entry that
/// was appended in the wrong encoding could pass for one.
pub fn decode_text(bytes: &[u8]) -> Result<Zeroizing<String>, EncodingError> {
    let (text, encoding, _) = UTF_8.decode(bytes);
    let text = Zeroizing::new(text.into_owned());
    // UTF-16 turns into NULs when read as UTF-8. Some C libraries end their PEM files with one.
    let has_nul = text.trim_end_matches('\0').contains('\0');
    if has_nul || (encoding != UTF_8 && contains_utf8(bytes)) {
        return Err(EncodingError { lossy: text });
    }
    Ok(text)
}

/// Returns whether a UTF-16 file ends in a line or setting of 8-bit text, or contains a long stretch
/// of such text.
///
/// Any two of its bytes are also a valid character, usually a Chinese one, so only a line break or
/// a key's `: ` tells a short addition from a comment.
fn contains_utf8(utf16: &[u8]) -> bool {
    /// Shorter than a key hash, a line of PEM or a setting, but too long to occur in prose.
    const STRETCH_LEN: usize = 32;
    let is_text = |byte: &u8| *byte >= b' ' || byte.is_ascii_whitespace();
    let mut stretches = utf16.split(|byte| !(is_text(byte) && byte.is_ascii()));
    let (units, odd_byte) = utf16[2..].as_chunks::<2>();
    let last_other = units.iter().rposition(|unit| !unit.iter().all(is_text));
    let tail = units[last_other.map_or(0, |index| index + 1)..].as_flattened();
    !odd_byte.is_empty()
        || tail.contains(&b'\n')
        || tail.windows(2).any(|pair| pair == b": ")
        || stretches.any(|stretch| stretch.len() >= STRETCH_LEN)
}

/// Error returned when a file isn't text in a single encoding.
pub struct EncodingError {
    lossy: Zeroizing<String>,
}

impl EncodingError {
    /// Returns the contents as decoded anyway, in which the offending part is garbled.
    #[must_use]
    pub fn into_lossy(self) -> Zeroizing<String> {
        self.lossy
    }
}

impl fmt::Display for EncodingError {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(
            "the file contains NUL bytes or text appended in another encoding, or is UTF-16 without \
             a byte order mark or final line break; convert each part to UTF-8",
        )
    }
}

impl fmt::Debug for EncodingError {
    /// Omits the contents, which may be secret.
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        fmt::Display::fmt(self, f)
    }
}

impl Error for EncodingError {}

/// Strips whitespace and byte order marks, which can start any line once files are concatenated.
#[must_use]
pub fn trim_line(line: &str) -> &str {
    line.trim_matches(|c: char| c.is_whitespace() || c == '\u{feff}')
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
            assert_eq!(*decode_text(file).unwrap(), "aé");
        }
    }

    #[test]
    fn malformed_bytes_are_replaced() {
        assert_eq!(*decode_text(b"a\xe9").unwrap(), "a\u{fffd}");
    }

    fn utf16(text: &str) -> [Vec<u8>; 2] {
        [u16::to_le_bytes, u16::to_be_bytes].map(|it| text.encode_utf16().flat_map(it).collect())
    }

    #[test]
    fn text_in_one_encoding_is_accepted() {
        for text in [
            "",
            "# Zoë",
            "# пароль",
            "# 改为是\n",
            "# 改为是",
            "# これはコメントです",
            "# これはコメントです。",
            "# 설정",
            "# 5 €",
            "# to do…",
            "# 🚀",
            "PEM\n\0",
        ] {
            assert_eq!(*decode_text(text.as_bytes()).unwrap(), text);
            for bytes in utf16(&format!("\u{feff}{text}")) {
                assert_eq!(*decode_text(&bytes).unwrap(), text);
            }
        }
    }

    #[test]
    fn text_appended_in_another_encoding_is_refused() {
        for start in ["", "# note", "# note\r\n", "# 改为是"] {
            for appended in ["a: 1", "a: 12", "\na: 1\n", "a: 1 # é", "a: 12 # é\n"] {
                for bytes in utf16(&format!("\u{feff}{start}")) {
                    decode_text(&[&bytes, appended.as_bytes()].concat()).unwrap_err();
                }
                for bytes in utf16(appended) {
                    decode_text(&[start.as_bytes(), &bytes].concat()).unwrap_err();
                }
            }
        }
    }

    #[test]
    fn utf8_between_utf16_parts_is_refused() {
        for bytes in utf16("\u{feff}# note") {
            for middle in ["\n".to_owned(), "0f".repeat(32)] {
                decode_text(&[&bytes, middle.as_bytes(), &bytes].concat()).unwrap_err();
            }
        }
    }
}
