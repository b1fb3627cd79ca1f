//! The sections on what people did: restores, exports, changes of policies, and access, approvals and keys.

use std::collections::BTreeMap;

use strongroom_model::evidence::{DisclosureKind, NAME_ACTION, field};
use strongroom_operations::govern::policy::format;
use strongroom_operations::installation::coordinator::history::Entry;
use strongroom_operations::restore::history::Review;

use super::cells;
use super::evidence::{Evidence, row};
use crate::{Cell, Row, Section};

/// Who restored what.
pub(super) fn restores(evidence: &Evidence) -> Section {
    let note = "Restores and undos, as the operator's program reported them. With a key, `strongroom audit show NUMBER` prints \
                the target and the records of a row's first event. Restores without a coordinator (rescue, --from-agent) are not recorded.";
    let columns = [
        ("time", "time"),
        ("operator", "operator"),
        ("source", "source"),
        ("kind", "kind"),
        ("snapshot", "snapshot"),
        ("result", "result"),
        ("review", "review"),
        ("records", "#records"),
        ("masking", "masking"),
        ("approver", "approved by"),
    ];
    let mut section = Section::new("restores", "Restores", note, &columns);
    for it in evidence.restores.restores.iter().filter(|it| evidence.period.contains(it.time)) {
        let source = evidence.former_sources.iter().chain(&evidence.sources).rfind(|source| match it.source_id {
            Some(id) => source.retention.state.source == id,
            None => source.retention.name == it.source && source.registered() <= Some(it.time),
        });
        let Some(source) = source else { continue };
        let review = it.review.as_ref();
        let verdict = |it: &Review| format!("{} by {}", if it.is_accepted { "signed off" } else { "flagged" }, it.by);
        let cells = [
            cells::time(it.time),
            Cell::text(&it.operator),
            source.label(),
            Cell::text(it.kind.word()),
            cells::id(it.snapshot),
            Cell::text(if it.failed == 0 { "succeeded".to_owned() } else { format!("failed (SR{:04})", it.failed) }),
            cells::optional(review.map(verdict), Cell::text),
            cells::optional(it.records, cells::count),
            cells::optional(it.masking.as_ref(), Cell::text),
            cells::optional(it.approver.as_ref(), Cell::text),
        ];
        let cited: Vec<u64> =
            [it.detail_event, Some(it.event), review.map(|it| it.event)].into_iter().flatten().collect();
        let attention = it.failed != 0 || review.is_some_and(|it| !it.is_accepted);
        section.push(cells, Row { attention, evidence_total: cited.len() as u64, evidence: cited, ..Row::default() });
    }
    section
}

pub(super) fn exports(evidence: &Evidence) -> Section {
    let note = "Plain-text exports, encrypted offline bundles and revealed secret columns, as the operator's program reported them.";
    let columns =
        [("time", "time"), ("operator", "operator"), ("source", "source"), ("kind", "kind"), ("details", "details")];
    let mut section = Section::new("exports", "Exports, bundles and revealed secrets", note, &columns);
    for entry in
        evidence.all_events().into_iter().filter(|it| it.refusal.is_none() && evidence.period.contains(it.time))
    {
        let kind = match DisclosureKind::of_action(&entry.action) {
            Some(DisclosureKind::Export) => "export",
            Some(DisclosureKind::Bundle) => "bundle",
            Some(DisclosureKind::Reveal) => "reveal",
            Some(DisclosureKind::Restore) | None => continue,
        };
        let described = evidence.names.describe(&entry.object);
        let (source, details) = described.split_once(' ').unwrap_or((&described, ""));
        let texts = [entry.actor.as_str(), source, kind, details].map(Cell::text);
        section.push([cells::time(entry.time)].into_iter().chain(texts), row(false, [entry]));
    }
    section
}

pub(super) fn policy_changes(evidence: &Evidence) -> Section {
    let columns = [
        ("time", "time"),
        ("operator", "operator"),
        ("source", "source"),
        ("setting", "setting"),
        ("old", "from"),
        ("new", "to"),
    ];
    let mut section =
        Section::new("policy_changes", "Policy changes", "Each setting that was changed in the period.", &columns);
    for source in &evidence.sources {
        // From feature level 13 on, a change has an archive with the same time, unless it changed nothing.
        let first_state = source.states().next().map_or(u64::MAX, |(entry, _)| entry.number);
        for entry in source.during(&["contract.set"]).filter(|it| it.number < first_state) {
            if source.former_policies.iter().all(|(archived, _)| archived.time != entry.time) {
                let cells = [cells::time(entry.time), Cell::text(&entry.actor), source.label()];
                let values = [Cell::text("not recorded"), Cell::none(), Cell::none()];
                section.push(cells.into_iter().chain(values), row(false, [entry]));
            }
        }
        let changes = source.former_policies.iter().zip(source.policies().into_iter().skip(1));
        for ((entry, old), (_, new)) in changes.filter(|((entry, _), _)| evidence.period.contains(entry.time)) {
            for change in format::differences(old, new) {
                let cells = [cells::time(entry.time), Cell::text(&entry.actor), source.label()];
                let values = [change.key, change.before, change.after].map(Cell::text);
                section.push(cells.into_iter().chain(values), row(false, [entry]));
            }
        }
    }
    section
}

