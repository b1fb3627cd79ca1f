//! A daemon's metrics at one moment, encoded by `prometheus-client` in the Prometheus text format (version 0.0.4).
//!
//! Callers choose the names. Dashboards rely on them, so a name is never removed or given another meaning.

use std::fmt;
use std::time::Duration;

use prometheus_client::collector::Collector;
use prometheus_client::encoding::{DescriptorEncoder, NoLabelSet, prometheus_text};
use prometheus_client::metrics::MetricType;
use prometheus_client::registry::Registry;

/// One Prometheus time series: a metric's name, labels and current value.
#[derive(Clone, Debug, PartialEq, Eq)]
struct Metric {
    /// The name without the suffix `_total`, which the encoder adds to counters.
    name: &'static str,
    help: &'static str,
    labels: Vec<(&'static str, String)>,
    value: Value,
}

#[derive(Clone, Debug, PartialEq, Eq)]
enum Value {
    Counter(u64),
    Gauge(u64),
    Micros(i64),
    Histogram { cumulative: Vec<(&'static str, u64)>, count: u64, sum: Duration },
}

/// A daemon's metrics at one moment. Series of one name must be added consecutively.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Page {
    metrics: Vec<Metric>,
}

/// The metrics that more than one of a host's roles (coordinator, depot, agent) export.
const SHARED_METRICS: [&str; 3] =
    ["strongroom_certificate_expires_seconds", "strongroom_clock_offset_seconds", "strongroom_clock_error_seconds"];

impl Page {
    /// Adds the metrics of one of a host's roles. Metrics that several roles export get the label `role`.
    pub fn add_role(&mut self, role: &str, page: Self) {
        for mut metric in page.metrics {
            metric.labels.extend(SHARED_METRICS.contains(&metric.name).then(|| ("role", role.to_owned())));
            self.metrics.push(metric);
        }
        // The series of a metric must be adjacent.
        self.metrics.sort_by_key(|metric| metric.name);
    }

    /// Adds a counter if the name ends in `_total`, and otherwise a gauge.
    pub fn put(&mut self, name: &'static str, help: &'static str, value: u64) {
        self.put_of(name, help, &[], value);
    }

