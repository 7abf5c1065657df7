//! Runs the commands on each page of the book and compares their output with what the page shows.
//!
//! * An `sh` block is pasted into a shell exactly as written. Every command must succeed, except
//!   that one command must fail before each `echo $?`.
//! * The shell doesn't report failures to the left of `&&` or `||`. A chain must therefore end its
//!   block, whose exit status is checked, or later commands or output must depend on it.
//! * A `console` block gives the complete output of the commands above it. `…` matches any text,
//!   and on a line by itself it matches any number of lines. Repeated spaces count as one. Without
//!   a `console` block, the output isn't checked.
//! * A page's commands run in order, in a single shell with its own directory, once in bash and
//!   once in zsh.
//! * A block marked `sh,REASON` is skipped. See [`SKIP_REASONS`] for the valid reasons.
//! * A block marked `file=NAME` is written to that file first.

use regex_lite::Regex;

use super::page::{CodeBlock, MarkdownPage, pages};
use super::shell::{PortMapping, ShellSession};

/// The valid reasons for skipping a block.
///
/// `cargo` blocks are covered by `.ci/run`, and `docker` blocks by `tests/scripts/deployment.sh`.
/// `long` commands take minutes, and `yours` marks commands that use the reader's own hosts, files
/// or names.
const SKIP_REASONS: &[&str] = &[
    "cargo",
    "docker",
    "kubernetes",
    "long",
    "root",
    "systemd",
    "yours",
];

/// The allowed code block languages. Commands must be tagged `sh` to ensure that they get run.
const LANGUAGES: &[&str] = &[
    "console", "json", "promql", "rust", "sh", "text", "toml", "yaml",
];

#[derive(Debug, PartialEq, Eq)]
pub(super) enum BookPageStep {
    Write { file: String, content: String },
    Run(CommandBlock),
}

/// A block of commands and their expected output.
#[derive(Debug, PartialEq, Eq)]
pub(super) struct CommandBlock {
    /// The line number where the block starts.
    pub(super) line: usize,
    pub(super) text: String,
    /// The output shown on the page, if any.
    expected_output: Option<Vec<String>>,
}

impl CommandBlock {
    /// Returns how many commands are expected to fail, which is one for each `echo $?`.
    pub(super) fn failures(&self) -> usize {
        self.text.lines().filter(|line| *line == "echo $?").count()
    }

    /// Describes how `output` differs from the page, or returns `None` if it matches.
    pub(super) fn mismatch(&self, output: &str) -> Option<String> {
        let expected = self.expected_output.as_ref()?;
        if pattern(expected).is_match(&normalize_whitespace(output)) {
            return None;
        }
        let expected = expected.join("\n");
        Some(format!("it should print\n{expected}\nand prints\n{output}"))
    }
}

