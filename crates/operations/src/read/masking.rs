//! Plans the masking of a restore or an export.

use strongroom_backup::snapshot::masking::{MaskCheck, MaskError, Masker, Options, rules_of};
use strongroom_backup::snapshot::profile::ProfileChoice;
use strongroom_connector::Connector;
use strongroom_connector::source::Finding;
use strongroom_core::error::Code;
use strongroom_core::profile::Profile;
use strongroom_model::failure::{Attempt as _, Failure};
use strongroom_model::text;
use strongroom_repository::decryptor::OpenSnapshot;

use crate::read::profiles;
use crate::read::reader::SelectedSnapshot;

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
            .advise("Omit the masking option, or export the records with `strongroom export --format jsonl --mask`.")
    })
}

/// The pass over a snapshot that precedes its masking.
pub(crate) fn collect_values(check: &mut MaskCheck, selected: &SelectedSnapshot) -> Result<(), Failure> {
    let SelectedSnapshot { reader, snapshot, .. } = selected;
    let open = || reader.decryptor().stored_snapshot(reader.manifests(), &snapshot.manifest);
    let stored = (snapshot.erased_records() > 0).then(open).transpose()?;
    let stored = stored.as_ref().map(OpenSnapshot::view).transpose()?;
    check.collect_values(&snapshot.view()?, stored.as_ref()).attempt(|| "can't read the values that are to be masked")
}

impl Masking<'_> {
    /// The chosen profile. One for another product is refused, because it would leave the snapshot unmasked.
    fn profile(&self, snapshot: &OpenSnapshot) -> Result<Profile, Failure> {
        let (view, name) = (snapshot.view()?, &snapshot.body.source_name);
        let classes = || snapshot.body.classes.iter().map(|class| class.name.as_str());
        let profile = match self.profile.map(profiles::choice).transpose()? {
            Some(ProfileChoice::Given(profile))
                if profile.recognise.is_some() && profile.recognise(classes()).is_none() =>
            {
                let (profile, cause) = (&profile.name, profile.misfit(classes()));
                let message = format!("the snapshot of {name} does not match the profile {profile}, because {cause}");
                return Err(Failure::new(Code::MaskingFailed, message));
            }
            Some(ProfileChoice::Given(profile)) => Some(*profile),
            None | Some(ProfileChoice::Automatic) => rules_of(&view).attempt(|| "can't read the snapshot's profile")?,
            Some(_) => None,
        };
        profile.ok_or_else(|| {
            Failure::new(
                Code::MaskingFailed,
                format!("the snapshot of {name} has no profile that says what is personal"),
            )
        })
    }

    /// The masker for a snapshot, and what it does.
    pub(crate) fn plan(&self, snapshot: &OpenSnapshot) -> Result<(MaskCheck, Vec<Finding>), Failure> {
        let (view, name, profile) = (snapshot.view()?, &snapshot.body.source_name, self.profile(snapshot)?);
        let schemas: Vec<_> = view.classes().map(|class| class.schema()).collect();
        let masker = Masker::new(&profile, &schemas, Options { patterns: self.patterns, is_clone: self.is_clone })
            .map_err(|error| {
                let next = if matches!(error, MaskError::Pattern { .. }) {
                    "Correct the pattern."
                } else {
                    "Remove the column from the profile's `personal` and `secret`."
                };
                Failure::because(error.code(), format!("can't mask {name}"), error).advise(next)
            })?;
        let check = MaskCheck::new(masker, &profile);
        let summary = check.masker().summary();
        let columns = |count| text::plural(count, "column", "columns");
        let done = format!(
            "pseudonyms in {}, secrets blanked in {}, and their copies, credentials, e-mail addresses and patterns \
             replaced in other text",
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
        findings.extend(check.absent_names());
        let disabled = summary.disabled.iter().map(String::as_str).collect::<Vec<_>>().join(", ");
        findings.extend(self.is_clone.then(|| match &*disabled {
            "" => Finding::warning(
                "clone",
                format!("the profile {} names nothing to switch off in this snapshot", profile.name),
            ),
            _ => Finding::note("clone", format!("switches off: {disabled}")),
        }));
        Ok((check, findings))
    }
}
