//! Evaluates measurements and query results. Pure.

use strongroom_model::text;
use strongroom_operations::govern::policy::format;

use crate::{Check, CheckKind, QueryCheck, SourceResult, Verdict};

/// The characters of a query's result that a message shows.
const VALUE_CHARS_MAX: usize = 200;

fn limit(ms: u64) -> String {
    format::duration(ms / 1_000)
}

/// Compares the recovery time and the snapshot's age with their limits.
pub(super) fn objectives(result: &SourceResult) -> Vec<Check> {
    let check = |kind, what: String, ms: u64, limit_ms: u64, next: &str| {
        let check = Check::of(kind, ms <= limit_ms, format!("{what}; the limit is {}", limit(limit_ms)));
        Check { next: (ms > limit_ms).then(|| next.to_owned()), ..check }
    };
    let slow =
        "Restore on a faster host or from a nearer depot, or agree on a longer RTO: strongroom source set NAME --rto.";
    let old = if result.point.is_some() {
        "Find out why the journal is behind: strongroom status".to_owned()
    } else {
        format!("Find out why backups are late (strongroom runs {}), and take one.", result.source)
    };
    let rto = result
        .rto_ms
        .map(|ms| check(CheckKind::Rto, format!("restored in {}", text::length(ms)), ms, result.rto_limit_ms, slow));
    let rpo = result.rpo_ms.zip(result.rpo_limit_ms);
    let rpo = rpo.map(|(ms, limit_ms)| {
        let what = if result.point.is_some() { "recovery point" } else { "snapshot" };
        check(CheckKind::Rpo, format!("the {what} is {} old", text::length(ms)), ms, limit_ms, &old)
    });
    let tiers = result.tiers.iter().map(|it| {
        let what =
            format!("{}, ready after {}", text::plural(it.records, "record", "records"), text::length(it.rto_ms));
        let next =
            "Move classes to a later tier, restore on a faster host, or raise the playbook's `tier_rto` or `rto`.";
        check(CheckKind::Rto, what, it.rto_ms, it.rto_limit_ms, next).named(&format!("tier {}", it.tier))
    });
    tiers.chain(rto).chain(rpo).collect()
}

/// Many applications keep broken references, so without a limit they are only a warning.
pub(super) fn references(broken: u64, limit: Option<u64>, source: &str) -> Check {
    let found = text::plural(broken, "reference leads", "references lead");
    let list = format!("strongroom verify {source}@latest");
    match limit {
        _ if broken == 0 => Check::of(CheckKind::References, true, "none is broken"),
        None => Check::new(
            CheckKind::References,
            Verdict::Warning,
            format!("{found} to no record, as in the source; see `{list}`"),
        ),
        Some(limit) => {
            let check = Check::of(
                CheckKind::References,
                broken <= limit,
                format!("{found} to no record; the limit is {limit}"),
            );
            Check {
                next: (broken > limit).then(|| format!("List them with `{list}`, and correct the source.")),
                ..check
            }
        }
    }
}

pub(super) fn query(query: &QueryCheck, value: Option<&str>) -> Check {
    let Some(value) = value else { return Check::of(CheckKind::Query, false, "it returned no value") };
    let number = value.trim().parse::<f64>().ok();
    #[expect(clippy::cast_precision_loss, reason = "limits are far below 2^53")]
    let compares = |limit: i64, holds: fn(&f64, &f64) -> bool| number.is_some_and(|it| holds(&it, &(limit as f64)));
    let unmet = [
        query.equals.as_ref().filter(|wanted| *wanted != value).map(|wanted| format!("expected {wanted:?}")),
        query.min.filter(|min| !compares(*min, f64::ge)).map(|min| format!("expected at least {min}")),
        query.max.filter(|max| !compares(*max, f64::le)).map(|max| format!("expected at most {max}")),
    ];
    let shown: String = value.chars().take(VALUE_CHARS_MAX).collect();
    let shown = if number.is_some() { shown } else { format!("{shown:?}") };
    match unmet.into_iter().flatten().next() {
        None => Check::of(CheckKind::Query, true, format!("it returned {shown}")),
        Some(expected) => Check::of(CheckKind::Query, false, format!("it returned {shown}, {expected}")),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_query_passes_only_if_its_value_meets_every_condition() {
        let verdict = |conditions: &str, value| {
            let parsed = toml::from_str(&format!("name = 'q'\nsql = ''\n{conditions}")).unwrap();
            query(&parsed, value).result == Verdict::Passed
        };
        assert!(verdict("", Some("")) && !verdict("", None));
        assert!(verdict("min = 2\nmax = 2", Some("2.0")));
        assert!(!verdict("min = 2", Some("1.5")) && !verdict("max = 2", Some("3")));
        assert!(!verdict("min = 0", Some("many")) && !verdict("max = 0", Some("NaN")));
        assert!(verdict("equals = 'a'", Some("a")) && !verdict("equals = 'a'", Some("A")));
    }

    #[test]
    fn broken_references_fail_only_above_a_limit() {
        let results =
            [(0, Some(0)), (3, None), (3, Some(3)), (4, Some(3))].map(|(n, limit)| references(n, limit, "a").result);
        assert_eq!(results, [Verdict::Passed, Verdict::Warning, Verdict::Passed, Verdict::Failed]);
    }
}
