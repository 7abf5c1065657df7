//! Runs a page's commands in a real shell.

use std::io::Write;
use std::os::unix::fs::symlink;
use std::os::unix::process::CommandExt;
use std::path::Path;
use std::process::{Child, Stdio};
use std::time::Duration;
use std::{env, fs, thread};

use phalanx_test_support::{isolated_command, repository, require};
use tempfile::TempDir;

use super::commands::BookPageStep;
use crate::support::{free_ports, send_signal, wait_until};

/// A stand-in for `cargo` that makes `cargo run -- ARGUMENTS` run the binary under test.
///
/// It's a shell function rather than a script. A newly written script can't be executed while it is
/// open for writing, and a process forked by another test may still have it open.
const CARGO: &str = "cargo() { [ \"$1 $2\" = 'run --' ] && shift 2 && phalanx \"$@\"; }\n";
/// Longer than any page takes, so only a failing test will hit it.
const PAGE_TIMEOUT: Duration = Duration::from_secs(300);
/// The files and directories that pages may use, relative to the repository root.
const SOURCES: [&str; 2] = ["config.example.yaml", "simulations"];
/// A page is skipped if it needs one of these programs and it isn't installed.
const OPTIONAL: [&str; 3] = ["awk", "curl", "openssl"];

/// Maps the ports in a page's text to free ones, since pages run concurrently and other programs
/// may be using the defaults.
pub(super) struct PortMapping {
    first: u16,
}

impl PortMapping {
    pub(super) fn new() -> Self {
        Self {
            first: *free_ports(40).start(),
        }
    }

    /// Replaces every occurrence of ports 26502 to 26541, 9600, 9610, 9620 and 9630.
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

/// The results of running a page's commands, up to the first unexpected outcome.
pub(super) struct ShellSession {
    directory: TempDir,
}

impl ShellSession {
    /// Runs all the steps. Returns `None` if the shell or a required program isn't installed.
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
        wait_until("the page's commands finish", PAGE_TIMEOUT, || {
            let ended = shell.0.try_wait().unwrap();
            ended.ok_or_else(|| format!("blocks that ended: {}", statuses(directory.path())))
        });
        Some(Self { directory })
    }

    /// Describes each result that differs from what the page shows.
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

/// Returns one line per finished block, giving the number of commands that failed in it.
fn statuses(directory: &Path) -> String {
    fs::read_to_string(directory.join("statuses")).unwrap_or_default()
}

/// A shell that is killed on drop, along with every process it has started.
struct ShellProcess(Child);

impl ShellProcess {
    fn spawn(shell: &str, directory: &Path, work: &Path) -> Self {
        let binary = Path::new(env!("CARGO_BIN_EXE_phalanx"));
        let mut path = binary.parent().unwrap().as_os_str().to_owned();
        path.push(":");
        path.push(env::var_os("PATH").unwrap_or_default());
        let shell = isolated_command(shell)
            .arg("-s")
            .current_dir(work)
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

    /// Pastes text the way a terminal would, so a command that prompts for input will consume the
    /// following lines.
    fn paste(&mut self, text: String) {
        let mut input = self.0.stdin.take().unwrap();
        // Write from another thread, since the shell reads as it goes and stops at the first error.
        thread::spawn(move || input.write_all(text.as_bytes()));
    }
}

impl Drop for ShellProcess {
    fn drop(&mut self) {
        // Kill the whole process group to catch everything the shell has started.
        send_signal("KILL", -i64::from(self.0.id()));
        let _ = self.0.wait();
    }
}

/// Builds a script from the unmodified blocks. After each block, the shell records how many
/// commands failed and exits if that number doesn't match the page. A broken `&&` chain doesn't
/// trigger the `ERR` trap, so the block's exit status counts too.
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
                     [ $? = 0 ] || [ $failures != 0 ] || failures=1\n\
                     echo $failures >>\"$SESSION/statuses\"; [ $failures = {failures} ] || exit\n"
                );
            }
        }
    }
    script
}
