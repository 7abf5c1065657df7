//! Renders the page that links to the reports of several runs, with the failures first.

use std::path::PathBuf;

use super::escape;

/// One run in an [`index_page`].
#[derive(Clone, Debug)]
pub struct IndexedRun {
    /// The scenario's name.
    pub scenario: String,
    /// The scenario's file, which tells apart scenarios of the same name.
    pub file: PathBuf,
    /// The run's seed.
    pub seed: u64,
    /// Why the run failed, or `None` if it passed.
    pub failure: Option<String>,
    /// The report's relative URL, or `None` if the report couldn't be written.
    pub href: Option<String>,
}

/// A report that an earlier invocation left in the index's directory.
#[derive(Clone, Debug)]
pub struct EarlierReport {
    /// The report's file name.
    pub name: String,
    /// The report's relative URL.
    pub href: String,
    /// Whether the report shows a failure.
    pub has_failed: bool,
}

/// Renders an index of `runs`, in which each scenario's runs should be adjacent.
#[must_use]
pub fn index_page(runs: &[IndexedRun], earlier: &[EarlierReport]) -> String {
    let (failed, passed): (Vec<_>, Vec<_>) = runs.iter().partition(|run| run.failure.is_some());
    let title = match (failed.len(), runs.len()) {
        (0, 1) => "The run passed".to_owned(),
        (_, 1) => "The run failed".to_owned(),
        (0, all) => format!("All {all} runs passed"),
        (failed, all) => format!("{failed} of {all} runs failed"),
    };
    let earlier_failures = earlier.iter().filter(|it| it.has_failed).count();
    let badge = match (failed.len(), earlier_failures) {
        (0, 0) => r#"<p id="verdict" class="pass">PASS</p>"#,
        // A green badge would seem to cover the whole directory.
        (0, _) => "",
        _ => r#"<p id="verdict" class="fail">FAIL</p>"#,
    };
    let body = [
        format!("{badge}<h1>{title}</h1>"),
        earlier_notice(earlier.len(), earlier_failures),
        section("failed", "Failed", &failed, failed_seed),
        section("passed", "Passed", &passed, |run| {
            format!("<li>{}</li>", link(run))
        }),
        earlier_section(earlier),
    ];
    let (start, end) = template(&title);
    start + &body.join("\n") + end
}

/// Renders the index that stands in for [`index_page`] until all of the `runs` have finished.
///
/// The page ends inside a list, so that [`unfinished_index_item`]s can be appended to it. Browsers
/// close the open elements themselves.
#[must_use]
pub fn unfinished_index_page(runs: usize) -> String {
    let title = "The sweep has not finished";
    let (start, _) = template(title);
    format!(
        "{start}<h1>{title}</h1>\n\
         <p>It is still running or was interrupted. Runs are listed as they finish, out of a total \
         of {runs}.</p>\n\
         <ul id=\"unfinished\">\n"
    )
}

/// Renders a run for appending to an [`unfinished_index_page`].
#[must_use]
pub fn unfinished_index_item(run: &IndexedRun) -> String {
    let (scenario, link) = (escape(&run.scenario), link(run));
    match &run.failure {
        Some(failure) => format!(
            "<li>{scenario}, {link} <b class=\"failed\">failed</b> {}</li>\n",
            escape(failure)
        ),
        None => format!("<li>{scenario}, {link} passed</li>\n"),
    }
}

/// Returns the HTML that goes before and after an index's body.
fn template(title: &str) -> (String, &'static str) {
    let template = include_str!("index.html").split_once("{body}");
    let (start, end) = template.expect("the template has a placeholder for the body");
    let start = start.replace("{title}", title);
    (start.replace("{style}", include_str!("page.css")), end)
}

/// Returns whether a file's contents came from [`index_page`] or [`unfinished_index_page`].
#[must_use]
pub fn is_index_page(contents: &[u8]) -> bool {
    String::from_utf8_lossy(contents).contains(r#"name="generator" content="phalanx simulate""#)
}

/// Returns whether a report shows a failure, given its contents.
#[must_use]
pub fn is_failure_page(contents: &str) -> bool {
    // Quotes in users' text are escaped, so only the page's data can match.
    contents.contains(r#""failure":{"#)
}

fn earlier_notice(reports: usize, failures: usize) -> String {
    let reports = match reports {
        0 => return String::new(),
        1 => "1 report from an earlier run".to_owned(),
        _ => format!("{reports} reports from earlier runs"),
    };
    let failures = match failures {
        0 => String::new(),
        _ => format!(r#", with <b class="failed">{failures} failed</b>"#),
    };
    format!(r##"<p>This directory also holds <a href="#earlier">{reports}</a>{failures}.</p>"##)
}

fn earlier_section(reports: &[EarlierReport]) -> String {
    if reports.is_empty() {
        return String::new();
    }
    let (failed, others): (Vec<_>, Vec<_>) = reports.iter().partition(|it| it.has_failed);
    let item = |report: &EarlierReport| {
        let (href, name) = (escape(&report.href), escape(&report.name));
        let verdict = report
            .has_failed
            .then_some(r#" <b class="failed">failed</b>"#);
        let verdict = verdict.unwrap_or_default();
        format!(r#"<li><a href="{href}">{name}</a>{verdict}</li>"#)
    };
    let items: Vec<_> = failed.into_iter().chain(others).map(item).collect();
    let items = items.join("\n");
    format!(r#"<section id="earlier"><h2>From earlier runs</h2><ul>{items}</ul></section>"#)
}

/// Lists `runs` by scenario, or returns nothing if there are none.
fn section(id: &str, title: &str, runs: &[&IndexedRun], item: fn(&IndexedRun) -> String) -> String {
    if runs.is_empty() {
        return String::new();
    }
    let scenarios = runs.chunk_by(|one, next| one.file == next.file);
    let lists: Vec<_> = scenarios
        .map(|runs| {
            let items: Vec<_> = runs.iter().map(|run| item(run)).collect();
            format!(
                "<h3>{} <code>{}</code></h3>\n<ul>{}</ul>",
                escape(&runs[0].scenario),
                escape(&runs[0].file.to_string_lossy()),
                items.join("\n")
            )
        })
        .collect();
    let lists = lists.join("\n");
    format!(r#"<section id="{id}"><h2>{title}</h2>{lists}</section>"#)
}

fn failed_seed(run: &IndexedRun) -> String {
    let failure = escape(run.failure.as_deref().unwrap_or_default());
    format!("<li>{} {failure}</li>", link(run))
}

fn link(run: &IndexedRun) -> String {
    match &run.href {
        Some(href) => format!(r#"<a href="{}">seed {}</a>"#, escape(href), run.seed),
        None => format!("seed {} (no report)", run.seed),
    }
}