    /// Adds one series of a counter or gauge that has labels.
    pub fn put_of(&mut self, name: &'static str, help: &'static str, labels: &[(&'static str, &str)], value: u64) {
        let labels = labels.iter().map(|(label, of)| (*label, (*of).to_owned())).collect();
        let (name, value) =
            name.strip_suffix("_total").map_or((name, Value::Gauge(value)), |name| (name, Value::Counter(value)));
        self.metrics.push(Metric { name, help, labels, value });
    }

    /// Adds a gauge that is exported in seconds. The caller passes the value in microseconds.
    pub fn put_micros(&mut self, name: &'static str, help: &'static str, micros: i64) {
        self.metrics.push(Metric { name, help, labels: Vec::new(), value: Value::Micros(micros) });
    }

    /// Adds a histogram. `buckets` yields each upper bound, as a decimal number of seconds, with its cumulative count.
    /// `count` and `sum` cover all observations.
    pub fn put_histogram(
        &mut self,
        name: &'static str,
        help: &'static str,
        buckets: impl Iterator<Item = (&'static str, u64)>,
        (count, sum): (u64, Duration),
    ) {
        let value = Value::Histogram { cumulative: buckets.collect(), count, sum };
        self.metrics.push(Metric { name, help, labels: Vec::new(), value });
    }

    /// The text of `/metrics`.
    pub fn to_text(&self) -> String {
        let (mut registry, mut text) = (Registry::default(), String::new());
        registry.register_collector(Box::new(self.clone()));
        if prometheus_text::encode(&mut text, &registry).is_err() {
            tracing::error!("failed to encode the metrics");
        }
        text
    }
}

impl Collector for Page {
    #[expect(clippy::cast_precision_loss, reason = "Prometheus stores every sample as a float")]
    fn encode(&self, mut encoder: DescriptorEncoder<'_>) -> fmt::Result {
        for family in self.metrics.chunk_by(|a, b| a.name == b.name && a.value.kind() == b.value.kind()) {
            let Some(first) = family.first() else { continue };
            let mut family_encoder = encoder.encode_descriptor(first.name, first.help, None, first.value.kind())?;
            for Metric { labels, value, .. } in family {
                let mut series = family_encoder.encode_family(labels)?;
                match value {
                    Value::Counter(value) => series.encode_counter::<NoLabelSet, _, u64>(value, None),
                    Value::Gauge(value) => series.encode_gauge(value),
                    Value::Micros(micros) => series.encode_gauge(&(*micros as f64 / 1e6)),
                    Value::Histogram { cumulative, count, sum } => {
                        series.encode_histogram::<NoLabelSet>(sum.as_secs_f64(), *count, &buckets(cumulative)?, None)
                    }
                }?;
            }
        }
        Ok(())
    }
}

impl Value {
    const fn kind(&self) -> MetricType {
        match self {
            Self::Counter(_) => MetricType::Counter,
            Self::Gauge(_) | Self::Micros(_) => MetricType::Gauge,
            Self::Histogram { .. } => MetricType::Histogram,
        }
    }
}

/// Converts cumulative counts to per-bucket counts, because the encoder accumulates them itself.
fn buckets(cumulative: &[(&str, u64)]) -> Result<Vec<(f64, u64)>, fmt::Error> {
    let below = [0].into_iter().chain(cumulative.iter().map(|(_, count)| *count));
    let bucket = |(&(bound, count), below): (&(&str, u64), u64)| {
        Ok((bound.parse().map_err(|_| fmt::Error)?, count.saturating_sub(below)))
    };
    cumulative.iter().zip(below).map(bucket).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn page_uses_the_prometheus_text_format() {
        let mut page = Page::default();
        page.put_of("strongroom_runs", "Runs.", &[("state", "queued")], 2);
        page.put_of("strongroom_runs", "Runs.", &[("state", "running")], 1);
        page.put("strongroom_runs_failed_total", "Failed.", 7);
        let text = "# HELP strongroom_runs Runs.\n# TYPE strongroom_runs gauge\n\
                    strongroom_runs{state=\"queued\"} 2\nstrongroom_runs{state=\"running\"} 1\n\
                    # HELP strongroom_runs_failed_total Failed.\n# TYPE strongroom_runs_failed_total counter\n\
                    strongroom_runs_failed_total 7\n";
        assert_eq!(page.to_text(), text);
    }

    #[test]
    fn a_histogram_keeps_its_released_bucket_labels() {
        let mut page = Page::default();
        let buckets = [("0.001", 0), ("0.0025", 1), ("1", 3), ("10", 3)];
        page.put_histogram(
            "strongroom_raft_sync_seconds",
            "Syncs.",
            buckets.into_iter(),
            (4, Duration::from_millis(20_250)),
        );
        let text = page.to_text();
        assert_eq!(text.matches("# TYPE strongroom_raft_sync_seconds histogram\n").count(), 1);
        let lines =
            buckets.into_iter().chain([("+Inf", 4)]).map(|(bound, count)| format!("bucket{{le=\"{bound}\"}} {count}"));
        for line in lines.chain(["count 4".to_owned(), "sum 20.25".to_owned()]) {
            assert!(text.contains(&format!("\nstrongroom_raft_sync_seconds_{line}\n")), "{text}");
        }
    }

    #[test]
    fn extreme_values_are_encoded_and_labels_are_escaped() {
        let mut page = Page::default();
        page.put_micros("strongroom_offset_seconds", "Offset.", -1_500_000);
        page.put_of("strongroom_bytes", "Bytes.", &[("site", "a\"b")], u64::MAX);
        let text = page.to_text();
        assert!(text.contains("\nstrongroom_offset_seconds -1.5\n"), "{text}");
        assert!(text.contains("\nstrongroom_bytes{site=\"a\\\"b\"} 18446744073709551615\n"), "{text}");
    }
}