macro_rules! run_pages {
    ($( $(#[$attribute:meta])* $name:ident: $file:literal, )+) => {
        /// The pages whose commands are run, each in its own test.
        const RUN: &[&str] = &[$( $file, )+];

        $(
            mod $name {
                #[test]
                $(#[$attribute])*
                fn bash() {
                    super::run_page(&super::MarkdownPage::open($file), "bash");
                }

                #[test]
                #[ignore = "needs zsh; run by `.ci/run book`"]
                fn zsh() {
                    super::run_page(&super::MarkdownPage::open($file), "zsh");
                }
            }
        )+
    };
}

run_pages! {
    #[ignore = "slow; run by `.ci/run book`"]
    certificates_howto_runs: "docs/howto/certificates.md",
    #[ignore = "slow; run by `.ci/run book`"]
    configuration_reference_runs: "docs/reference/configuration.md",
    #[ignore = "slow; run by `.ci/run book`"]
    join_troubleshooting_howto_runs: "docs/howto/troubleshoot-joins.md",
    #[ignore = "slow; run by `.ci/run book`"]
    access_restriction_howto_runs: "docs/howto/restrict-access.md",
    #[ignore = "slow; run by `.ci/run book`"]
    mutual_tls_howto_runs: "docs/howto/mutual-tls.md",
    #[ignore = "slow; run by `.ci/run book`"]
    certificate_rotation_howto_runs: "docs/howto/rotate-certificates.md",
    #[ignore = "slow; run by `.ci/run book`"]
    rolling_restart_howto_runs: "docs/howto/rolling-restart.md",
    readme_commands_run: "README.md",
    #[ignore = "slow; run by `.ci/run book`"]
    tuning_howto_runs: "docs/howto/tune-failure-detection.md",
    #[ignore = "slow; run by `.ci/run book`"]
    simulation_reference_runs: "docs/reference/scenarios.md",
    #[ignore = "slow; run by `.ci/run book`"]
    member_removal_howto_runs: "docs/howto/manage-members.md",
    #[ignore = "slow; run by `.ci/run book`"]
    metadata_howto_runs: "docs/howto/metadata.md",
    #[ignore = "slow; run by `.ci/run book`"]
    monitoring_howto_runs: "docs/howto/monitor-a-cluster.md",
    environment_tutorial_runs: "docs/tutorial/environment.md",
    first_cluster_tutorial_runs: "docs/tutorial/first-cluster.md",
    partition_tutorial_runs: "docs/tutorial/partition.md",
}

pub(super) fn run_page(page: &MarkdownPage, shell: &'static str) {
    run_page_on(page, shell, &PortMapping::new());
}

/// Like [`run_page`], for a test that needs to know the page's ports.
pub(super) fn run_page_on(page: &MarkdownPage, shell: &'static str, ports: &PortMapping) {
    let page = MarkdownPage {
        file: page.file.clone(),
        text: ports.apply(&page.text),
    };
    let steps = steps(&page).unwrap_or_else(|error| panic!("{error}"));
    if let Some(session) = ShellSession::start(shell, &steps) {
        let mismatches = session.mismatches(&steps, &page.file);
        assert!(
            mismatches.is_empty(),
            "the output in {shell} should match the book: {}",
            mismatches.join("\n\n")
        );
    }
}

#[test]
fn every_page_with_commands_has_test() {
    for page in pages() {
        let steps = steps(&page).unwrap_or_else(|error| panic!("{error}"));
        let has_commands = steps
            .iter()
            .any(|step| matches!(step, BookPageStep::Run(_)));
        let file = page.file.as_str();
        match (has_commands, RUN.contains(&file)) {
            (true, false) => panic!("add {file} to `run_pages!`, or mark its commands `sh,yours`"),
            (false, true) => panic!("remove {file} from `run_pages!`, since it runs no commands"),
            _ => {}
        }
    }
}

/// Parses a page into its steps.
fn steps(page: &MarkdownPage) -> Result<Vec<BookPageStep>, String> {
    let mut steps = Vec::new();
    let mut previous_info = "";
    for block in page.blocks() {
        let location = format!("{}:{}", page.file, block.line);
        let (language, mark) = match block.info.split_once(',') {
            Some((language, mark)) => (language, Some(mark)),
            None => (block.info, None),
        };
        if !LANGUAGES.contains(&language) {
            return Err(format!(
                "{location}: tag the block with one of {LANGUAGES:?}"
            ));
        }
        if language == "sh"
            && let Some(line) = block.lines.iter().find(|line| !can_be_pasted(line))
        {
            return Err(format!(
                "{location}: remove the prompt, comment, `!` or `…` so this can be pasted: {line}"
            ));
        }
        match (language, mark) {
            ("sh", None) => steps.push(BookPageStep::Run(CommandBlock {
                line: block.line,
                text: block.lines.join("\n"),
                expected_output: None,
            })),
            ("sh", Some(mark)) if SKIP_REASONS.contains(&mark) => {}
            ("sh", Some(mark)) => {
                return Err(format!(
                    "{location}: replace {mark:?} with one of {SKIP_REASONS:?}"
                ));
            }
            ("console", _) => match steps.last_mut() {
                Some(BookPageStep::Run(commands)) if previous_info == "sh" => {
                    commands.expected_output = Some(owned(&block))
                }
                _ if previous_info.starts_with("sh,") => {}
                _ => {
                    return Err(format!(
                        "{location}: add an `sh` block above, or tag this `text`"
                    ));
                }
            },
            (_, mark) => {
                if let Some(file) = mark.and_then(|mark| mark.strip_prefix("file=")) {
                    if !page.text.contains(&format!("`{file}`")) {
                        return Err(format!("{location}: mention `{file}` in the text"));
                    }
                    steps.push(BookPageStep::Write {
                        file: file.to_owned(),
                        content: block.lines.join("\n") + "\n",
                    });
                }
            }
        }
        previous_info = block.info;
    }
    Ok(steps)
}

fn owned(block: &CodeBlock<'_>) -> Vec<String> {
    block.lines.iter().map(|line| (*line).to_owned()).collect()
}

/// Returns `true` if a line works as intended when pasted into either shell.
///
/// Both shells would treat a prompt as a command and expand `!WORD` from their history, and
/// interactive zsh doesn't support comments.
fn can_be_pasted(line: &str) -> bool {
    let has_prompt = line.starts_with("$ ") || line.starts_with("> ");
    let has_comment = line.starts_with('#') || line.contains(" #");
    let has_history = line
        .split('!')
        .skip(1)
        .any(|behind| !behind.is_empty() && !behind.starts_with(' '));
    !(has_prompt || has_comment || has_history || line.contains('…'))
}

/// Builds a regex that matches the entire output once its whitespace is normalized.
fn pattern(expected: &[String]) -> Regex {
    let mut pattern = String::from(r"\A");
    for line in normalize_whitespace(&expected.join("\n")).lines() {
        if line == "…" {
            pattern += r"(?:.*\n)*?";
        } else {
            let parts: Vec<_> = line.split('…').map(regex_lite::escape).collect();
            pattern += &(parts.join(".*") + r"\n");
        }
    }
    Regex::new(&(pattern + r"\z")).unwrap()
}

/// Collapses repeated spaces, drops empty lines and terminates every line with a newline.
fn normalize_whitespace(text: &str) -> String {
    let words = |line: &str| line.split_whitespace().collect::<Vec<_>>().join(" ");
    text.lines()
        .map(words)
        .filter(|line| !line.is_empty())
        .map(|line| line + "\n")
        .collect()
}

#[test]
fn page_parser_separates_commands_from_output() {
    let text = "`a.yaml`\n```yaml,file=a.yaml\nb: 1\n```\n```sh\nc \\\n    d\necho $?\n```\n```console\ne  …\n2\n```\n\
                ```sh\nf\n```\n```sh,long\ng\n```\n```console\nh\n```\n";
    let page = MarkdownPage {
        file: "page.md".to_owned(),
        text: text.to_owned(),
    };
    let file = BookPageStep::Write {
        file: "a.yaml".to_owned(),
        content: "b: 1\n".to_owned(),
    };
    let failing = CommandBlock {
        line: 6,
        text: "c \\\n    d\necho $?".to_owned(),
        expected_output: Some(vec!["e  …".to_owned(), "2".to_owned()]),
    };
    assert_eq!(failing.failures(), 1);
    let silent = CommandBlock {
        line: 15,
        text: "f".to_owned(),
        expected_output: None,
    };
    let expected = [file, BookPageStep::Run(failing), BookPageStep::Run(silent)];
    assert_eq!(steps(&page).unwrap(), expected);
    for wrong in [
        "bash\na",
        "sh,tired\na",
        "sh\n$ a",
        "sh\na  # b",
        "sh\na !b",
        "console\na",
        "text\n```\n```console\na",
    ] {
        let page = MarkdownPage {
            text: format!("```{wrong}\n```\n"),
            file: String::new(),
        };
        assert!(steps(&page).is_err(), "{wrong} should be rejected");
    }
}

#[test]
fn block_fails_if_its_final_chain_breaks() {
    for (chain, mismatches) in [("true && true", 0), ("false && true", 1)] {
        let page = MarkdownPage {
            text: format!("```sh\n{chain}\n```\n"),
            file: String::new(),
        };
        let steps = steps(&page).unwrap();
        if let Some(session) = ShellSession::start("bash", &steps) {
            assert_eq!(session.mismatches(&steps, "").len(), mismatches, "{chain}");
        }
    }
}

#[test]
fn documented_command_output_must_match_except_at_ellipses() {
    let shows = |expected: &[&str], output: &str| {
        let expected: Vec<_> = expected.iter().map(|line| (*line).to_owned()).collect();
        pattern(&expected).is_match(&normalize_whitespace(output))
    };
    assert!(shows(&["id state", "2 de…"], " id  state\n\n 2   dead\n"));
    assert!(shows(&["…", "b"], "a\na\nb\n"));
    assert!(shows(&["a", "…"], "a\n"));
    assert!(!shows(&["a"], "a\nb\n"));
    assert!(!shows(&["a b"], "a c\n"));
    assert!(!shows(&["a", "b"], "b\na\n"));
}
