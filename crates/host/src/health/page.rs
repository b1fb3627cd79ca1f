//! Numbers with their names, in the text form of Prometheus (exposition format 0.0.4).
//!
//! Owns the form alone. Names are given by whoever puts numbers here, and are relied on by dashboards: they grow, and are
//! never given another meaning.

use std::fmt::{self, Write as _};
use std::time::Duration;

/// One number with its name.
#[derive(Clone, Debug, PartialEq, Eq)]
struct Metric {
    name: &'static str,
    help: &'static str,
    /// Which number of a histogram it is; empty of all that is none.
    part: &'static str,
    labels: Vec<(&'static str, String)>,
    value: Value,
}

/// A number, as it is counted.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Value {
    Whole(u64),
    Seconds(Duration),
    /// Seconds below zero.
    Negative(Duration),
}

impl fmt::Display for Value {
    fn fmt(&self, out: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Whole(value) => write!(out, "{value}"),
            Self::Seconds(value) => write!(out, "{}.{:06}", value.as_secs(), value.subsec_micros()),
            Self::Negative(value) => write!(out, "-{}", Self::Seconds(*value)),
        }
    }
}

/// How a daemon stands at one moment. Numbers of one name are put one after the other.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Page {
    metrics: Vec<Metric>,
}

impl Page {
    /// Puts a number. It is a counter if its name ends so.
    pub fn put(&mut self, name: &'static str, help: &'static str, value: u64) {
        self.put_of(name, help, &[], value);
    }

    /// Puts one of several numbers of a name. Labels are words of the program, ids in digits, and names of places.
    pub fn put_of(&mut self, name: &'static str, help: &'static str, labels: &[(&'static str, &str)], value: u64) {
        let labels = labels.iter().map(|(label, of)| (*label, (*of).to_owned())).collect();
        self.metrics.push(Metric { name, help, part: "", labels, value: Value::Whole(value) });
    }

    /// Puts a number of seconds that is given in microseconds.
    pub fn put_micros(&mut self, name: &'static str, help: &'static str, micros: i64) {
        let length = Duration::from_micros(micros.unsigned_abs());
        let value = if micros < 0 { Value::Negative(length) } else { Value::Seconds(length) };
        self.metrics.push(Metric { name, help, part: "", labels: Vec::new(), value });
    }

    /// Puts a histogram: how many took no longer than each border, how many there were, and how long they took together.
    pub fn put_histogram(
        &mut self,
        name: &'static str,
        help: &'static str,
        classes: impl Iterator<Item = (&'static str, u64)>,
        (number, sum): (u64, Duration),
    ) {
        let mut put = |part, labels, value| self.metrics.push(Metric { name, help, part, labels, value });
        for (border, number) in classes {
            put("_bucket", vec![("le", border.to_owned())], Value::Whole(number));
        }
        put("_bucket", vec![("le", "+Inf".to_owned())], Value::Whole(number));
        put("_sum", Vec::new(), Value::Seconds(sum));
        put("_count", Vec::new(), Value::Whole(number));
    }

    /// The page.
    pub fn to_text(&self) -> String {
        let mut text = String::new();
        let mut last = "";
        for Metric { name, help, part, labels, value } in &self.metrics {
            if last != *name {
                let kind = match (*part, name.ends_with("_total")) {
                    ("", true) => "counter",
                    ("", false) => "gauge",
                    _ => "histogram",
                };
                // Writing into memory can't fail.
                let _ = write!(text, "# HELP {name} {help}\n# TYPE {name} {kind}\n");
                last = name;
            }
            // Words, digits and names of places have letters, digits and hyphens alone: nothing in them needs an escape.
            let labels: Vec<String> = labels.iter().map(|(label, of)| format!("{label}=\"{of}\"")).collect();
            let _ = match labels[..] {
                [] => writeln!(text, "{name}{part} {value}"),
                _ => writeln!(text, "{name}{part}{{{}}} {value}", labels.join(",")),
            };
        }
        text
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_page_is_that_of_the_format() {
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
    fn a_histogram_is_that_of_the_format() {
        let mut page = Page::default();
        let classes = [("0.0025", 0), ("0.005", 1)].into_iter();
        page.put_histogram("strongroom_raft_sync_seconds", "Syncs.", classes, (2, Duration::from_micros(20_004_200)));
        let text = page.to_text();
        assert_eq!(text.matches("# TYPE strongroom_raft_sync_seconds histogram\n").count(), 1);
        for line in ["bucket{le=\"0.0025\"} 0", "bucket{le=\"0.005\"} 1", "bucket{le=\"+Inf\"} 2", "count 2"] {
            assert!(text.contains(&format!("\nstrongroom_raft_sync_seconds_{line}\n")), "{text}");
        }
        assert!(text.contains("\nstrongroom_raft_sync_seconds_sum 20.004200\n"), "{text}");
    }
}
