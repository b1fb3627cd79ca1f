//! The order of an application's versions.

use std::cmp::Ordering;

/// Orders versions and names of migrations. `1.9-rc1` comes before `1.9`, which equals `1.9.0`.
pub fn compare(a: &str, b: &str) -> Ordering {
    let [a, b] = [a, b].map(|version| {
        let rest = version.trim_start_matches(|it: char| it.is_ascii_digit() || it == '.');
        let number = version.strip_suffix(rest).unwrap_or_default().trim_end_matches('.').trim_end_matches(".0");
        let label = rest.trim_start_matches('-').to_ascii_lowercase();
        let is_release = !["alpha", "beta", "dev", "pre", "rc", "snapshot"].iter().any(|it| label.starts_with(it));
        (natural(number), is_release, natural(rest))
    });
    a.cmp(&b)
}

/// A key that orders runs of digits by their value: `3.9` before `3.10`.
fn natural(version: &str) -> Vec<(usize, &[u8])> {
    let runs = version.as_bytes().chunk_by(|a, b| a.is_ascii_digit() == b.is_ascii_digit());
    runs.map(|mut run| {
        let is_number = run.first().is_some_and(u8::is_ascii_digit);
        while let [b'0', rest @ ..] = run {
            run = rest;
        }
        (if is_number { run.len() } else { 0 }, run)
    })
    .collect()
}