/// The part of access control that an event belongs to, if any.
fn area(entry: &Entry) -> Option<&'static str> {
    let noun = entry.action.split('.').next()?;
    Some(match (noun, entry.action.as_str(), entry.refusal.as_deref()) {
        ("approval", ..) => "approvals",
        // Its request has an event too.
        (_, _, Some("approval-needed")) | (_, "totp.verify" | "token.spend" | "key.confirm" | "key.switch", None) => {
            return None;
        }
        ("key", ..) => "keys",
        ("erasure", ..) | (_, "source.erase", _) => "erasure",
        ("operator" | "access" | "totp" | "guards" | "token" | "identity", ..)
        | (_, "certificate.revoke", _)
        | (_, _, Some("forbidden")) => "access",
        _ => return None,
    })
}

pub(super) fn changes(evidence: &Evidence) -> Section {
    let events = evidence.all_events();
    let settings = events.iter().rfind(|it| it.action == "access.set" && it.refusal.is_none());
    let note = format!(
        "Changes of operators, roles and keys, approvals, erasures and denied requests. Settings at the period's end: `{}`.",
        settings.map_or("approvals=off totp=none", |it| it.object.as_str())
    );
    let columns = [
        ("time", "time"),
        ("area", "area"),
        ("operator", "by"),
        ("action", "action"),
        ("details", "details"),
        ("result", "result"),
    ];
    let mut section = Section::new("access", "Access, approvals and keys", &note, &columns);
    let mut requests = BTreeMap::new();
    for entry in events {
        let Some(area) = area(entry) else { continue };
        let (id, rest) = entry.object.split_once(' ').unwrap_or((&entry.object, ""));
        let (object, result) = if entry.action == "approval.request" {
            requests.insert(id, rest);
            (entry.object.clone(), "requested".to_owned())
        } else {
            let summary = requests.get(id).filter(|_| area == "approvals").map_or_default(|it| format!(": {it}"));
            let result = entry.refusal.as_ref().map_or_else(|| "done".to_owned(), |code| format!("refused: {code}"));
            (format!("{}{summary}", entry.object), result)
        };
        if evidence.period.contains(entry.time) {
            let details = evidence.names.describe(&object);
            let texts = [area, &entry.actor, &entry.action, &details, &result].map(Cell::text);
            section.push([cells::time(entry.time)].into_iter().chain(texts), row(false, [entry]));
        }
    }
    section
}

/// An operator from the addition to the removal.
struct Tenure<'a> {
    added: &'a Entry,
    roles: Option<(&'a Entry, &'a str)>,
    removed: Option<&'a Entry>,
}

pub(super) fn operators(evidence: &Evidence) -> Section {
    let note = "Everyone who had access during the period, with the last roles that the audit log has for them.";
    let columns =
        [("operator", "operator"), ("roles", "roles"), ("added", "added"), ("added_by", "by"), ("removed", "removed")];
    let mut tenures: Vec<Tenure<'_>> = Vec::new();
    for entry in evidence.events.iter().filter(|it| it.refusal.is_none()) {
        let (first, rest) = entry.object.split_once(' ').unwrap_or((&entry.object, ""));
        let name = if entry.action == NAME_ACTION { rest.split(' ').next().unwrap_or_default() } else { first };
        match (entry.action.as_str(), tenures.iter_mut().rfind(|it| it.added.object == name)) {
            ("operator.add", _) => tenures.push(Tenure { added: entry, roles: None, removed: None }),
            ("operator.change", Some(it)) => it.roles = None,
            ("operator.grant", Some(it)) => it.roles = Some((entry, rest)),
            ("operator.remove", Some(it)) => it.removed = Some(entry),
            (NAME_ACTION, Some(it)) => it.roles = it.roles.or_else(|| Some((entry, field(rest, "roles")?))),
            _ => {}
        }
    }
    let mut section = Section::new("operators", "Operators", note, &columns);
    tenures.retain(|it| it.removed.is_none_or(|removed| removed.time >= evidence.period.from));
    for Tenure { added, roles, removed } in tenures {
        let cells = [
            Cell::text(&added.object),
            cells::optional(roles, |(_, roles)| Cell::text(evidence.names.describe(roles))),
            cells::time(added.time),
            Cell::text(&added.actor),
            cells::optional(removed, |it| cells::time(it.time)),
        ];
        section.push(cells, row(false, [added].into_iter().chain(roles.map(|(entry, _)| entry)).chain(removed)));
    }
    section
}
