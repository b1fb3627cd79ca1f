//! Plans the masking of a restore or an export.

use strongroom_backup::masking::{MaskError, Masker, Options, current_rules};
use strongroom_backup::profile::{ProfileChoice, profile_of};
use strongroom_connector::Connector;
use strongroom_connector::source::Finding;
use strongroom_core::error::Code;

use crate::failure::{Attempt as _, Failure};
use crate::room::decryptor::OpenSnapshot;
use crate::{profiles, text};

/// How to mask.
#[derive(Clone, Copy, Debug, Default)]
pub struct Masking<'a> {
    /// The name or file of a profile, instead of the snapshot's.
    pub profile: Option<&'a str>,
    /// Regular expressions in addition to the profile's.
    pub patterns: &'a [String],
    /// Whether to switch off the webhooks, schedulers and mail that the profile names.
    pub is_clone: bool,
}

/// Refuses a system other than a SQL database: its records would not be accepted with pseudonyms for keys.
pub(crate) fn require_maskable(connector: &dyn Connector) -> Result<(), Failure> {
    connector.sql_writer().map(drop).ok_or_else(|| {
        Failure::new(Code::MaskingFailed, format!("only SQL databases can be masked, not {}", connector.engine()))
            .advise("Leave --mask out, or write the records with `strongroom export --format jsonl --mask`.")
    })
}

impl Masking<'_> {
    /// The masker for a snapshot, and what it does.
    pub(crate) fn plan(&self, snapshot: &OpenSnapshot) -> Result<(Masker, Vec<Finding>), Failure> {
        let (view, name) = (snapshot.view()?, &snapshot.body.source_name);
        let profile = match self.profile.map(profiles::choice).transpose()? {
            Some(ProfileChoice::Given(profile)) => Some(*profile),
            None | Some(ProfileChoice::Automatic) => {
                profile_of(&view).attempt(|| "can't read the snapshot's profile")?.map(current_rules)
            }
            Some(_) => None,
        };
        let no_profile = || {
            Failure::new(
                Code::MaskingFailed,
                format!("the snapshot of {name} has no profile that says what is personal"),
            )
        };
        let (profile, schemas) =
            (profile.ok_or_else(no_profile)?, view.classes().map(|class| class.schema()).collect::<Vec<_>>());
        let masker = Masker::new(&profile, &schemas, Options { patterns: self.patterns, is_clone: self.is_clone })
            .map_err(|error| {
                let next = if matches!(error, MaskError::Pattern { .. }) {
                    "Correct the pattern."
                } else {
                    "Remove the column from the profile's `personal` and `secret`."
                };
                Failure::because(error.code(), format!("can't mask {name}"), error).advise(next)
            })?;
        let summary = masker.summary();
        let columns = |count| text::plural(count, "column", "columns");
        let done = format!(
            "pseudonyms in {}, secrets blanked in {}, and e-mail addresses and patterns replaced in other text",
            columns(summary.personal),
            columns(summary.secret)
        );
        let mut findings = vec![Finding::note("masking", done)];
        if summary.personal + summary.secret == 0 {
            findings.push(Finding::warning(
                "masking",
                format!("the profile {} marks no column of this snapshot as personal or secret", profile.name),
            ));
        }
        let disabled = summary.disabled.iter().map(String::as_str).collect::<Vec<_>>().join(", ");
        findings.extend(self.is_clone.then(|| match &*disabled {
            "" => Finding::warning(
                "clone",
                format!("the profile {} names nothing to switch off in this snapshot", profile.name),
            ),
            _ => Finding::note("clone", format!("switches off: {disabled}")),
        }));
        Ok((masker, findings))
    }
}
