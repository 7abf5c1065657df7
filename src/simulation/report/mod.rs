//! [`page`]: writes a run as one HTML page, which needs no other file and no network.
//!
//! The result comes first, with the command that replays the run. Below it, one time axis is shared
//! by the faults, the curve of convergence, and a lane for each node. A lane shows how many other
//! nodes see the node as alive, suspect, dead or left, with one row per observer in small
//! clusters. A strip below it shows the node's quorum
//! status, if the transcript has it. Messages are drawn on request, if the
//! transcript has them. The list at the end shows the entries of the visible time. After a failed
//! run, the page begins with the last seconds before the failure.
//!
//! | module | owns |
//! |---|---|
//! | `impact` | detection and recovery times, shared with the terminal and JSON output |
//! | `timeline` | the series that the chart draws: process states, lanes, convergence |
//! | `data` | the data of the page, as JSON |
//! | `page.html`, `page.css`, `page.js` | the page itself |

mod data;
mod impact;
mod timeline;

use std::time::Duration;

use super::scenario::{ExpectationLine, FaultSpan, ScenarioFailure};
use super::transcript::Transcript;
use data::data;
pub use impact::{FaultImpact, fault_impacts};

/// The parts of a page that do not come from the transcript.
#[derive(Clone, Debug, Default)]
pub struct HtmlReportMeta<'a> {
    /// The title of the run.
    pub title: &'a str,
    /// A description of the run, in one or two sentences.
    pub description: &'a str,
    /// The command that runs it again.
    pub replay_command: &'a str,
    /// The expectations of the run. The page marks the one that `failure` names.
    pub expectations: Vec<ExpectationLine>,
    /// True if the run has checked the invariants of the protocol.
    pub checks_invariants: bool,
    /// The failed invariant or expectation, or `None` if the run succeeded.
    pub failure: Option<&'a ScenarioFailure>,
    /// The planned length of the run.
    pub duration: Duration,
    /// The faults of nodes. The faults that the transcript has are drawn anyway.
    pub fault_spans: Vec<FaultSpan>,
    /// The cluster's reaction to each fault, as measured by [`fault_impacts`].
    pub impacts: &'a [FaultImpact],
    /// The view of each node at the end of the run, one line each.
    pub views: Vec<String>,
    /// The page opens on the run up to this time. With `None`, it opens on the seconds around the
    /// failure, or on the whole run if that has succeeded.
    pub shown_until: Option<Duration>,
}

/// Returns the HTML page of a run.
#[must_use]
pub fn page(transcript: &Transcript, meta: &HtmlReportMeta<'_>) -> String {
    // Within a script element, `</script>` would end the data early, and `<!--<script>` too late.
    let json = data(transcript, meta).to_string().replace('<', r"\u003c");
    include_str!("page.html")
        .replace("{title}", &escape(meta.title))
        .replace("{style}", include_str!("page.css"))
        .replace("{script}", include_str!("page.js"))
        .replace("{data}", &json)
}

/// Returns a time in the unit of the page.
fn micros(time: Duration) -> u64 {
    u64::try_from(time.as_micros()).unwrap_or(u64::MAX)
}

/// Escapes text for HTML. Braces are escaped too, because the template uses them.
fn escape(text: &str) -> String {
    let text = text.replace('&', "&amp;").replace('<', "&lt;");
    text.replace('{', "&#123;")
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
        assert!(page.contains("<title>halves &lt;of four></title>"));
        assert_eq!(
            page.matches("</script>").count(),
            2,
            "of the data and of the script"
        );
        for left_over in ["{title}", "{style}", "{script}", "{data}", "<!--<script>"] {
            assert!(!page.contains(left_over), "{left_over}");
        }
        for outside in ["http://", "https://", "src=", "@import", "url("] {
            assert!(
                !page.contains(outside),
                "{outside}: the page asks for nothing"
            );
        }
    }
}
