//! The metrics of a node, as values, as text, and for the `prometheus::Registry` of the program.
//!
//! The state machine counts in plain integers, and returns them on request. Therefore metrics delay
//! no datagram. One table, [`METRICS`], has the name, the meaning and the read function of each
//! metric. The admin server adds its own [`MetricDefinition`]s, and a test writes
//! `docs/reference/metrics.md` from both.
//!
//! | module | owns |
//! |---|---|
//! | `table` | the table |
//! | `snapshot` | the data for all metrics, read at one time |
//! | `exposition` | the formats of Prometheus |

mod exposition;
mod snapshot;
mod table;

use phalanx_protocol::membership::{RTT_BUCKET_BOUNDS, RttHistogram};

use crate::api::node::Node;
pub use exposition::{CONTENT_TYPE, PrometheusCollector, text};
pub use snapshot::MetricsSnapshot;
pub use table::METRICS;

/// One value of a metric of a node.
#[derive(Clone, Debug, PartialEq)]
#[non_exhaustive]
pub struct Metric {
    /// The name of the metric, such as `phalanx_members`. Several values may share it.
    pub name: &'static str,
    /// The meaning of the metric, in one line.
    pub help: &'static str,
    /// The names and values of the labels, which distinguish the values of one metric.
    pub labels: Vec<(&'static str, String)>,
    /// The value at the time at which the metric was read.
    pub value: MetricValue,
}

/// The value of a [`Metric`].
#[derive(Clone, Debug, PartialEq)]
#[non_exhaustive]
pub enum MetricValue {
    /// A counter that only increases, from 0 at the start of the node.
    Counter(f64),
    /// A gauge that can increase and decrease.
    Gauge(f64),
    /// A histogram of durations.
    Histogram {
        /// The upper bounds of the buckets in seconds, each with the number of times up to that
        /// limit.
        buckets: Vec<(f64, u64)>,
        /// The number of times.
        count: u64,
        /// The sum of all times, in seconds.
        sum: f64,
    },
}

/// A metric in a table, with its meaning and the function that reads it from an `R`.
#[derive(Debug)]
pub struct MetricDefinition<R> {
    /// The name with its unit, and with `_total` for counters, as Prometheus requires.
    pub name: &'static str,
    /// The names of its labels.
    pub labels: &'static [&'static str],
    /// The meaning, in one line.
    pub help: &'static str,
    /// Its kind, and the function that reads it.
    pub read: MetricKind<R>,
}

/// The kind of a metric, and the function that reads it from an `R`.
#[derive(Debug)]
pub enum MetricKind<R> {
    /// A counter that only increases.
    Counter(ReadMetric<R>),
    /// A gauge that can increase and decrease.
    Gauge(ReadMetric<R>),
    /// A histogram of durations.
    Histogram(fn(&R) -> RttHistogram),
}

