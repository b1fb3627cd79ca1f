//! A source with a profile, either chosen by the operator or detected from the classes of the consistent view.

use std::sync::Arc;

use strongroom_connector::profile::AppliedProfile;
use strongroom_connector::source::{CaptureOptions, ConsistentView, Inspection, Source, SourceClass, SourceError};
use strongroom_core::error::Code;
use strongroom_core::profile::{Profile, Scope, unqualified};

use super::filtered_view::{FilteredView, leave_out};
use super::known::known_profiles;
use crate::masking::MaskedView;

/// Which profile a source gets.
#[derive(Clone, Debug, Default)]
pub enum ProfileChoice {
    /// The one that comes with the program and recognises the source; none if none does.
    #[default]
    Automatic,
    /// None: the catalog of the source is all that is known.
    None,
    /// This one.
    Given(Box<Profile>),
    /// That choice, whose profile also masks the rows.
    Masked(Box<Self>),
}

/// A source with a profile.
pub struct ProfiledSource {
    inner: Box<dyn Source>,
    choice: ProfileChoice,
    is_masked: bool,
}

impl ProfiledSource {
    /// A source under a choice of profile.
    pub fn new(inner: Box<dyn Source>, choice: ProfileChoice) -> Self {
        match choice {
            ProfileChoice::Masked(choice) => Self { is_masked: true, ..Self::new(inner, *choice) },
            choice => Self { inner, choice, is_masked: false },
        }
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
        Ok(found.map(|(profile, scope)| Arc::new(AppliedProfile::new(profile, &scope, classes))))
    }
}

/// The first profile that comes with the program and recognises these classes.
fn recognise<'a, I: Iterator<Item = &'a str>>(names: impl Fn() -> I) -> Result<Option<(Profile, Scope)>, SourceError> {
    for known in known_profiles().iter().filter(|known| names().any(|class| unqualified(class) == known.marker)) {
        let broken = |error: super::ProfileError| SourceError::engine(Code::Internal, known.name, error.to_string());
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
        let cut: Box<dyn ConsistentView> = match self.apply(&cut.facts().database, cut.classes())? {
            Some(applied) => Box::new(FilteredView::new(cut, |class| applied.left_out(class)).under(applied)),
            None => cut,
        };
        Ok(if self.is_masked { Box::new(MaskedView::new(cut)?) } else { cut })
    }

    fn inspect(&self) -> Result<Inspection, SourceError> {
        let mut seen = self.inner.inspect()?;
        if let Some(applied) = self.apply(&seen.facts.database, &seen.classes)? {
            leave_out(&mut seen.classes, |class| applied.left_out(class));
            seen.facts.findings.extend(applied.findings().iter().cloned());
            seen.profile = Some(applied);
        }
        if self.is_masked {
            seen.refusals.extend(MaskedView::masker(&seen.facts.database, seen.profile.as_ref(), &seen.classes).err());
        }
        Ok(seen)
    }
}
