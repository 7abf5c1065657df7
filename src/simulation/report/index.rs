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

/// Renders an index of `runs`, in which each scenario's runs should be adjacent.
#[must_use]
pub fn index_page(runs: &[IndexedRun]) -> String {
    let (failed, passed): (Vec<_>, Vec<_>) = runs.iter().partition(|run| run.failure.is_some());
    let (verdict, title) = match (failed.len(), runs.len()) {
        (0, 1) => ("pass", "The run passed".to_owned()),
        (_, 1) => ("fail", "The run failed".to_owned()),
        (0, all) => ("pass", format!("All {all} runs passed")),
        (failed, all) => ("fail", format!("{failed} of {all} runs failed")),
    };
    let body = [
        format!(
            r#"<p id="verdict" class="{verdict}">{}</p><h1>{title}</h1>"#,
            verdict.to_uppercase()
        ),
        section("failed", "Failed", &failed, failed_seed),
        section("passed", "Passed", &passed, |run| {
            format!("<li>{}</li>", link(run))
        }),
    ];
    include_str!("index.html")
        .replace("{title}", &title)
        .replace("{style}", include_str!("page.css"))
        .replace("{body}", &body.join("\n"))
}

/// Returns whether a file's contents came from [`index_page`].
#[must_use]
pub fn is_index_page(contents: &[u8]) -> bool {
    String::from_utf8_lossy(contents).contains(r#"name="generator" content="phalanx simulate""#)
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
