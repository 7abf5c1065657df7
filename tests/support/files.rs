//! Lists directories and reads the repository's files.

use std::fs;
use std::path::{Path, PathBuf};

/// Reads `file`, which is absolute or relative to the repository root.
#[must_use]
#[track_caller]
pub fn read_file(file: impl AsRef<Path>) -> String {
    let file = file.as_ref();
    match fs::read_to_string(crate::repository().join(file)) {
        Ok(text) => text,
        Err(error) => panic!("cannot read {file:?}: {error}; fix the file or update this test"),
    }
}

/// Returns the text in `file` between the first `start` and the following `end`.
#[must_use]
#[track_caller]
pub fn read_between(file: &str, start: &str, end: &str) -> String {
    let text = read_file(file);
    let Some((_, rest)) = text.split_once(start) else {
        panic!("{file} lacks {start:?}; restore it or update this test");
    };
    let Some((found, _)) = rest.split_once(end) else {
        panic!("{file} lacks {end:?} after {start:?}; restore it or update this test");
    };
    found.to_owned()
}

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
