//! [`ShellSession`]: the shell that runs the commands of one page.

use std::io::Write;
use std::os::unix::fs::symlink;
use std::os::unix::process::CommandExt;
use std::path::Path;
use std::process::{Child, Stdio};
use std::time::Duration;
use std::{env, fs, process, thread};

use phalanx_test_support::{repository, require};
use tempfile::TempDir;

use super::commands::BookPageStep;
use crate::support::{free_ports, send_signal, wait_until};

/// The shells in which a page's commands must work.
pub(super) const SHELLS: [&str; 2] = ["bash", "zsh"];
/// A replacement for `cargo`. With it, `cargo run -- ARGUMENTS` runs the program that the tests
/// were built with. It is a function, because a new script cannot be executed while a process that
/// another test has just forked still has it open for writing.
const CARGO: &str = "cargo() { [ \"$1 $2\" = 'run --' ] && shift 2 && phalanx \"$@\"; }\n";
/// This is longer than any page takes, so only a test that fails reaches it.
const PAGE_TIMEOUT: Duration = Duration::from_secs(300);
/// The files and directories of the repository that a page may use, with paths from its top.
const SOURCES: [&str; 2] = ["config.example.yaml", "simulations"];
/// If a page needs one of these programs and it is not installed, the page is not run.
const OPTIONAL: [&str; 3] = ["awk", "curl", "openssl"];

/// The ports of one page, which replace the ports in its text. Pages run at the same time, and
/// other programs may use the default ports.
pub(super) struct PortMapping {
    first: u16,
}

impl PortMapping {
    pub(super) fn new() -> Self {
        Self {
            first: *free_ports(40).start(),
        }
    }

    /// Replaces the ports in a text. These are 26502 and the next 39, and 9600, 9610, 9620 and
    /// 9630.
    pub(super) fn apply(&self, text: &str) -> String {
        let mut changed = String::new();
        let mut rest = text;
        while let Some(start) = rest.find(|c: char| c.is_ascii_digit()) {
            let digits = &rest[start..];
            let end = digits.find(|c: char| !c.is_ascii_digit());
            let (digits, behind) = digits.split_at(end.unwrap_or(digits.len()));
            changed += &rest[..start];
            match digits.parse().ok().and_then(|port| self.map_port(port)) {
                Some(port) => changed += &port.to_string(),
                None => changed += digits,
            }
            rest = behind;
        }
        changed + rest
    }

    fn map_port(&self, shown: u16) -> Option<u16> {
        match shown {
            26_502..26_542 => Some(self.first + shown - 26_502),
            9_600 | 9_610 | 9_620 | 9_630 => Some(self.first + shown - 9_600 + 4),
            _ => None,
        }
    }
}

/// A shell that has run the commands of a page, or those up to the first error.
pub(super) struct ShellSession {
    directory: TempDir,
}

impl ShellSession {
    /// Runs all commands. Returns `None` if the shell or a program that the page needs is missing.
    pub(super) fn start(shell: &'static str, steps: &[BookPageStep]) -> Option<Self> {
        let script = script(steps);
        let words = || script.split(|c: char| c.is_whitespace() || c == '(');
        let needed = OPTIONAL
            .into_iter()
            .filter(|it| words().any(|word| word == *it));
        if !needed.chain([shell]).all(require) {
            return None;
        }
        let directory = tempfile::tempdir().unwrap();
        let work = directory.path().join("work");
        fs::create_dir(&work).unwrap();
        for source in SOURCES {
            symlink(repository().join(source), work.join(source)).unwrap();
        }
        let mut shell = ShellProcess::spawn(shell, directory.path(), &work);
        shell.paste(script);
        wait_until("the page is done", PAGE_TIMEOUT, || {
            let ended = shell.0.try_wait().unwrap();
            ended.ok_or_else(|| format!("blocks that ended: {}", statuses(directory.path())))
        });
        Some(Self { directory })
    }

    /// Returns the differences between the results and the page.
    pub(super) fn mismatches(&self, steps: &[BookPageStep], file: &str) -> Vec<String> {
        let all_statuses = statuses(self.directory.path());
        let mut statuses = all_statuses.lines();
        let mut mismatches = Vec::new();
        for (number, step) in steps.iter().enumerate() {
            let BookPageStep::Run(commands) = step else {
                continue;
            };
            let output = self.directory.path().join(format!("out.{number}"));
            let output =
                String::from_utf8_lossy(&fs::read(output).unwrap_or_default()).into_owned();
            let failures = statuses.next();
            let expected = commands.failures().to_string();
            let mismatch = match failures {
                None => Some(format!("their end is not reached; they print\n{output}")),
                Some(failures) if failures == expected => commands.mismatch(&output),
                Some(failures) => Some(format!("{failures} of them fail; they print\n{output}")),
            };
            let location = format!("{file}:{}: {}", commands.line, commands.text);
            mismatches.extend(mismatch.map(|mismatch| format!("{location}\n{mismatch}")));
            if failures.is_none() {
                break;
            }
        }
        mismatches
    }
}

/// Returns a line for each block that has ended, with the number of its commands that failed.
fn statuses(directory: &Path) -> String {
    fs::read_to_string(directory.join("statuses")).unwrap_or_default()
}

/// A shell. When this is dropped, the shell and all processes that it has started end.
struct ShellProcess(Child);

impl ShellProcess {
    fn spawn(shell: &str, directory: &Path, work: &Path) -> Self {
        let binary = Path::new(env!("CARGO_BIN_EXE_phalanx"));
        let mut path = binary.parent().unwrap().as_os_str().to_owned();
        path.push(":");
        path.push(env::var_os("PATH").unwrap_or_default());
        let shell = process::Command::new(shell)
            .arg("-s")
            .current_dir(work)
            .env_clear()
            .env("PATH", path)
            .env("HOME", work)
            .env("TMPDIR", directory)
            .env("SESSION", directory)
            .stdin(Stdio::piped())
            .stdout(Stdio::null())
            .stderr(Stdio::null())
            .process_group(0)
            .spawn();
        Self(shell.unwrap())
    }

    /// Pastes a text as a terminal does. If a command asks a question, it takes the next lines for
    /// the answer.
    fn paste(&mut self, text: String) {
        let mut input = self.0.stdin.take().expect("it is piped");
        // The shell reads while the commands run, and stops at the first error.
        thread::spawn(move || input.write_all(text.as_bytes()));
    }
}

impl Drop for ShellProcess {
    fn drop(&mut self) {
        // All processes that it has started are in its group.
        send_signal("KILL", -i64::from(self.0.id()));
        let _ = self.0.wait();
    }
}

/// Returns a script with the blocks as written. After each block, the shell records how many
/// commands have failed. It ends if this number differs from the page.
fn script(steps: &[BookPageStep]) -> String {
    let mut script = format!("{CARGO}trap 'failures=$((failures + 1))' ERR\n");
    for (number, step) in steps.iter().enumerate() {
        match step {
            BookPageStep::Write { file, content } => {
                script += &format!("cat > {file} <<'END OF FILE'\n{content}END OF FILE\n");
            }
            BookPageStep::Run(commands) => {
                let text = &commands.text;
                let failures = commands.failures();
                script += &format!(
                    "failures=0; exec >\"$SESSION/out.{number}\" 2>&1\n{text}\n\
                     echo $failures >>\"$SESSION/statuses\"; [ $failures = {failures} ] || exit\n"
                );
            }
        }
    }
    script
}
