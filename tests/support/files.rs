//! Lists the contents of directories.

use std::fs;
use std::path::{Path, PathBuf};

/// Returns every file and directory below `directory`, sorted by path.
#[must_use]
pub fn paths_below(directory: &Path) -> Vec<PathBuf> {
    let mut paths = Vec::new();
    for entry in fs::read_dir(directory).unwrap() {
        let path = entry.unwrap().path();
        if path.is_dir() {
            paths.extend(paths_below(&path));
        }
        paths.push(path);
    }
    paths.sort();
    paths
}

/// Returns the files below `directory` that have the given extension, sorted by path.
///
/// Anything hidden is skipped, since editors and macOS leave files like `.#lib.rs` and `._lib.rs`.
#[must_use]
pub fn files_below(directory: &Path, extension: &str) -> Vec<PathBuf> {
    let is_hidden = |path: &Path| {
        let mut names = path.strip_prefix(directory).unwrap().iter();
        names.any(|name| name.as_encoded_bytes().starts_with(b"."))
    };
    let mut paths = paths_below(directory);
    paths.retain(|path| path.extension() == Some(extension.as_ref()) && !is_hidden(path));
    paths
}
