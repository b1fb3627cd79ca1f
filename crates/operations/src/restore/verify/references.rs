//! Checks the references of snapshots and live sources.
//!
//! Most applications do not enforce them, so a violation is a warning. It is an error only if a baseline shows that it is new.

use std::collections::BTreeMap;
use std::path::Path;
use std::sync::Arc;

use serde::{Deserialize, Serialize};
use strongroom_backup::snapshot::integrity::{
    Baseline, Broken, CheckJob, Example, IntegrityError, ProductRules, Read, Report, check_cut, check_snapshot,
    read_snapshot,
};
use strongroom_backup::snapshot::profile::{current_profile_of, profile_of};
use strongroom_backup::snapshot::progress::Progress;
use strongroom_backup::snapshot::spill::SpillArea;
use strongroom_backup::snapshot::view::SnapshotView;
use strongroom_connector::source::ConsistentView;
use strongroom_core::digest::IdFunctions;
use strongroom_core::entropy::random_array;
use strongroom_core::error::Code;
use strongroom_core::graph::TupleKey;
use strongroom_core::graph::rules::ReferenceRules;
use strongroom_core::id::SnapshotId;
use strongroom_core::manifest::VerifiedManifest;
use strongroom_model::failure::{Attempt as _, Failure};
use strongroom_model::text;
use strongroom_platform::text_file;
use strongroom_repository::decryptor::{Decryptor, OpenSnapshot};
use strongroom_repository::manifests::Manifests;
use strongroom_repository::store::DepotStore;

use super::{Finding, Severity, VerifyRequest};
use crate::Client;
use crate::installation::host::ScratchSpace;
use crate::installation::observer::Operation;
use crate::read::reader::SelectedSnapshot;

/// The result of checking one snapshot or source.
#[derive(Serialize, schemars::JsonSchema)]
pub struct Checked {
    /// The snapshot, or the live source.
    pub of: String,
    /// The snapshot that it was compared with.
    pub against: Option<String>,
    /// The number of records that take part in the reference check.
    pub records: u64,
    /// References that were followed.
    pub references: u64,
    /// References that lead to no record.
    pub broken_references: u64,
    /// Violations, by rule and class.
    pub broken: Vec<Broken>,
    /// The owners of their classes.
    #[serde(skip_serializing_if = "BTreeMap::is_empty")]
    owners: BTreeMap<String, String>,
    /// References that could not be checked, as `class, reference`.
    pub unjudged: Vec<String>,
    /// Rules that apply to nothing.
    pub idle_rules: Vec<String>,
    /// The severity of unused rules; `None` if they are not reported.
    #[serde(skip)]
    idle: Option<Severity>,
    /// How long the check took.
    pub duration_ms: u64,
}

/// A file of rules. It may be a whole profile, of which only the references matter here.
#[derive(Default, Deserialize)]
struct RulesFile {
    #[serde(default)]
    references: ReferenceRules,
}

/// What all checks of one run share.
pub(super) struct References<'a> {
    client: &'a Client,
    /// The user's rules, which replace the profile's.
    rules: Option<ReferenceRules>,
    key: TupleKey,
    examples_max: usize,
    report_unused: bool,
    spool: Arc<SpillArea>,
    progress: &'a Arc<Progress>,
    _place: ScratchSpace,
}

impl<'a> References<'a> {
    /// Reads the rules and prepares the checks.
    pub(super) fn new(
        options: &VerifyRequest<'_>,
        client: &'a Client,

        progress: &'a Arc<Progress>,
    ) -> Result<Self, Failure> {
        let rules = options.rules.map(read_rules).transpose()?;
        let (examples_max, report_unused) = (options.examples, options.report_unused_rules);
        Ok(Self { rules, examples_max, report_unused, ..Self::by_profile(client, progress)? })
    }

    /// Checks by the rules of each snapshot's profile, and gives no examples.
    fn by_profile(client: &'a Client, progress: &'a Arc<Progress>) -> Result<Self, Failure> {
        let place = client.installation().agents.scratch(client)?;
        let spool = SpillArea::new(Arc::clone(&place.disk), place.folder, client.entropy.as_ref());
        let spool = spool.map_err(|error| Failure::because(Code::VolumeFailed, "can't use the room's spool", error))?;
        let key = random_array(client.entropy.as_ref()).attempt(|| "can't generate a key for the check")?;
        let (key, spool) = (TupleKey(key), Arc::new(spool));
        Ok(Self { client, rules: None, key, examples_max: 0, report_unused: false, spool, progress, _place: place })
    }

