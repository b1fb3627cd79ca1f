//! Masks records on their way out of a snapshot, and those of a source on their way into one.

mod capture;
mod check;

use std::collections::BTreeSet;

pub(crate) use capture::MaskedView;
pub use check::MaskCheck;
use strongroom_connector::source::SourceError;
use strongroom_connector::target::FeedRecord;
use strongroom_core::digest::IdFunctions;
use strongroom_core::id::RecordDigest;
use strongroom_core::manifest::ManifestBody;
use strongroom_core::profile::{Profile, ValuePatterns};
use strongroom_core::record::{ClassSchema, Encoded, RecordEncoder};
use strongroom_masking::{ClassMasker, PseudonymKey};
pub use strongroom_masking::{Mark, Marked, Marks, MaskError, Masker, Options};

use crate::snapshot::profile::{current_profile_of, known_profile};
use crate::snapshot::view::{ObjectStore, SnapshotView, ViewError};

/// The setting that marks a snapshot as masked at capture.
pub(crate) const MASKED_SETTING: &str = "masked_at_capture";

/// Whether a snapshot was masked when it was taken.
pub fn is_masked(body: &ManifestBody) -> bool {
    body.environment.contains_key(MASKED_SETTING)
}

/// A snapshot's profile together with what the built-in profile of the same name has gained since, so that an older
/// snapshot is masked as thoroughly as a new one.
pub fn current_rules(mut stored: Profile) -> Profile {
    let Some(current) = known_profile(&stored.name).and_then(|known| known.parse().ok()) else { return stored };
    let union = |old: &mut Option<Vec<String>>, new: Option<Vec<String>>| {
        *old = Some(old.take().into_iter().chain(new).flatten().collect::<BTreeSet<_>>().into_iter().collect());
    };
    for (class, rule) in current.classes {
        let own = stored.classes.entry(class).or_default();
        own.role = own.role.or(rule.role);
        union(&mut own.personal, rule.personal);
        union(&mut own.secret, rule.secret);
    }
    let has_own_rules = stored.records.iter().any(|it| !it.mask.is_empty());
    for mut record in current.records {
        if record.mask.is_empty() || stored.records.contains(&record) {
            continue;
        }
        // The built-in rules may add to those of a user, but not weaken them.
        for rule in record.mask.iter_mut().filter(|_| has_own_rules) {
            (rule.partial, rule.keep, rule.except) = (Vec::new(), Vec::new(), ValuePatterns::default());
        }
        stored.records.push(record);
    }
    Profile { masking: stored.masking.or(current.masking), ..stored }
}

/// The profile by which a snapshot is masked.
pub fn rules_of<S: ObjectStore>(view: &SnapshotView<'_, S>) -> Result<Option<Profile>, ViewError>
where
    S::Error: std::error::Error + Send + Sync + 'static,
{
    Ok(current_profile_of(view)?.map(current_rules))
}

fn failed(class: &str, error: &MaskError) -> SourceError {
    SourceError::engine(error.code(), class, error.to_string())
}

fn large_values<'a>(encoded: &Encoded<'a>) -> impl Iterator<Item = &'a [u8]> {
    let bytes = encoded.large_bytes;
    encoded.large.iter().filter_map(move |value| bytes.get(value.span.clone()))
}

/// Masks the records of one class, on one thread.
pub(crate) struct RecordMasker<'a> {
    name: &'a str,
    class: &'a ClassMasker,
    key: PseudonymKey,
    encoder: RecordEncoder,
}

impl<'a> RecordMasker<'a> {
    /// `None` if there is no masker, or it can't change the class.
    pub(crate) fn new(masker: Option<&'a Masker>, ids: &IdFunctions, schema: &'a ClassSchema) -> Option<Self> {
        let class = masker?.class(&schema.name)?;
        Some(Self {
            name: &schema.name,
            class,
            key: PseudonymKey::of(ids),
            encoder: RecordEncoder::new(ids.clone(), schema),
        })
    }

    fn mask<B: AsRef<[u8]>>(&mut self, record: &[u8], large: &[B]) -> Result<Option<Encoded<'_>>, SourceError> {
        self.class.mask(&self.key, record, large, &mut self.encoder).map_err(|error| failed(self.name, &error))
    }

    /// Passes the masked record to `visit`, and returns its digest if it differs.
    pub(crate) fn feed<E: From<SourceError>>(
        &mut self,
        record: &FeedRecord<'_>,
        visit: impl FnOnce(&FeedRecord<'_>) -> Result<(), E>,
    ) -> Result<Option<RecordDigest>, E> {
        let Some(masked) = self.mask(record.record, record.large)? else { return visit(record).map(|()| None) };
        let large: Vec<Vec<u8>> = large_values(&masked).map(<[u8]>::to_vec).collect();
        visit(&FeedRecord { record: masked.record, large: &large }).map(|()| Some(masked.digest))
    }
}
