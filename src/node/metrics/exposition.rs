//! Exposes metrics to Prometheus, either as text or through a [`PrometheusCollector`].

use std::collections::HashMap;

use prometheus::core::Desc;
use prometheus::proto::{
    Bucket, Counter, Gauge, Histogram, LabelPair, Metric as Sample, MetricFamily, MetricType,
};
use prometheus::{TEXT_FORMAT, TextEncoder};

use super::{METRICS, Metric, MetricValue};
use crate::api::node::{Node, WeakNode};

/// The content type for version 0.0.4 of the Prometheus text format.
pub const CONTENT_TYPE: &str = TEXT_FORMAT;

/// The label that distinguishes nodes sharing a registry.
const MEMBER: &str = "member";

/// Encodes metrics in the Prometheus text format. Samples of the same metric must be adjacent.
pub fn text(metrics: impl IntoIterator<Item = Metric>) -> String {
    let encoded = TextEncoder::new().encode_to_string(&families(metrics));
    encoded.expect("every family has a name, a type and values")
}

/// Adds a node's metrics to a [`prometheus::Registry`]. Created by [`Node::collector`].
#[derive(Debug)]
pub struct PrometheusCollector {
    member: String,
    descs: Vec<Desc>,
    node: WeakNode,
}

impl PrometheusCollector {
    pub(super) fn new(node: &Node) -> Self {
        let member = node.local().record().id.to_string();
        let descs = METRICS.iter().map(|row| {
            let labels = row.labels.iter().map(|&label| label.to_owned()).collect();
            let member = HashMap::from([(MEMBER.to_owned(), member.clone())]);
            Desc::new(row.name.to_owned(), row.help.to_owned(), labels, member)
                .expect("metric names and help texts are valid")
        });
        Self {
            descs: descs.collect(),
            member,
            node: node.downgrade(),
        }
    }
}

impl prometheus::core::Collector for PrometheusCollector {
    fn desc(&self) -> Vec<&Desc> {
        self.descs.iter().collect()
    }

    fn collect(&self) -> Vec<MetricFamily> {
        let node = self.node.upgrade();
        let metrics = node.into_iter().flat_map(|node| node.metrics());
        families(metrics.map(|mut metric| {
            metric.labels.insert(0, (MEMBER, self.member.clone()));
            metric
        }))
    }
}

/// Groups adjacent samples by metric name.
fn families(metrics: impl IntoIterator<Item = Metric>) -> Vec<MetricFamily> {
    let mut families: Vec<MetricFamily> = Vec::new();
    for metric in metrics {
        let (kind, sample) = sample(metric.labels, metric.value);
        match families.last_mut() {
            Some(family) if family.name() == metric.name => family.mut_metric().push(sample),
            _ => {
                let mut family = MetricFamily::default();
                family.set_name(metric.name.to_owned());
                family.set_help(metric.help.to_owned());
                family.set_field_type(kind);
                family.set_metric(vec![sample]);
                families.push(family);
            }
        }
    }
    families
}

fn sample(labels: Vec<(&'static str, String)>, value: MetricValue) -> (MetricType, Sample) {
    let labels = labels.into_iter().map(|(name, value)| {
        let mut label = LabelPair::default();
        label.set_name(name.to_owned());
        label.set_value(value);
        label
    });
    let mut sample = Sample::from_label(labels.collect());
    let kind = match value {
        MetricValue::Counter(value) => {
            let mut counter = Counter::default();
            counter.set_value(value);
            sample.set_counter(counter);
            MetricType::COUNTER
        }
        MetricValue::Gauge(value) => {
            let mut gauge = Gauge::default();
            gauge.set_value(value);
            sample.set_gauge(gauge);
            MetricType::GAUGE
        }
        MetricValue::Histogram {
            buckets,
            count,
            sum,
        } => {
            let buckets = buckets.into_iter().map(|(bound, count)| {
                let mut bucket = Bucket::default();
                bucket.set_upper_bound(bound);
                bucket.set_cumulative_count(count);
                bucket
            });
            let mut histogram = Histogram::default();
            histogram.set_bucket(buckets.collect());
            histogram.set_sample_count(count);
            histogram.set_sample_sum(sum);
            sample.set_histogram(histogram);
            MetricType::HISTOGRAM
        }
    };
    (kind, sample)
}