    /// Checks a snapshot, and reads all of it on the way.
    pub(super) fn of_snapshot(
        &self,
        decryptor: &Decryptor,
        manifests: &Manifests,
        manifest: &VerifiedManifest,
        against: Option<String>,
        baseline: Option<&Baseline>,
    ) -> Result<(Checked, Read), Failure> {
        let mut read = Read::default();
        let of = manifest.head().snapshot.to_string();
        let checked = self.timed(of, against, || {
            self.in_snapshot(decryptor, manifests, manifest, baseline, |view, job| {
                let (mut report, all) = read_snapshot(view, job)?;
                crate::read::entities::name_examples(view, &mut report.broken)?;
                read = all;
                Ok(report.with_owners(current_profile_of(view)?.as_ref()))
            })
        })?;
        Ok((checked, read))
    }

    /// Checks a snapshot that others are compared with.
    pub(super) fn baseline(
        &self,
        decryptor: &Decryptor,
        manifests: &Manifests,
        manifest: &VerifiedManifest,
    ) -> Result<Baseline, Failure> {
        Ok(self.in_snapshot(decryptor, manifests, manifest, None, check_snapshot)?.baseline)
    }

    fn in_snapshot(
        &self,
        decryptor: &Decryptor,
        manifests: &Manifests,
        manifest: &VerifiedManifest,
        baseline: Option<&Baseline>,
        check: impl FnOnce(&SnapshotView<'_, DepotStore>, &CheckJob<'_>) -> Result<Report, IntegrityError>,
    ) -> Result<Report, Failure> {
        let mut snapshot = decryptor.stored_snapshot(manifests, manifest)?;
        snapshot.heed(Arc::clone(self.progress));
        self.in_open(&snapshot, baseline, check)
    }

    fn in_open(
        &self,
        snapshot: &OpenSnapshot,
        baseline: Option<&Baseline>,
        check: impl FnOnce(&SnapshotView<'_, DepotStore>, &CheckJob<'_>) -> Result<Report, IntegrityError>,
    ) -> Result<Report, Failure> {
        let view = snapshot.view()?;
        let what = || format!("can't check the references of snapshot {}", snapshot.manifest.head().snapshot);
        let profile = profile_of(&view).attempt(what)?;
        let classes = view.classes().map(|class| class.name().to_owned());
        let known = ProductRules::new(self.rules.as_ref(), profile.as_ref(), classes);
        check(&view, &self.job(&known, baseline)).attempt(what)
    }

    /// Checks a live source.
    pub(super) fn of_cut(
        &self,
        cut: &dyn ConsistentView,
        ids: &IdFunctions,
        lanes: usize,
        baseline: Option<&Baseline>,
        name: &str,
    ) -> Result<Report, Failure> {
        let classes = cut.classes().iter().map(|class| class.schema.name.clone());
        let known = ProductRules::new(self.rules.as_ref(), cut.profile().map(|applied| applied.profile()), classes);
        check_cut(cut, ids, lanes, &self.job(&known, baseline))
            .attempt(|| format!("can't check the references of {name}"))
    }

    /// What a check found, and how long it took.
    pub(super) fn timed(
        &self,
        of: String,
        against: Option<String>,
        check: impl FnOnce() -> Result<Report, Failure>,
    ) -> Result<Checked, Failure> {
        let began = self.client.clock.monotonic();
        let report = check()?;
        let named = |(class, reference): &(String, String)| format!("{class}, {reference}");
        Ok(Checked {
            of,
            against,
            records: report.records,
            references: report.references,
            broken_references: report.broken_references(),
            unjudged: report.unjudged.iter().map(named).collect(),
            broken: report.broken,
            owners: report.owners,
            idle_rules: report.idle_rules,
            idle: self.idle(),
            duration_ms: text::ms(self.client.clock.monotonic().since(began)),
        })
    }

    /// The severity of an unused rule. A profile's rules cover many product versions, whereas the user's are meant for
    /// this one.
    fn idle(&self) -> Option<Severity> {
        match (&self.rules, self.report_unused) {
            (Some(_), _) => Some(Severity::Warning),
            (None, false) => None,
            (None, true) => Some(Severity::Info),
        }
    }

    fn job<'j>(&'j self, known: &'j ProductRules, baseline: Option<&'j Baseline>) -> CheckJob<'j> {
        CheckJob {
            connectors: &self.client.connectors,
            rules: &known.rules,
            naming: &known.naming,
            baseline,
            key: self.key,
            examples_max: self.examples_max,
            spool: &self.spool,
            progress: self.progress,
        }
    }
}

/// The number of references in a snapshot that lead to no record, by its foreign keys and its profile's rules.
pub fn broken_references(client: &Client, selected: &mut SelectedSnapshot) -> Result<u64, Failure> {
    let progress = Arc::new(Progress::default());
    let _tracker = client.track(Operation::Query, format!("checking the references of {}", selected.source), &progress);
    selected.snapshot.heed(Arc::clone(&progress));
    let report = References::by_profile(client, &progress)?.in_open(&selected.snapshot, None, check_snapshot)?;
    Ok(report.broken_references())
}

