//! Reads raw settings from YAML files and the environment, and records each value's origin.

mod document;
pub(crate) mod flatten;
pub(crate) mod origin;
pub(crate) mod reader;
pub mod yaml;

use std::fs::File;
use std::io::{self, Read};
use std::path::Path;

use phalanx_common::{check_encoding, decode_text};

const FILE_LEN_MAX: u64 = 16 << 20;

/// Reads a user-supplied text file, with a size limit in case the path points to something endless
/// like `/dev/zero`.
///
/// Malformed bytes become U+FFFD, which is harmless in a comment and refused in a setting.
///
/// # Errors
///
/// Returns an error if the file can't be read, is larger than 16 MiB or mixes encodings.
pub fn read_text(file: &Path) -> io::Result<String> {
    let mut bytes = Vec::new();
    let len = File::open(file)?
        .take(FILE_LEN_MAX + 1)
        .read_to_end(&mut bytes)?;
    if len as u64 > FILE_LEN_MAX {
        let text = format!("file is larger than {} MiB", FILE_LEN_MAX >> 20);
        return Err(io::Error::new(io::ErrorKind::FileTooLarge, text));
    }
    check_encoding(&bytes)?;
    Ok(decode_text(&bytes).text.into_owned())
}