/// The function that reads a counter or a gauge from an `R`.
#[derive(Debug)]
pub enum ReadMetric<R> {
    /// Returns the only value.
    Single(fn(&R) -> f64),
    /// Emits any number of values, each with its labels.
    Labeled(fn(&R, &mut EmitSampleFn<'_>)),
}

impl<R> ReadMetric<R> {
    fn emit_all(&self, source: &R, emit: &mut EmitSampleFn<'_>) {
        match self {
            Self::Single(read) => emit(&[], read(source)),
            Self::Labeled(read) => read(source, emit),
        }
    }
}

/// Receives the values of the labels, and the value of the metric.
pub type EmitSampleFn<'a> = dyn FnMut(&[&str], f64) + 'a;

/// Defines a counter with one value.
pub const fn counter<R>(
    name: &'static str,
    help: &'static str,
    read: fn(&R) -> f64,
) -> MetricDefinition<R> {
    MetricDefinition {
        name,
        labels: &[],
        help,
        read: MetricKind::Counter(ReadMetric::Single(read)),
    }
}

/// Defines a counter that has labels, or that does not always have a value.
pub const fn counter_vec<R>(
    name: &'static str,
    labels: &'static [&'static str],
    help: &'static str,
    read: fn(&R, &mut EmitSampleFn<'_>),
) -> MetricDefinition<R> {
    MetricDefinition {
        name,
        labels,
        help,
        read: MetricKind::Counter(ReadMetric::Labeled(read)),
    }
}

/// Defines a gauge with one value.
pub const fn gauge<R>(
    name: &'static str,
    help: &'static str,
    read: fn(&R) -> f64,
) -> MetricDefinition<R> {
    MetricDefinition {
        name,
        labels: &[],
        help,
        read: MetricKind::Gauge(ReadMetric::Single(read)),
    }
}

/// Defines a gauge that has labels, or that does not always have a value.
pub const fn gauge_vec<R>(
    name: &'static str,
    labels: &'static [&'static str],
    help: &'static str,
    read: fn(&R, &mut EmitSampleFn<'_>),
) -> MetricDefinition<R> {
    MetricDefinition {
        name,
        labels,
        help,
        read: MetricKind::Gauge(ReadMetric::Labeled(read)),
    }
}

/// Defines a histogram of durations.
pub const fn histogram<R>(
    name: &'static str,
    help: &'static str,
    read: fn(&R) -> RttHistogram,
) -> MetricDefinition<R> {
    MetricDefinition {
        name,
        labels: &[],
        help,
        read: MetricKind::Histogram(read),
    }
}

impl<R> MetricDefinition<R> {
    /// Reads all values that the metric has now.
    pub fn metrics(&self, snapshot: &R) -> Vec<Metric> {
        let mut metrics = Vec::new();
        let mut emit = |labels: &[&str], value| {
            debug_assert_eq!(self.labels.len(), labels.len(), "{}", self.name);
            let labels = labels.iter().map(|&value| value.to_owned());
            metrics.push(Metric {
                name: self.name,
                help: self.help,
                labels: self.labels.iter().copied().zip(labels).collect(),
                value,
            });
        };
        match &self.read {
            MetricKind::Counter(read) => read.emit_all(snapshot, &mut |labels, value| {
                emit(labels, MetricValue::Counter(value));
            }),
            MetricKind::Gauge(read) => read.emit_all(snapshot, &mut |labels, value| {
                emit(labels, MetricValue::Gauge(value));
            }),
            MetricKind::Histogram(read) => emit(&[], read(snapshot).into()),
        }
        metrics
    }
}

#[doc(hidden)]
impl From<RttHistogram> for MetricValue {
    fn from(histogram: RttHistogram) -> Self {
        let mut cumulative = 0;
        let buckets = RTT_BUCKET_BOUNDS
            .iter()
            .zip(histogram.counts)
            .map(|(bound, count)| {
                cumulative += count;
                (bound.as_secs_f64(), cumulative)
            });
        Self::Histogram {
            buckets: buckets.collect(),
            count: histogram.count(),
            sum: histogram.sum.as_secs_f64(),
        }
    }
}

impl Node {
    /// Returns all metrics, for a program with its own metrics library. `docs/reference/metrics.md`
    /// has their table.
    pub fn metrics(&self) -> impl Iterator<Item = Metric> + use<> {
        let snapshot = MetricsSnapshot::capture(self);
        METRICS.iter().flat_map(move |row| row.metrics(&snapshot))
    }

    /// Returns all metrics in the text format of Prometheus. Serve them with the content type
    /// [`CONTENT_TYPE`]. Use [`Node::collector`] if the program has several nodes, because the text
    /// does not distinguish them.
    #[must_use]
    pub fn metrics_text(&self) -> String {
        text(self.metrics())
    }

    /// Returns the metrics for a [`prometheus::Registry`]. They have the label `member` with
    /// the id of this node, so one registry can have several nodes. The registry does not keep the
    /// node running.
    #[must_use]
    pub fn collector(&self) -> PrometheusCollector {
        PrometheusCollector::new(self)
    }
}
