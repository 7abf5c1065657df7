//! Reads raw settings from YAML files and the environment, and records each value's origin.

pub(crate) mod flatten;
pub(crate) mod origin;
pub(crate) mod reader;
pub mod yaml;

use std::fs::File;
use std::io::{self, Read};
use std::path::Path;

/// The longest file that [`read_text`] accepts, in bytes.
const FILE_LEN_MAX: u64 = 16 << 20;

/// Reads a text file that a user has named. Its length has a limit, because the path may lead to
/// something without an end, such as `/dev/zero`.
///
/// # Errors
///
/// If the file cannot be read, is not UTF-8, or is longer than 16 MiB.
pub fn read_text(file: &Path) -> io::Result<String> {
    let mut text = String::new();
    let len = File::open(file)?
        .take(FILE_LEN_MAX + 1)
        .read_to_string(&mut text)?;
    if len as u64 > FILE_LEN_MAX {
        let text = format!("file is larger than {FILE_LEN_MAX} bytes");
        return Err(io::Error::new(io::ErrorKind::FileTooLarge, text));
    }
    Ok(text)
}
