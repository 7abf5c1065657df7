//! Renders a run as a self-contained HTML page that works offline.
//!
//! The page starts with the result and a command to replay the run. Below that, the faults, a
//! convergence curve and one lane per node share a common time axis. Each lane shows how many other
//! nodes see that node as alive, suspect, dead or left, with one row per observer in small
//! clusters. Each status that a node reports about itself, such as its quorum status, gets a strip
//! under its lane, and recorded messages can be overlaid on request.
//!
//! A list at the bottom shows the transcript entries in the visible time range. If the run failed,
//! the page opens on the seconds leading up to the failure.
//!
//! | module | owns |
//! |---|---|
//! | `impact` | detection and recovery times, shared with the terminal and JSON output |
//! | `sweep` | the median and maximum of those times over many seeds |
//! | `refusals` | refused joins, and their place among the faults |
//! | `timeline` | the chart series: process states, lanes and convergence |
//! | `views` | the running totals behind the lanes and the curve |
//! | `series` | step functions, and merging their changes |
//! | `data` | the JSON data embedded in the page |
//! | `index` | the page that links to several reports |
//! | `page.html`, `page.css`, `page.js` | the page itself |

mod data;
mod impact;
mod index;
mod refusals;
mod series;
mod sweep;
mod timeline;
mod views;

use std::time::Duration;

use super::scenario::{ExpectationLine, FaultSpan, ScenarioFailure, TlsUsage};
use super::transcript::{Transcript, TranscriptEntry};
use data::data;
pub use impact::{EarlyDetection, FaultImpact, OverlappingFault, fault_impacts};
#[doc(hidden)]
pub use index::{
    EarlierReport, IndexedRun, index_page, is_failure_page, is_index_page, unfinished_index_item,
    unfinished_index_page,
};
use phalanx_common::escape_line;
pub use refusals::{RefusedJoins, TimelineRow, refused_joins, timeline_rows};
#[doc(hidden)]
pub use sweep::summarize_impacts;

/// Report details that aren't available from the transcript.
#[derive(Clone, Debug, Default)]
pub struct HtmlReportMeta<'a> {
    /// The report's title.
    pub title: &'a str,
    /// A one- or two-sentence description of the run.
    pub description: &'a str,
    /// Whether the nodes used TLS, if known.
    pub tls: Option<TlsUsage>,
    /// A command that reproduces the run.
    pub replay_command: &'a str,
    /// The run's expectations. If `failure` refers to one of them, it is marked as failed.
    pub expectations: Vec<ExpectationLine>,
    /// Whether the run checked the protocol invariants.
    pub checks_invariants: bool,
    /// The failed invariant or expectation, or `None` if the run succeeded.
    pub failure: Option<&'a ScenarioFailure>,
    /// How long the run was planned to last.
    pub duration: Duration,
    /// How long the run really lasted, including any recovery check. A failed run's report ends at
    /// the failure instead.
    pub elapsed: Duration,
    /// Node faults to draw, in addition to the network faults recorded in the transcript.
    pub fault_spans: Vec<FaultSpan>,
    /// The cluster's reaction to each fault, as measured by [`fault_impacts`].
    pub impacts: &'a [FaultImpact],
    /// Each node's final view, one line per node.
    pub views: Vec<String>,
    /// Where the initially visible time range ends.
    ///
    /// If `None`, the page opens on the seconds around the failure. For a successful run, it opens
    /// on the whole run.
    pub shown_until: Option<Duration>,
    /// Whether to link to an `index.html` in the same directory.
    pub has_index: bool,
}

/// Renders a run as an HTML page.
#[must_use]
pub fn page(transcript: &Transcript, meta: &HtmlReportMeta<'_>) -> String {
    // Escape `<`, since `</script>` would close the script element early and `<!--<script>` would
    // keep it open.
    let json = data(transcript, meta).to_string().replace('<', r"\u003c");
    let verdict = meta.failure.map_or("PASS", |_| "FAIL");
    let title = format!("{verdict}: {}, seed {}", meta.title, transcript.seed());
    include_str!("page.html")
        .replace("{title}", &escape(&title))
        .replace("{style}", include_str!("page.css"))
        .replace("{script}", include_str!("page.js"))
        .replace("{data}", &json)
}

/// Returns the entries up to and including the microsecond `end`.
fn entries_until(transcript: &Transcript, end: u64) -> &[TranscriptEntry] {
    let entries = transcript.entries();
    let len = entries.partition_point(|entry| micros(transcript.elapsed(entry.at())) <= end);
    &entries[..len]
}

/// Converts to microseconds, the unit used by the page.
fn micros(time: Duration) -> u64 {
    u64::try_from(time.as_micros()).unwrap_or(u64::MAX)
}

/// Escapes a line of text for HTML, including braces, which the templates use for placeholders.
fn escape(text: &str) -> String {
    escape_line(text)
        .replace('&', "&amp;")
        .replace('<', "&lt;")
        .replace('"', "&quot;")
        .replace('{', "&#123;")
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::{FaultRule, Network, NetworkOptions};

    fn halves() -> Network {
        let mut network = Network::new(NetworkOptions::default(), 3);
        let nodes = network.add_plain_nodes(4);
        network.start_all();
        network.run_for(Duration::from_secs(5)).unwrap();
        let cut = network.add_rule(FaultRule::partition(&[&nodes[..2], &nodes[2..]]));
        network.run_for(Duration::from_secs(30)).unwrap();
        network.remove_rule(cut);
        network.run_for(Duration::from_secs(15)).unwrap();
        network
    }

    #[test]
    fn report_page_is_escaped_and_self_contained() {
        let meta = HtmlReportMeta {
            title: "halves <of four>",
            description: "</script><b>not a tag</b> <!--<script>",
            replay_command: "phalanx simulate halves.yaml --seeds 3",
            ..HtmlReportMeta::default()
        };
        let page = page(halves().transcript(), &meta);
        assert!(page.contains("<title>PASS: halves &lt;of four>, seed 3</title>"));
        assert_eq!(
            page.matches("</script>").count(),
            2,
            "only the data and the script should close a script tag"
        );
        for left_over in ["{title}", "{style}", "{script}", "{data}", "<!--<script>"] {
            assert!(
                !page.contains(left_over),
                "the page should not contain {left_over}"
            );
        }
        for outside in ["http://", "https://", "src=", "@import", "url("] {
            assert!(
                !page.contains(outside),
                "the page should load no external resources, but contains {outside}"
            );
        }
    }
}
