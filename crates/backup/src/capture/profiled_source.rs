//! A source with a profile, either chosen by the operator or detected from the classes of the consistent view.

use std::sync::Arc;

use strongroom_connector::profile::AppliedProfile;
use strongroom_connector::source::{
    CaptureOptions, ConsistentView, Finding, Inspection, Source, SourceClass, SourceError, SourceMetadata,
};
use strongroom_connector::time_zone::{POSITION_KEY, SourceZone};
use strongroom_core::error::Code;
use strongroom_core::profile::{Profile, Scope, unqualified};

use super::filtered_view::{FilteredView, apply_to_findings, leave_out};
use crate::snapshot::masking::MaskedView;
use crate::snapshot::profile::known::ProfileChoice;
use crate::snapshot::profile::known::known_profiles;
use crate::snapshot::profile::omitted::OmittedColumns;

/// A source with a profile.
pub struct ProfiledSource {
    inner: Box<dyn Source>,
    choice: ProfileChoice,
    is_masked: bool,
    /// The zone of its zoneless times, or why that is unknown.
    zone: Result<Option<SourceZone>, String>,
}

impl ProfiledSource {
    /// A source under a choice of profile.
    pub fn new(inner: Box<dyn Source>, choice: ProfileChoice) -> Self {
        match choice {
            ProfileChoice::Masked(choice) => Self { is_masked: true, ..Self::new(inner, *choice) },
            choice => Self { inner, choice, is_masked: false, zone: Ok(None) },
        }
    }

    /// Applies the saved name of the source's time zone. One that can't be used causes a warning, and stops no backup.
    #[must_use]
    pub fn in_zone(self, saved: Result<Option<String>, impl std::fmt::Display>) -> Self {
        let find = |name: String| SourceZone::find(&name).ok_or_else(|| format!("this host's tzdata lacks {name}"));
        Self { zone: saved.map_err(|error| error.to_string()).and_then(|name| name.map(find).transpose()), ..self }
    }

    /// Records the time zone, and warns if it has no effect.
    fn record_zone(&self, facts: &mut SourceMetadata, profile: Option<&AppliedProfile>) {
        let problem = match &self.zone {
            Ok(None) => None,
            Ok(Some(zone)) => {
                facts.position.insert(POSITION_KEY.to_owned(), zone.name().to_owned());
                let unused = "has no effect, because no profile names a change log or a modification time. Add one with \
                              --profile, or remove the zone with --time-zone UTC";
                (!profile.is_some_and(AppliedProfile::reads_times)).then(|| unused.to_owned())
            }
            Err(reason) => {
                Some(format!("was not applied ({reason}): set it again with `strongroom source set --time-zone`"))
            }
        };
        facts.findings.extend(problem.map(|message| Finding::warning("the source's time zone", message)));
    }

    /// The profile for these classes of a database, applied to them. A given profile that says how its product is
    /// recognised is refused for a source of another kind: it would leave out what it knows nothing of.
    fn apply(&self, database: &str, classes: &[SourceClass]) -> Result<Option<Arc<AppliedProfile>>, SourceError> {
        let names = || classes.iter().map(|class| class.schema.name.as_str());
        let found = match &self.choice {
            ProfileChoice::None | ProfileChoice::Masked(_) => None,
            ProfileChoice::Given(profile) if profile.recognise.is_none() => {
                Some((profile.as_ref().clone(), Scope::everywhere()))
            }
            ProfileChoice::Given(profile) => {
                let misfit = || {
                    let message = format!(
                        "does not match the profile {}, because {}; use --profile auto to detect a profile, or \
                         --profile none for no profile",
                        profile.name,
                        profile.misfit(names())
                    );
                    SourceError::engine(Code::Usage, database, message)
                };
                Some((profile.as_ref().clone(), profile.recognise(names()).ok_or_else(misfit)?))
            }
            ProfileChoice::Automatic => recognise(names)?,
        };
        let zone = self.zone.as_ref().ok().and_then(Option::as_ref);
        Ok(found.map(|(profile, scope)| Arc::new(AppliedProfile::new(profile, &scope, classes).in_zone(zone))))
    }
}

/// The first profile that comes with the program and recognises these classes.
pub(super) fn recognise<'a, I: Iterator<Item = &'a str>>(
    names: impl Fn() -> I,
) -> Result<Option<(Profile, Scope)>, SourceError> {
    for known in known_profiles().iter().filter(|known| names().any(|class| unqualified(class) == known.marker)) {
        let broken = |error: crate::snapshot::profile::ProfileError| {
            SourceError::engine(Code::Internal, known.name, error.to_string())
        };
        let profile = known.parse().map_err(broken)?;
        if let Some(scope) = profile.recognise(names()) {
            return Ok(Some((profile, scope)));
        }
    }
    Ok(None)
}

impl Source for ProfiledSource {
    fn open(&self, options: &CaptureOptions) -> Result<Box<dyn ConsistentView>, SourceError> {
        let cut = self.inner.open(options)?;
        let applied = self.apply(&cut.facts().database, cut.classes())?;
        let cut: Box<dyn ConsistentView> = if applied.is_none() && matches!(self.zone, Ok(None)) {
            cut
        } else {
            let mut view = FilteredView::new(cut, |class| applied.as_ref()?.left_out(class));
            self.record_zone(view.facts_mut(), applied.as_deref());
            Box::new(applied.into_iter().try_fold(view, FilteredView::under)?)
        };
        Ok(if self.is_masked { Box::new(MaskedView::new(cut)?) } else { cut })
    }

    fn inspect(&self) -> Result<Inspection, SourceError> {
        let mut seen = self.inner.inspect()?;
        if let Some(applied) = self.apply(&seen.facts.database, &seen.classes)? {
            leave_out(&mut seen.classes, |class| applied.left_out(class));
            apply_to_findings(&applied, &seen.classes, &mut seen.facts);
            if seen.refusals.is_empty() && applied.profile().records.iter().any(|rule| !rule.omit.is_empty()) {
                let view =
                    self.inner.open(&CaptureOptions { readers: 1, records_only: true, ..CaptureOptions::default() })?;
                seen.facts.findings.extend(OmittedColumns::select(view.as_ref(), &applied)?.1);
                view.close()?;
            }
            seen.profile = Some(applied);
        }
        self.record_zone(&mut seen.facts, seen.profile.as_deref());
        if self.is_masked {
            seen.refusals.extend(MaskedView::masker(&seen.facts.database, seen.profile.as_ref(), &seen.classes).err());
        }
        Ok(seen)
    }
}
