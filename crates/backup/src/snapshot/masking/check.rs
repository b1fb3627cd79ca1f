//! Checks masking: collects the values to search for, and reports what is left and which rules match nothing.

use std::collections::BTreeSet;

use strongroom_connector::source::Finding;
use strongroom_core::profile::Profile;
use strongroom_masking::{Dictionary, Fingerprint, Leftover, LeftoverKind, Masker, rule_labels};
use strongroom_model::text;

use crate::snapshot::profile::{FULL_PROFILE, PROFILE, REBUILD_STEPS, RECORD_RULES, known_profile};
use crate::snapshot::view::{ObjectStore, SnapshotView, ViewError};

const SUBJECT: &str = "masking";
/// Blobs that are never written to a target or an export.
const INTERNAL_BLOBS: [&str; 6] = [PROFILE, FULL_PROFILE, REBUILD_STEPS, RECORD_RULES, "facts", "schemas"];

/// A masker, and the findings about its work.
pub struct MaskCheck {
    masker: Masker,
    profile: String,
    /// The rules of the built-in profile. It covers several versions of its product, so some always match nothing.
    built_in: BTreeSet<String>,
    /// The columns whose values occur in definitions.
    in_definitions: BTreeSet<String>,
}

impl MaskCheck {
    /// The check of a masker that was planned from this profile.
    pub fn new(masker: Masker, profile: &Profile) -> Self {
        let built_in = known_profile(&profile.name).and_then(|it| it.parse().ok());
        let built_in = built_in.as_ref().map_or_default(rule_labels);
        Self { masker, profile: profile.name.clone(), built_in, in_definitions: BTreeSet::new() }
    }

    /// The masker.
    pub const fn masker(&self) -> &Masker {
        &self.masker
    }

    /// Reads the values that will be masked, so that the masker finds their copies. `stored` is the snapshot
    /// without its erasures, if it has any: other records may still mention an erased person.
    pub fn collect_values<S: ObjectStore>(
        &mut self,
        view: &SnapshotView<'_, S>,
        stored: Option<&SnapshotView<'_, S>>,
    ) -> Result<(), ViewError>
    where
        S::Error: std::error::Error + Send + Sync + 'static,
    {
        let mut dictionary = Dictionary::default();
        // Tables of people are small. They come first, in case the dictionary fills up.
        let mut classes: Vec<_> = view.classes().collect();
        if let Some(stored) = stored {
            let is_unchanged = |root| view.body().classes.iter().any(|it| it.root == root);
            classes.extend(stored.classes().filter(|it| !is_unchanged(it.entry().root)));
        }
        classes.sort_by_key(|it| it.entry().records);
        for class in classes {
            let Some(masker) = self.masker.class(class.name()).filter(|it| it.has_originals()) else { continue };
            let select = |record: &[u8]| {
                let values = masker.originals(record, &class.large_values(record)?)?;
                Ok((!values.is_empty()).then_some(values))
            };
            class.scan(select, |values: Vec<Fingerprint>| values.into_iter().for_each(|it| dictionary.insert(it)))?;
        }
        self.masker.search_for(dictionary);
        for blob in view.body().blobs.iter().filter(|it| !INTERNAL_BLOBS.contains(&it.role.as_str())) {
            self.in_definitions.extend(self.masker.origins_in(&String::from_utf8_lossy(&view.blob(blob)?)));
        }
        Ok(())
    }

    /// The rules for classes and columns that don't exist.
    pub fn absent_names(&self) -> Vec<Finding> {
        self.unmatched(self.masker.absent_names(), "names classes or columns that the snapshot does not have")
    }

    /// The rules that have matched no record. It is meaningful once all classes are masked.
    pub fn unused_rules(&self) -> Vec<Finding> {
        self.unmatched(self.masker.unused_rules(), "has rules that match no record")
    }

    fn unmatched(&self, labels: BTreeSet<String>, problem: &str) -> Vec<Finding> {
        let (expected, own): (Vec<_>, Vec<_>) = labels.into_iter().partition(|it| self.built_in.contains(it));
        let with_hint = |label: String| match self.masker.similar_class(&label) {
            Some(class) => format!("{label} (did you mean {class}?)"),
            None => label,
        };
        let own: Vec<_> = own.into_iter().map(with_hint).collect();
        let mut findings = Vec::new();
        if !own.is_empty() {
            let message = format!("the profile {} {problem}: {}", self.profile, own.join(", "));
            findings.push(Finding::warning(SUBJECT, text::shown(&message)));
        }
        if !expected.is_empty() {
            let (profile, count) = (&self.profile, expected.len());
            let classes: BTreeSet<_> = expected.iter().filter_map(|it| it.split('.').next()).collect();
            let classes = Vec::from_iter(classes).join(", ");
            let message = format!(
                "the profile {profile} covers other versions and features, and {problem}: {count}, in {classes}"
            );
            findings.push(Finding::note(SUBJECT, message));
        }
        findings
    }

    /// A warning for each field in which something was found and not replaced.
    pub(super) fn leftovers(&self) -> Vec<Finding> {
        self.masker.leftovers().iter().map(|it| Finding::warning(SUBJECT, text::shown(&describe(it)))).collect()
    }

    /// The result of the search, once the output is written.
    pub fn result(&self, has_definitions: bool) -> Vec<Finding> {
        let mut findings = self.leftovers();
        findings.extend(self.in_definitions.iter().filter(|_| has_definitions).map(|origin| {
            let message = format!("a definition, such as a comment, default or view, still has a value of {origin}");
            Finding::warning(SUBJECT, text::shown(&message))
        }));
        let values = text::plural(self.masker.searched_values(), "masked value", "masked values");
        let replaced = match self.masker.cleaned_columns().as_slice() {
            [] => String::new(),
            columns => format!(", and replaced them in {}", columns.join(", ")),
        };
        let rest = match findings.len() as u64 {
            0 => "Nothing that was found remains".to_owned(),
            count => format!("Review {} before you hand it over", text::plural(count, "warning", "warnings")),
        };
        let message = format!("searched the output for {values} and for credentials{replaced}. {rest}");
        findings.push(Finding::note(SUBJECT, text::shown(&message)));
        findings
    }
}

fn describe(leftover: &Leftover) -> String {
    let (field, origin) = (&leftover.field, leftover.origin.as_deref().unwrap_or_default());
    match leftover.kind {
        LeftoverKind::Copy => {
            format!(
                "{field} still has a value that is masked in {origin}. If it is a copy, mark the field in the profile"
            )
        }
        LeftoverKind::Credential => {
            format!("{field} may still have a credential. If so, mark it `secret` in the profile")
        }
        LeftoverKind::Address => {
            format!("{field} still has an e-mail address or a match of a pattern. Mark it `personal` in the profile")
        }
        LeftoverKind::UnreadableJson => {
            format!(
                "{field} has a value that can't be read as JSON, so its members are not masked. Mark the whole column"
            )
        }
        LeftoverKind::NotSearched => format!("{field} has too many different values to search for all of their copies"),
    }
}
