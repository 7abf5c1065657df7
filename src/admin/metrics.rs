//! The management port's own metrics. Node metrics are defined in `phalanx_node`.

use std::sync::atomic::{AtomicU64, Ordering};

use super::context::{AdminState, RejectionCounts};
use crate::auth::DenyReason;
use phalanx_node::metrics::{MetricDefinition, counter, counter_vec, gauge};

/// The number of log lines this process has dropped, as counted by the log writer.
pub static LOG_LINES_LOST: AtomicU64 = AtomicU64::new(0);

/// The management port's metrics, in output order.
const METRICS: &[MetricDefinition<AdminState>] = &[
    counter(
        "phalanx_log_lines_lost_total",
        "Log lines dropped because the output was full, closed or blocked.",
        |_| LOG_LINES_LOST.load(Ordering::Relaxed) as f64,
    ),
    counter_vec(
        "phalanx_management_denied_total",
        &["reason"],
        "Requests refused by the management port, except for reads that the local user may not make.",
        |context, emit| {
            for (_, reason, fault) in DenyReason::ALL.map(DenyReason::details) {
                emit(&[reason], context.rejections.count_of(fault.cause) as f64);
            }
            emit(
                &[RejectionCounts::BUSY],
                context.rejections.count_of(RejectionCounts::BUSY) as f64,
            );
        },
    ),
    gauge(
        "phalanx_management_streams",
        "Open event streams.",
        |context| context.streams_open() as f64,
    ),
];

/// Renders every metric that currently has a value in the Prometheus text format.
pub(super) fn text(context: &AdminState) -> String {
    let own = METRICS.iter().flat_map(|row| row.metrics(context));
    phalanx_node::metrics::text(context.node.metrics().chain(own))
}

#[cfg(test)]
mod tests {
    use std::fmt::Write;

    use super::*;
    use phalanx_node::metrics::MetricKind;
    use phalanx_test_support::assert_doc_table;

    /// Run `UPDATE_DOCS=1 cargo test docs` to regenerate the page after changing a metric.
    #[test]
    fn metrics_docs_list_every_metric() {
        assert_doc_table("docs/reference/metrics.md", "metrics", &table());
    }

    #[test]
    fn metric_names_follow_prometheus_conventions() {
        fn check<R>(rows: &[MetricDefinition<R>]) {
            for row in rows {
                assert!(
                    row.name.starts_with("phalanx_"),
                    "{} should start with `phalanx_`",
                    row.name
                );
                assert!(
                    row.help.ends_with('.'),
                    "the help for {} should end with a period: {}",
                    row.name,
                    row.help
                );
                let is_counter = matches!(row.read, MetricKind::Counter(_));
                assert_eq!(row.name.ends_with("_total"), is_counter, "{}", row.name);
            }
        }
        check(phalanx_node::metrics::METRICS);
        check(METRICS);
    }

    fn table() -> String {
        let mut text = String::from("\n| metric | type | labels | meaning |\n|---|---|---|---|\n");
        add(&mut text, phalanx_node::metrics::METRICS);
        add(&mut text, METRICS);
        text + "\n"
    }

    fn add<R>(text: &mut String, rows: &[MetricDefinition<R>]) {
        for MetricDefinition {
            name,
            labels,
            help,
            read,
        } in rows
        {
            let kind = match read {
                MetricKind::Counter(_) => "counter",
                MetricKind::Gauge(_) => "gauge",
                MetricKind::Histogram(_) => "histogram",
            };
            let labels: Vec<_> = labels.iter().map(|label| format!("`{label}`")).collect();
            writeln!(
                text,
                "| `{name}` | {kind} | {} | {help} |",
                labels.join(", ")
            )
            .unwrap();
        }
    }
}
