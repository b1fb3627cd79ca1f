//! Naming conventions for classes and fields.

use strongroom_core::profile::unqualified;

/// A class that no profile knows is a log if its name ends with one of these words, in the singular or plural.
const LOG_WORDS: [&str; 11] =
    ["log", "auditlog", "changelog", "syslog", "audit", "trail", "history", "event", "session", "queue", "cache"];

/// A field records when a scan last found its record if its name has one of these words.
const SIGHTING_WORDS: [&str; 6] = ["seen", "lastseen", "scanned", "polled", "discovered", "heartbeat"];

/// Any other field is bookkeeping if its name has one of these words.
const STAMP_WORDS: [&str; 6] = ["updated", "modified", "synced", "uptime", "mtime", "etag"];

/// The same after the word `last`.
const LAST_WORDS: [&str; 8] = ["update", "sync", "scan", "poll", "check", "checked", "login", "run"];

/// Whether the name of `class` suggests a log, a queue or a cache.
pub(crate) fn is_log_name(class: &str) -> bool {
    words(unqualified(class)).last().is_some_and(|word| LOG_WORDS.contains(&word.strip_suffix('s').unwrap_or(word)))
}

/// Whether the name of `field` suggests bookkeeping, such as the time of the last update.
pub(crate) fn is_stamp_name(field: &str) -> bool {
    let words = words(field);
    field == "sys_mod_count"
        || words.iter().any(|word| STAMP_WORDS.contains(&word.as_str()) || SIGHTING_WORDS.contains(&word.as_str()))
        || words
            .windows(2)
            .any(|it| matches!(it, [last, word] if last == "last" && LAST_WORDS.contains(&word.as_str())))
}

/// Whether the name of `field` suggests the time at which a scan last found the record.
pub(crate) fn is_sighting_name(field: &str) -> bool {
    words(field).iter().any(|word| SIGHTING_WORDS.contains(&word.as_str()))
}

/// The lower-case words of a name in snake case or camel case, without numbers.
pub(crate) fn words(name: &str) -> Vec<String> {
    let (mut spaced, mut was_lower) = (String::new(), false);
    for letter in name.chars() {
        if was_lower && letter.is_uppercase() {
            spaced.push(' ');
        }
        was_lower = letter.is_lowercase();
        spaced.push(if letter.is_alphabetic() { letter.to_ascii_lowercase() } else { ' ' });
    }
    spaced.split_whitespace().map(str::to_owned).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn conventions_match_whole_words() {
        assert!(["public.audit_log", "JobHistory", "logs_2026_01"].into_iter().all(is_log_name));
        assert!(!["catalog", "log.device", "event_rule"].into_iter().any(is_log_name));
        assert!(["last_seen", "json.updatedAt", "LastScan"].into_iter().all(is_stamp_name));
        assert!(!["last_name", "scan_profile"].into_iter().any(is_stamp_name));
    }
}
