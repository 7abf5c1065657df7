//! Tests that every `phalanx` command and option suggested in an error, warning or refusal really
//! exists.

use std::collections::BTreeMap;
use std::fs;
use std::path::{Path, PathBuf};

use phalanx_test_support::{files_below, repository};
use regex_lite::Regex;

use crate::cli::fixture::phalanx;

#[test]
fn commands_suggested_in_messages_exist() {
    let mut commands = BTreeMap::new();
    collect(&repository().join("src"), &mut commands);
    assert!(
        commands.len() > 5,
        "expected over 5 commands, found {commands:?}"
    );
    for (command, file) in commands {
        let arguments = command.split(' ').skip(1);
        let output = phalanx(&[]).args(arguments).arg("--help").output().unwrap();
        let error = String::from_utf8_lossy(&output.stderr);
        assert!(
            output.status.success(),
            "correct `{command}` in {file:?}: {error}"
        );
    }
}

/// Collects the backticked commands from the source code under `directory`, ignoring comments.
fn collect(directory: &Path, commands: &mut BTreeMap<String, PathBuf>) {
    let line_end = Regex::new(r"\\\n\s*").unwrap();
    let command = Regex::new("`(phalanx [^`]+)`").unwrap();
    for path in files_below(directory, "rs") {
        let source = fs::read_to_string(&path).unwrap();
        let is_code = |line: &&str| !line.trim_start().starts_with("//");
        let code: Vec<&str> = source.lines().filter(is_code).collect();
        let code = line_end.replace_all(&code.join("\n"), "").into_owned();
        let found = command.captures_iter(&code);
        commands.extend(found.map(|found| (found[1].to_owned(), path.clone())));
    }
}
