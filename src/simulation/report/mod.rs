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
//! | `lines` | the transcript's lines, and which of them fit into the page |
//! | `index` | the page that links to several reports |
//! | `page.html`, `page.css`, `page.js` | the page itself |

mod data;
mod impact;
mod index;
mod lines;
mod refusals;
mod series;
mod sweep;
mod timeline;
mod views;

use std::fs::{self, File};
use std::io::{self, BufWriter, ErrorKind, Write};
use std::path::Path;

use super::transcript::Transcript;
pub use data::HtmlReportMeta;
use data::{data, fault_spans, run_length};
pub use impact::{EarlyDetection, FaultImpact, OverlappingFault, fault_impacts};
#[doc(hidden)]
pub use index::{
    EarlierReport, IndexedRun, index_page, is_failure_page, is_index_page, unfinished_index_item,
    unfinished_index_page,
};
use lines::{Omission, lines};
use phalanx_common::escape_line;
pub use refusals::{RefusedJoins, TimelineRow, refused_joins, timeline_rows};
#[doc(hidden)]
pub use sweep::summarize_impacts;
use timeline::{entries_until, micros};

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

/// Saves the whole transcript as text next to the report at `page`, if it is too long for the report
/// itself. Returns the name for [`HtmlReportMeta::transcript_file`].
///
/// # Errors
///
/// Returns an error if the file can't be written, or if an earlier run's can't be removed.
pub fn write_long_transcript(
    page: &Path,
    transcript: &Transcript,
    meta: &HtmlReportMeta<'_>,
) -> io::Result<Option<String>> {
    let path = page.with_extension("transcript.txt");
    let entries = entries_until(transcript, micros(run_length(transcript, meta)));
    if Omission::of(transcript, entries).is_none() {
        return match fs::remove_file(&path) {
            Err(error) if error.kind() != ErrorKind::NotFound => Err(error),
            _ => Ok(None),
        };
    }
    let mut file = BufWriter::new(File::create(&path)?);
    let faults = fault_spans(transcript, meta);
    for line in lines(transcript, entries, &faults, meta.failure, 0) {
        let (secs, micros) = (line.at / 1_000_000, line.at % 1_000_000);
        writeln!(file, "{secs:>5}.{micros:06} {}", escape_line(&line.text))?;
    }
    file.flush()?;
    Ok(path.file_name().map(|name| name.to_string_lossy().into()))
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
    use std::time::Duration;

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
