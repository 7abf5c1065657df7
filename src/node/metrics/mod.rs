//! A node's metrics, available as plain values, as Prometheus text or through a
//! `prometheus::Registry`.
//!
//! The state machine keeps its counters in plain integers that are only read on demand, so metrics
//! add nothing to the cost of handling a datagram. The [`METRICS`] table gives each metric's name,
//! help text and reader function. The admin server adds [`MetricDefinition`]s of its own, and a
//! test generates `docs/reference/metrics.md` from both sets.
//!
//! | module | responsibility |
//! |---|---|
//! | `table` | the metric definitions |
//! | `exposition` | the Prometheus formats |

mod exposition;
mod table;

use phalanx_protocol::{RTT_BUCKET_BOUNDS, RttHistogram};

use crate::api::node::Node;
use crate::api::snapshot::NodeSnapshot;
pub use exposition::{CONTENT_TYPE, PrometheusCollector, text};
pub use table::METRICS;

/// A single sample of one of a node's metrics.
#[derive(Clone, Debug, PartialEq)]
#[non_exhaustive]
pub struct Metric {
    /// The metric's name, such as `phalanx_members`. Samples with different labels share a name.
    pub name: &'static str,
    /// A one-line description of the metric.
    pub help: &'static str,
    /// The label names and values that distinguish this sample from others of the same metric.
    pub labels: Vec<(&'static str, String)>,
    /// The value when the sample was taken.
    pub value: MetricValue,
}

/// The value of a [`Metric`].
#[derive(Clone, Debug, PartialEq)]
#[non_exhaustive]
pub enum MetricValue {
    /// A value that starts at 0 when the node starts and only ever increases.
    Counter(f64),
    /// A value that can go up and down.
    Gauge(f64),
    /// A histogram of durations.
    Histogram {
        /// Each bucket's upper bound in seconds, with the cumulative count of observations up to
        /// that bound.
        buckets: Vec<(f64, u64)>,
        /// The total number of observations.
        count: u64,
        /// The sum of all observations, in seconds.
        sum: f64,
    },
}

/// Describes a metric and how to read it from a source of type `R`.
#[derive(Debug)]
pub struct MetricDefinition<R> {
    /// The metric's name. Following Prometheus conventions, it includes the unit and ends in
    /// `_total` for counters.
    pub name: &'static str,
    /// The label names.
    pub labels: &'static [&'static str],
    /// A one-line description.
    pub help: &'static str,
    /// The metric's type and reader function.
    pub read: MetricKind<R>,
}

/// A metric's type, along with the function that reads it from an `R`.
#[derive(Debug)]
pub enum MetricKind<R> {
    /// A value that only increases.
    Counter(ReadMetric<R>),
    /// A value that can go up and down.
    Gauge(ReadMetric<R>),
    /// A histogram of durations.
    Histogram(fn(&R) -> RttHistogram),
}

/// A function that reads a counter or gauge from an `R`.
#[derive(Debug)]
pub enum ReadMetric<R> {
    /// Returns a single, unlabelled value.
    Single(fn(&R) -> f64),
    /// Emits any number of labelled values.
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

/// A callback that receives one sample's label values and its value.
pub type EmitSampleFn<'a> = dyn FnMut(&[&str], f64) + 'a;

/// Defines a counter with a single value.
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

/// Defines a counter that has labels or is sometimes absent.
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

/// Defines a gauge with a single value.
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

/// Defines a gauge that has labels or is sometimes absent.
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
    /// Reads all of this metric's samples from `snapshot`.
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
    /// Returns the current value of every metric, for use with your own metrics library.
    ///
    /// The metrics are listed in `docs/reference/metrics.md`.
    pub fn metrics(&self) -> impl Iterator<Item = Metric> + use<> {
        let snapshot = NodeSnapshot::capture(self);
        METRICS.iter().flat_map(move |row| row.metrics(&snapshot))
    }

    /// Returns all metrics in the Prometheus text format, to be served as [`CONTENT_TYPE`].
    ///
    /// The output doesn't identify the node, so use [`Node::collector`] if your process runs more
    /// than one.
    #[must_use]
    pub fn metrics_text(&self) -> String {
        text(self.metrics())
    }

    /// Returns a collector to register with a [`prometheus::Registry`].
    ///
    /// Every metric gets a `member` label with this node's id, so several nodes can share a
    /// registry. The collector doesn't keep the node running. If you restart a node within its
    /// process, unregister the old collector first, or registering the new one will fail with
    /// [`AlreadyReg`](prometheus::Error::AlreadyReg).
    #[must_use]
    pub fn collector(&self) -> PrometheusCollector {
        PrometheusCollector::new(self)
    }
}
