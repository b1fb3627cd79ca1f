//! The findings about a source's open suspect snapshots, for `status`, notifications and `backup`.

use std::sync::Arc;

use strongroom_core::error::Code;
use strongroom_model::failure::Failure;
use strongroom_model::text::{self, plural};
use strongroom_retention::suspects::{AnomalyTotals, LastGood, SuspectSummary};

use super::details::{SuspectChange, changes};
use crate::Client;
use crate::installation::coordinator::{Coordinator, rows};
use crate::installation::finding::Finding;
use crate::installation::observer::LogObserver;
use crate::installation::secret::{Passphrase, Secret};

/// The kind of finding for a suspect snapshot that is neither accepted nor repaired.
pub const SUSPECT_SNAPSHOT: &str = "suspect_snapshot";
/// The kind of finding for references that have broken since a recent restore.
pub const REFERENCES_BROKEN: &str = "references_broken";

/// Unusual changes in words, without names.
pub fn describe_totals(totals: AnomalyTotals) -> String {
    let counts = [
        (totals.removed, "record deleted", "records deleted"),
        (totals.changed, "value overwritten", "values overwritten"),
        (totals.added, "record added", "records added"),
        (totals.damaged_again, "restored record damaged again", "restored records damaged again"),
    ];
    let counts = counts.into_iter().filter(|(count, ..)| *count > 0).map(|(count, one, many)| plural(count, one, many));
    let parts: Vec<String> = counts.chain(totals.stale.then(|| "data has stopped changing".to_owned())).collect();
    if parts.is_empty() { "an unusual change".to_owned() } else { parts.join(", ") }
}

/// The end of the last message about a source, after `described` findings.
fn conclusion(summary: &SuspectSummary, described: usize) -> String {
    let earlier = match summary.state.open().count().saturating_sub(described as u64) {
        0 => String::new(),
        count => format!(". {} suspect too", plural(count, "earlier snapshot is", "earlier snapshots are")),
    };
    match summary.last_good {
        LastGood::Snapshot(good) => format!("{earlier}. The last good snapshot is {}", text::short(good)),
        LastGood::Newest | LastGood::Missing => earlier,
    }
}

/// The findings that need no key: at most one of each kind, because kind and source identify an alert.
pub(crate) fn in_totals(name: &str, summary: &SuspectSummary) -> Vec<Finding> {
    let (about, mut findings) = (format!("source {name}"), Vec::new());
    if let Some(newest) = summary.listed.first() {
        let (id, totals) = (text::short(newest.snapshot), describe_totals(newest.totals));
        let what = format!("snapshot {id} is suspect: {totals}{}", conclusion(summary, 1));
        let next = format!(
            "See the classes and how to revert them with `strongroom show {id}`, which needs the key. If the change was \
             intended: strongroom accept {id}"
        );
        findings.push(Finding::attention(SUSPECT_SNAPSHOT, about.clone(), what, next));
    }
    if summary.state.broken_references() > 0 {
        let count = plural(summary.state.broken_references(), "reference has", "references have");
        let next = format!("Repair them and take a backup. To list them: strongroom verify --live {name}");
        findings.push(Finding::attention(
            REFERENCES_BROKEN,
            about,
            format!("{count} broken since a recent restore"),
            next,
        ));
    }
    findings
}

impl SuspectChange {
    /// What to do about the open finding of a source. A command to revert it comes last, so that it can be pasted.
    pub fn advice(&self, source: &str) -> String {
        let mut steps = vec![format!("If this was intended, run `strongroom accept {}`.", text::short(self.snapshot))];
        steps.extend(self.is_stale.then(|| "Check the jobs that update the source.".to_owned()));
        steps.extend(
            self.is_damaged_again.then(|| "Stop the job that damages the records, then repeat the restore.".to_owned()),
        );
        steps.extend(self.needs_restore.then(|| {
            let point = self.before_gap.map_or_else(|| "@last-good".to_owned(), |time| format!(" --at {time}"));
            format!("To get back what can't be reverted, run `strongroom restore {source}{point} --to URL`.")
        }));
        steps.extend(self.has_journal.then(|| {
            format!(
                "`strongroom log {source}` lists the transactions, for `restore --before` or `revert --transaction`."
            )
        }));
        if !self.revert_commands.is_empty() {
            let how =
                if self.needs_upload { ", export the records and load them with the bulk upload wizard" } else { "" };
            steps.push(format!("To revert it{how}: {}", self.revert_commands.join("; ")));
        } else if self.needs_upload && !self.is_stale {
            steps.push("Otherwise, correct it in the application: Strongroom can't write to it.".to_owned());
        }
        steps.join(" ")
    }
}

/// Supplies a passphrase only if nobody has to be asked for it.
struct WithoutPrompt(Arc<dyn Passphrase>);

impl Passphrase for WithoutPrompt {
    fn given(&self) -> Result<Option<Secret>, Failure> {
        self.0.given()
    }

    fn required(&self) -> Result<Secret, Failure> {
        self.given()?.ok_or_else(|| Failure::new(Code::WrongKey, "no passphrase was given"))
    }

    fn chosen(&self) -> Result<Option<Secret>, Failure> {
        self.given()
    }
}

/// A client that uses a key only if one is at hand.
pub(crate) fn without_prompts(client: &Client) -> Client {
    let mut quiet = client.clone().without_totp();
    (quiet.passphrase, quiet.observer) =
        (Arc::new(WithoutPrompt(Arc::clone(&client.passphrase))), Arc::new(LogObserver));
    quiet
}

/// One finding with names for each listed snapshot, if a key is at hand. The coordinator must not be open.
pub(crate) fn detailed(client: &Client, name: &str, summary: &SuspectSummary) -> Option<Vec<Finding>> {
    let quiet = without_prompts(client);
    let snapshots: Vec<_> = summary.listed.iter().map(|it| it.snapshot).collect();
    let read = changes(&quiet, &snapshots).inspect_err(|failure| {
        if client.location.key.is_some() {
            client.warn(format!("only totals are shown for {name}: {}", failure.chain().join(": ")));
        }
    });
    let finding = |change: &SuspectChange| {
        let what = format!("snapshot {} is suspect: {}", text::short(change.snapshot), change.summary());
        Finding::attention(SUSPECT_SNAPSHOT, format!("source {name}"), what, change.advice(name))
    };
    let mut findings: Vec<Finding> = read.ok()?.iter().map(finding).collect();
    findings.last_mut()?.message.push_str(&conclusion(summary, snapshots.len()));
    Some(findings)
}

/// The findings about a source's open suspect snapshots, the newest first. It never prompts for a passphrase.
pub fn of_source(client: &Client, name: &str) -> Result<Vec<Finding>, Failure> {
    let row = Coordinator::look(&client.clone().without_totp())?.sources()?.remove(name);
    let summary = row.as_ref().map(rows::suspects).transpose()?.unwrap_or_default();
    Ok(detailed(client, name, &summary).unwrap_or_else(|| in_totals(name, &summary)))
}
