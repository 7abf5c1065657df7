//! Reads and decodes the text files that users give us.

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
#[must_use]
pub fn decode_text(bytes: &[u8]) -> Zeroizing<String> {
    Zeroizing::new(UTF_8.decode(bytes).0.into_owned())
}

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
            assert_eq!(*decode_text(file), "aé");
        }
    }

    #[test]
    fn malformed_bytes_are_replaced() {
        assert_eq!(*decode_text(b"a\xe9"), "a\u{fffd}");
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
            "# 上",
            &"═•…".repeat(20),
            "PEM\n\0",
        ] {
            assert_eq!(*decode_text(text.as_bytes()), text);
            for bytes in utf16(&format!("\u{feff}{text}")) {
                assert_eq!(*decode_text(&bytes), text);
            }
        }
    }
}
