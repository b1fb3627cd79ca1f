//! The catalog fingerprint: a source's schema, object by object, for comparing two systems of the same engine.
//!
//! Rows alone do not prove a restore: a lost trigger changes no row. Each source records its catalog objects by kind
//! and name, with definitions that are equal exactly if the objects are. A fingerprint excludes everything that may
//! legitimately differ after a restore: object ids, sizes, statistics and sequence values.

use std::collections::BTreeMap;
use std::fmt;

use serde::{Deserialize, Serialize};

/// The objects of one catalog.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Fingerprint {
    /// Definitions by kind and name, for example `trigger device_after_update`.
    pub objects: BTreeMap<String, String>,
}

/// One object that is not the same on both sides.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct FingerprintDifference {
    /// Kind and name.
    pub object: String,
    /// Its definition where it should be; nothing if it should not exist.
    pub expected: Option<String>,
    /// Its definition as found; nothing if it is missing.
    pub found: Option<String>,
}

impl fmt::Display for FingerprintDifference {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let what = match (&self.expected, &self.found) {
            (Some(_), None) => "is missing",
            (None, _) => "exists in the target but not in the snapshot",
            (Some(_), Some(_)) => "has a different definition",
        };
        write!(f, "{} {what}", self.object)
    }
}

/// Bytes that hold no fingerprint.
#[derive(Debug, thiserror::Error)]
#[error("the catalog fingerprint can't be read")]
pub struct FingerprintError(#[source] serde_json::Error);

impl Fingerprint {
    /// Notes an object.
    pub fn put(&mut self, kind: &str, name: &str, definition: impl Into<String>) {
        self.objects.insert(format!("{kind} {name}"), definition.into());
    }

    /// The content of the blob `fingerprint`: JSON, one form for equal fingerprints.
    pub fn to_blob(&self) -> Result<Vec<u8>, FingerprintError> {
        serde_json::to_vec(self).map_err(FingerprintError)
    }

    /// Reads a blob `fingerprint`.
    pub fn from_blob(content: &[u8]) -> Result<Self, FingerprintError> {
        let mut fingerprint: Self = serde_json::from_slice(content).map_err(FingerprintError)?;
        for (_, definition) in fingerprint.objects.iter_mut().filter(|(object, _)| object.starts_with("column ")) {
            if let Some(cleaned) = without_column_stamp(definition) {
                *definition = cleaned;
            }
        }
        Ok(fingerprint)
    }

    /// What is missing, changed or too much in `found`, in the order of the objects' names.
    pub fn differences(&self, found: &Self) -> Vec<FingerprintDifference> {
        let mut names: Vec<&String> = self.objects.keys().chain(found.objects.keys()).collect();
        names.sort_unstable();
        names.dedup();
        names
            .into_iter()
            .map(|name| (name, self.objects.get(name), found.objects.get(name)))
            .filter(|(_, expected, found)| expected != found)
            .map(|(name, expected, found)| FingerprintDifference {
                object: name.clone(),
                expected: expected.cloned(),
                found: found.cloned(),
            })
            .collect()
    }
}

/// PostgreSQL prints `x IN (…)` on a `varchar` with one cast of the array, and after a restore with one for each item.
#[doc(hidden)]
pub fn with_item_casts(text: &str) -> String {
    const ITEM: &str = "::character varying";
    let (mut out, mut rest) = (Vec::new(), text);
    while let Some((head, tail)) = rest.split_once(&format!("{ITEM}])::text[]"))
        && let Some((head, items)) = head.rsplit_once("(ARRAY[")
    {
        let items = items.replace(&format!("{ITEM}, "), &format!("{ITEM})::text, ("));
        out.push(format!("{head}ARRAY[({items}{ITEM})::text]"));
        rest = tail;
    }
    out.concat() + rest
}

/// Releases up to 0.3.0 stored PostgreSQL's internal column option `pg_attver`, which differs in every database.
fn without_column_stamp(definition: &str) -> Option<String> {
    const OPTIONS: &str = ", \"options\": [";
    let (head, rest) = definition.split_once(OPTIONS)?;
    let (options, tail) = rest.split_once(']')?;
    let kept: Vec<&str> = options.split(", ").filter(|option| !option.starts_with("\"pg_attver=")).collect();
    Some(if kept.is_empty() { [head, tail].concat() } else { format!("{head}{OPTIONS}{}]{tail}", kept.join(", ")) })
}

#[cfg(test)]
mod tests {
    use super::*;

    fn fingerprint(objects: &[(&str, &str)]) -> Fingerprint {
        let mut all = Fingerprint::default();
        for (name, definition) in objects {
            all.put("table", name, *definition);
        }
        all
    }

    #[test]
    fn what_is_missing_changed_or_too_much_is_named() {
        let (expected, found) =
            (fingerprint(&[("a", "1"), ("b", "2"), ("c", "3")]), fingerprint(&[("b", "x"), ("c", "3"), ("d", "4")]));
        let shown: Vec<_> = expected.differences(&found).iter().map(ToString::to_string).collect();
        assert_eq!(
            shown,
            [
                "table a is missing",
                "table b has a different definition",
                "table d exists in the target but not in the snapshot"
            ]
        );
        let names: Vec<_> = expected.differences(&found).into_iter().map(|d| (d.object, d.expected, d.found)).collect();
        assert_eq!(
            names,
            [
                ("table a".into(), Some("1".into()), None),
                ("table b".into(), Some("2".into()), Some("x".into())),
                ("table d".into(), None, Some("4".into())),
            ]
        );
    }

    #[test]
    fn stored_column_stamps_are_ignored() {
        let column = |options: &str| {
            let mut fingerprint = Fingerprint::default();
            fingerprint.put("column", "s.t.c", format!(r#"{{"type": "text", "place": 1{options}, "not_null": true}}"#));
            fingerprint
        };
        let read = |options| Fingerprint::from_blob(&column(options).to_blob().unwrap()).unwrap();
        assert_eq!(read(r#", "options": ["pg_attver=7"]"#), column(""));
        assert_eq!(
            read(r#", "options": ["pg_attver=7", "n_distinct=-1"]"#),
            column(r#", "options": ["n_distinct=-1"]"#)
        );
    }

    #[test]
    fn a_fingerprint_survives_its_blob() {
        let one = fingerprint(&[("a\n\"", "1")]);
        assert_eq!(Fingerprint::from_blob(&one.to_blob().unwrap()).unwrap(), one);
    }
}
