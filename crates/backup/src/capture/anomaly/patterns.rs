//! Patterns in old and new values that tell measurements and upgrades from a bulk overwrite.

use std::net::Ipv4Addr;

/// Whether numbers, each before and after its change, moved independently and stayed near their own earlier values.
/// A formula, rounding, or values that were written to the wrong records fail this test. The order must be random.
pub(super) fn is_drift(numbers: &[(f64, f64)]) -> bool {
    let steps: Vec<f64> = numbers.iter().map(|(old, new)| new - old).collect();
    let ratios: Vec<f64> = numbers.iter().map(|(old, new)| (new - old) / old).collect();
    let spread = median(numbers.iter().zip(numbers.iter().skip(1)).map(|(one, next)| (one.0 - next.0).abs()));
    let digits = |number: f64| number.to_string().replace('.', "").trim_end_matches('0').len();
    let rounded = numbers.iter().filter(|(old, new)| digits(*new) < digits(*old)).count();
    is_varied(&steps)
        && is_varied(&ratios)
        && median(steps.iter().copied().map(f64::abs)) * 3.0 < spread
        && rounded * 2 < numbers.len()
}

/// Whether most values are more than a tenth away from the median.
fn is_varied(values: &[f64]) -> bool {
    let middle = median(values.iter().copied());
    median(values.iter().map(|value| (value - middle).abs())) * 10.0 > middle.abs()
}

fn median(values: impl Iterator<Item = f64>) -> f64 {
    let mut values: Vec<f64> = values.collect();
    values.sort_by(f64::total_cmp);
    values.get(values.len() / 2).copied().unwrap_or_default()
}

/// Whether two texts differ only in a version number, which has risen. `1.5` is a version only with `parts_min` 2.
pub(super) fn is_later_version(old: &str, new: &str, parts_min: usize) -> bool {
    let is_numeric = |letter: char| letter.is_ascii_digit() || letter == '.';
    let mut numbers = old.split(|it| !is_numeric(it)).zip(new.split(|it| !is_numeric(it)));
    let versions = numbers.find(|(old, new)| old != new).and_then(|(old, new)| version(old).zip(version(new)));
    old.replace(is_numeric, "") == new.replace(is_numeric, "")
        && versions.is_some_and(|(old, new)| old.len().max(new.len()) >= parts_min && old < new)
}

/// The parts of a dotted number that is neither an address nor a date.
fn version(text: &str) -> Option<Vec<u64>> {
    let parts: Vec<u64> = text.split('.').map(|part| part.parse().ok()).collect::<Option<_>>()?;
    let is_date = matches!(parts.as_slice(), [1..=31, 1..=31, 1900..=2200] | [1900..=2200, 1..=12, 1..=31]);
    (parts.len() > 1 && !is_date && text.parse::<Ipv4Addr>().is_err()).then_some(parts)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn formulas_rounding_and_mixed_up_records_are_not_drift() {
        let old = |at: u32| f64::from(50_001 + at * 37 % 100 * 313);
        let drifts = |new: &dyn Fn(u32) -> f64| is_drift(&(0..100).map(|at| (old(at), new(at))).collect::<Vec<_>>());
        assert!(drifts(&|at| old(at) - f64::from(1 + at * 7 % 90)));
        assert!(!drifts(&|at| old(at) + 5.0));
        assert!(!drifts(&|at| (old(at) * 1.02).round()));
        assert!(!drifts(&|at| (old(at) / 100.0).round() * 100.0));
        assert!(!drifts(&|at| old(at * 13 + 5)));
    }

    #[test]
    fn addresses_dates_prices_and_downgrades_are_not_upgrades() {
        assert!(is_later_version("Browser 128.9.1", "Browser 128.10", 3));
        for (old, new) in [
            ("10.0.0.1/24", "10.0.1.1/24"),
            ("01.02.2026", "02.02.2026"),
            ("9.50", "10.50"),
            ("2.0.1", "2.0.0"),
            ("a 1.0.0", "b 1.0.1"),
        ] {
            assert!(!is_later_version(old, new, 3), "{old}");
        }
    }
}
