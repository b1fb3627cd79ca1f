//! Restores a whole snapshot into a sandbox, and turns the verification into checks.

use strongroom_backup::snapshot::restore::{ClassVerification, RestoreOutcome};
use strongroom_connector::target::{OnDifference, RestoreOptions};
use strongroom_core::error::Code;
use strongroom_core::profile::Tier;
use strongroom_model::failure::Failure;
use strongroom_model::text;
use strongroom_operations::Client;
use strongroom_operations::read::reader::SelectedSnapshot;
use strongroom_operations::restore::full::{FullRequest, FullRestore};

use crate::sandbox::Sandbox;
use crate::{Check, CheckKind};

/// Loads and verifies a snapshot. Definitions that differ are reported by [`checks`], and do not stop the drill.
pub(super) fn load(
    client: &Client,
    selected: SelectedSnapshot,
    sandbox: &mut Sandbox<'_>,
    tier: Option<Tier>,
) -> Result<(RestoreOutcome, SelectedSnapshot), Failure> {
    let request = FullRequest {
        to: sandbox.destination(),
        replace: sandbox.replaces(),
        loaders: None,
        options: RestoreOptions { on_difference: OnDifference::Accept, ..RestoreOptions::default() },
        masking: None,
        ignores_app_version: true,
    };
    let prepared = FullRestore::prepare_tier(client, selected, request, tier).map_err(|failure| {
        let next = "Empty the test system, or give it as a [[target]] with `replace = true` in a playbook.";
        if failure.code() == Code::TargetNotEmpty { failure.advise(next) } else { failure }
    });
    let (outcome, selected) = prepared?.rehearse()?;
    sandbox.is_created = outcome.published;
    Ok((outcome, selected))
}

pub(super) fn checks(outcome: &RestoreOutcome, sandbox: &Sandbox<'_>) -> Vec<Check> {
    let verdict = &outcome.verdict;
    let difference = |it: &ClassVerification| match it.found {
        None => format!("{} is missing", it.class),
        Some(found) if found != it.expected => format!("{} has {found} of {} records", it.class, it.expected),
        Some(_) => format!("records of {} differ from the snapshot's", it.class),
    };
    let differing: Vec<String> =
        verdict.classes.iter().filter(|it| !it.equal && it.allowed == 0).map(difference).collect();
    let records = text::plural(verdict.classes.iter().map(|it| it.expected).sum(), "record", "records");
    let classes = text::plural(verdict.classes.len() as u64, "class", "classes");
    let mut roots = Check::without(
        CheckKind::Roots,
        &differing,
        format!("{records} in {classes}: read back, and equal to the snapshot"),
    );
    let altered: u64 = verdict.classes.iter().map(|it| it.allowed).sum();
    if differing.is_empty() && altered > 0 {
        let message = format!("{records} were read back; the target could not take {altered} of them unchanged");
        roots = Check::new(CheckKind::Roots, crate::Verdict::Warning, message);
    }
    let privileges = sandbox.engine().and_then(|it| it.privilege_problems(&verdict.differences, &outcome.findings));
    let mut definitions = [verdict.catalog_differences.clone(), verdict.blob_differences.clone()].concat();
    definitions.retain(|difference| !privileges.iter().flatten().any(|problem| problem == difference));
    let mut checks = vec![roots, Check::without(CheckKind::Definitions, &definitions, "all equal the snapshot's")];
    checks.extend(
        privileges.map(|problems| Check::without(CheckKind::Privileges, &problems, "owners and grants are restored")),
    );
    checks
}
