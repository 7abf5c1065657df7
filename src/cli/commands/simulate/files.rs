//! Finds and loads scenario files. A directory expands to all the YAML files below it, sorted by
//! name.

use std::collections::HashSet;
use std::fs;
use std::io;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use crate::term::escape;
use crate::term::output::one_line;
use phalanx_config::MembershipSetting;
use phalanx_simulation::scenario::LoadedScenario;

/// Loads every scenario in `paths`, or returns one message per problem.
pub(super) fn load(
    paths: &[PathBuf],
    settings: &[MembershipSetting],
) -> Result<Vec<Arc<LoadedScenario>>, Vec<String>> {
    let mut scenarios = Vec::new();
    let mut problems = Vec::new();
    for path in paths {
        match files_below(path, &mut HashSet::new()) {
            Ok(files) if files.is_empty() => {
                problems.push(format!("no .yaml files in {}", escape::path(path)))
            }
            Ok(files) => {
                for file in files {
                    match LoadedScenario::load_with(&file, settings) {
                        Ok(loaded) => scenarios.push(Arc::new(loaded)),
                        Err(error) => problems.extend(one_line(&error).lines().map(str::to_owned)),
                    }
                }
            }
            Err(problem) => problems.push(problem),
        }
    }
    if problems.is_empty() {
        Ok(scenarios)
    } else {
        Err(problems)
    }
}

/// Skips the directories in `visited`, since links can lead back to them.
fn files_below(path: &Path, visited: &mut HashSet<PathBuf>) -> Result<Vec<PathBuf>, String> {
    let unreadable = |error| format!("cannot read {}: {error}", escape::path(path));
    if !fs::metadata(path).map_err(unreadable)?.is_dir() {
        return Ok(vec![path.to_owned()]);
    }
    let mut files = Vec::new();
    if !visited.insert(fs::canonicalize(path).map_err(unreadable)?) {
        return Ok(files);
    }
    for entry in visible_entries(path).map_err(unreadable)? {
        let is_scenario = is_yaml(&entry);
        // Opening a named pipe would wait for a writer.
        if is_scenario
            && entry
                .metadata()
                .is_ok_and(|it| !it.is_file() && !it.is_dir())
        {
            return Err(format!("{} is not a regular file", escape::path(&entry)));
        }
        if is_scenario || entry.is_dir() {
            files.extend(files_below(&entry, visited)?);
        }
    }
    Ok(files)
}

/// Lists a directory without its hidden entries, such as Emacs's `.#a.yaml` or macOS's `._a.yaml`.
fn visible_entries(directory: &Path) -> io::Result<Vec<PathBuf>> {
    let mut entries = Vec::new();
    for entry in fs::read_dir(directory)? {
        let entry = entry?;
        if !entry.file_name().as_encoded_bytes().starts_with(b".") {
            entries.push(entry.path());
        }
    }
    entries.sort();
    Ok(entries)
}

fn is_yaml(file: &Path) -> bool {
    file.extension()
        .is_some_and(|it| it.eq_ignore_ascii_case("yaml") || it.eq_ignore_ascii_case("yml"))
}