fn read_rules(path: &Path) -> Result<ReferenceRules, Failure> {
    let what = || format!("can't read the rules in {}", path.display());
    let text = text_file::read(path, text_file::SETTINGS_BYTES_MAX)
        .map_err(|error| Failure::because(Code::Usage, what(), error))?;
    let file: RulesFile = toml::from_str(&text).map_err(|error| Failure::because(Code::Usage, what(), error))?;
    Ok(file.references)
}

impl Checked {
    /// The violations as findings.
    pub(super) fn findings(&self) -> Vec<Finding> {
        let mut findings: Vec<Finding> = self.broken.iter().map(|it| finding(it, self.owners.get(&it.class))).collect();
        let note = |severity, kind: &str, subject: &String, message: &str| Finding {
            severity,
            kind: kind.into(),
            subject: subject.clone(),
            message: message.into(),
        };
        let unjudged = "its target was not captured";
        let unjudged = |name| note(Severity::Info, "references_not_judged", name, unjudged);
        findings.extend(self.unjudged.iter().map(unjudged));
        if let Some(severity) = self.idle {
            let idle = |rule| note(severity, "idle_rule", rule, "the rule matches no existing class or column");
            findings.extend(self.idle_rules.iter().map(idle));
        }
        findings
    }
}

/// The finding for a reference check that did not finish, which must not look like a success. It is omitted only if the
/// walk has already reported the cause.
pub(super) fn not_checked(of: SnapshotId, failure: Failure, found: &[Finding]) -> Result<Option<Finding>, Failure> {
    match failure.code() {
        // The user must correct an invalid rule.
        Code::Usage => Err(failure),
        Code::Damaged if found.iter().any(|finding| finding.severity == Severity::Error) => {
            tracing::info!(chain = ?failure.chain(), "references could not be checked");
            Ok(None)
        }
        _ => Ok(Some(Finding {
            severity: Severity::Error,
            kind: "references_not_checked".into(),
            subject: format!("snapshot {of}"),
            message: failure.chain().join(": "),
        })),
    }
}

fn finding(broken: &Broken, owner: Option<&String>) -> Finding {
    let is_new = broken.new.is_some_and(|new| new > 0);
    let severity = if is_new && broken.rule.is_error() { Severity::Error } else { Severity::Warning };
    let mut message = format!("{} {}", text::count(broken.count), broken.rule.says());
    if let Some(target) = &broken.target {
        message = format!("{message} ({target})");
    }
    if let Some(new) = broken.new {
        message = format!("{message}, {} of them new", text::count(new));
    }
    if let Some(owner) = owner {
        message = format!("{message} (owner: {owner})");
    }
    let shown: Vec<String> = broken.examples.iter().filter_map(example).collect();
    if !shown.is_empty() {
        message = format!("{message}: {}", shown.join(", "));
    }
    let subject = format!("{} {}, {}", broken.rule.code(), broken.class, broken.reference);
    Finding { severity, kind: broken.rule.kind().into(), subject, message }
}

/// Formats an example: the record's display name, its key, and the reference's target.
fn example(example: &Example) -> Option<String> {
    let record = match (&example.name, &example.key) {
        (Some(name), Some(key)) => Some(format!("{name} [{key}]")),
        (name, key) => name.clone().or_else(|| key.clone()),
    };
    match (record, &example.leads_to) {
        (Some(record), Some(to)) => Some(format!("{record} → {to}")),
        (record, to) => record.or_else(|| to.clone()),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn outcome(code: Code, walk_found: Option<Severity>) -> Result<Option<Finding>, Code> {
        let found = walk_found.map(|severity| Finding {
            severity,
            kind: "unreadable_class".into(),
            subject: "snapshot".into(),
            message: String::new(),
        });
        not_checked(SnapshotId([7; 16]), Failure::new(code, "it failed"), &Vec::from_iter(found))
            .map_err(|failure| failure.code())
    }

    #[test]
    fn a_check_that_came_to_no_end_is_never_told_as_well() {
        for code in [Code::VolumeFailed, Code::NoSpace, Code::Damaged, Code::Internal] {
            let finding = outcome(code, None).unwrap().unwrap();
            assert_eq!((finding.severity, finding.message.as_str()), (Severity::Error, "it failed"), "{code:?}");
        }
        assert!(outcome(Code::VolumeFailed, Some(Severity::Error)).unwrap().is_some());
        assert!(outcome(Code::Damaged, Some(Severity::Warning)).unwrap().is_some());
        assert!(outcome(Code::Damaged, Some(Severity::Error)).unwrap().is_none(), "the walk has told it");
        assert_eq!(outcome(Code::Usage, None).unwrap_err(), Code::Usage);
    }
}
