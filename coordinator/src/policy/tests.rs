//! Tests every action against every kind of caller.

use std::collections::{BTreeMap, BTreeSet};

use super::*;
use crate::state::registry::operators::OperatorRole;

/// The callers that may perform each action: o operator, a auditor, v viewer, b backup operator, r restore operator, s
/// security officer, m member, g agent, d depot.
const TABLE: &[(&str, &[&str])] = &[
    ("oavbrsmgd", &["session.open"]),
    ("oavbrs", &["totp.verify"]),
    (
        "o",
        &[
            "jurisdiction.put",
            "jurisdiction.remove",
            "region.put",
            "region.remove",
            "site.put",
            "site.remove",
            "agent.retire",
            "depot.activate",
            "depot.drain",
            "depot.lose",
            "group.commit",
            "group.prefer",
        ],
    ),
    (
        "ob",
        &[
            "source.register",
            "source.change",
            "source.pause",
            "source.resume",
            "source.retire",
            "source.disable",
            "source.enable",
            "run.force",
            "host-group.cap",
            "upload.fence",
            "retention.change",
        ],
    ),
    ("or", &["source.read", "source.move", "restore.report", "drill.report"]),
    ("ovbr", &["restore.review"]),
    (
        "os",
        &[
            "token.mint",
            "token.revoke",
            "certificate.revoke",
            "identity.revoke",
            "operator.add",
            "operator.change",
            "operator.remove",
            "totp.reset",
            "access.set",
            "approval.grant",
            "key.change",
            "policy.change",
            "hold.add",
            "hold.release",
            "source.erase",
            "secret.reveal",
        ],
    ),
    ("obr", &["run.request"]),
    ("obs", &["contract.set"]),
    ("obrs", &["approval.reject"]),
    ("oasm", &["audit.list", "audit.prove"]),
    ("om", &["member.put", "member.retire", "member.change", "member.transfer"]),
    (
        "m",
        &[
            "member.boot",
            "audit.key",
            "audit.sign",
            "token.spend",
            "certificate.issue",
            "certificate.renew",
            "run.queue",
            "run.start",
        ],
    ),
    ("obg", &["run.finish"]),
    ("g", &["agent.report", "run.report", "upload.open", "upload.close", "snapshot.commit"]),
    ("d", &["depot.change", "receipt.register", "snapshot.regain"]),
    ("mgd", &["incident.report"]),
    ("od", &["group.backup"]),
    ("", &["group.refound"]),
    (
        "oavbrsm",
        &[
            "status.show",
            "count.list",
            "jurisdiction.list",
            "region.list",
            "site.list",
            "token.list",
            "agent.list",
            "depot.list",
            "source.list",
            "source.show",
            "snapshot.list",
            "run.list",
            "run.watch",
            "operator.list",
            "denial.list",
            "denial.watch",
            "host-group.list",
            "certificate.list",
            "outlook.show",
            "audit.checkpoint",
        ],
    ),
];

fn policy() -> Policy {
    Policy::load().unwrap()
}

fn kinds() -> [(char, CallerKind); 9] {
    let holder = |role| CallerKind::Operator(BTreeSet::from([role]));
    [
        ('o', holder(OperatorRole::Operator)),
        ('a', holder(OperatorRole::Auditor)),
        ('v', holder(OperatorRole::Viewer)),
        ('b', holder(OperatorRole::BackupOperator)),
        ('r', holder(OperatorRole::RestoreOperator)),
        ('s', holder(OperatorRole::SecurityOfficer)),
        ('m', CallerKind::Member),
        ('g', CallerKind::Agent),
        ('d', CallerKind::Depot),
    ]
}

fn caller(kind: CallerKind) -> Caller {
    Caller { kind, is_founding: false, is_denied: false, is_in_scope: true }
}

fn is_allowed(policy: &Policy, caller: &Caller, action: &'static str) -> bool {
    policy.decide(caller, action).verdict == Verdict::Allowed
}

fn table() -> BTreeMap<&'static str, &'static str> {
    TABLE.iter().flat_map(|(who, actions)| actions.iter().map(move |action| (*action, *who))).collect()
}

#[test]
fn every_action_has_a_rule_and_every_rule_an_action() {
    let policy = policy();
    let declared: BTreeSet<&str> = policy.actions().collect();
    assert_eq!(declared, table().into_keys().collect());
}

#[test]
fn each_caller_may_do_what_the_table_says_and_nothing_else() {
    let policy = policy();
    for (action, who) in table() {
        for (letter, kind) in kinds() {
            let expected = who.contains(letter);
            assert_eq!(is_allowed(&policy, &caller(kind.clone()), action), expected, "{kind:?} {action}");
        }
    }
}

#[test]
fn no_role_allows_anything_outside_its_scope() {
    let policy = policy();
    for action in table().into_keys() {
        for (_, kind) in kinds() {
            assert!(!is_allowed(&policy, &Caller { is_in_scope: false, ..caller(kind) }, action), "{action}");
        }
    }
}

#[test]
fn roles_add_up() {
    let policy = policy();
    let both = caller(CallerKind::Operator(BTreeSet::from([OperatorRole::Operator, OperatorRole::Auditor])));
    for (action, who) in table() {
        assert_eq!(is_allowed(&policy, &both, action), who.contains(['o', 'a']), "{action}");
    }
}

#[test]
fn unregistered_caller_is_denied_everything() {
    let policy = policy();
    for action in table().into_keys() {
        for is_founding in [false, true] {
            for kind in [CallerKind::Operator(BTreeSet::new()), CallerKind::Nobody] {
                let unregistered = Caller { is_founding, ..caller(kind) };
                assert!(!is_allowed(&policy, &unregistered, action), "{action}");
            }
        }
    }
}

#[test]
fn member_may_add_only_the_first_operator() {
    let policy = policy();
    let member = caller(CallerKind::Member);
    let founding = Caller { is_founding: true, ..member.clone() };
    for action in table().into_keys() {
        let expected = is_allowed(&policy, &member, action) || action == "operator.add";
        assert_eq!(is_allowed(&policy, &founding, action), expected, "{action}");
    }
}

#[test]
fn the_deny_list_wins_over_every_role() {
    let policy = policy();
    for action in table().into_keys() {
        for (_, kind) in kinds() {
            let denied = Caller { is_denied: true, is_founding: true, ..caller(kind) };
            assert!(!is_allowed(&policy, &denied, action), "{action}");
        }
    }
}

#[test]
fn undeclared_action_is_denied() {
    let policy = policy();
    for (_, kind) in kinds() {
        for action in ["", "unnamed", "source.forget", "Action::\"read\""] {
            assert!(!is_allowed(&policy, &caller(kind.clone()), action), "{action}");
        }
    }
}

#[test]
fn decision_includes_the_policy_hash() {
    let policy = policy();
    assert_ne!(policy.hash(), PolicyHash([0; PolicyHash::LEN]));
    assert_eq!(policy.decide(&caller(CallerKind::Nobody), "source.list").policy_hash, policy.hash());
    assert_eq!(
        decide(&caller(CallerKind::Member), "source.list"),
        policy.decide(&caller(CallerKind::Member), "source.list")
    );
}

#[test]
fn every_command_has_an_action_that_the_policies_know() {
    let policy = policy();
    let declared: BTreeSet<&str> = policy.actions().collect();
    for command in crate::state::sample_commands() {
        // A command without a named action is denied to every caller.
        let is_known = declared.contains(command.action()) || command.action() == "unnamed";
        assert!(is_known, "{command:?}");
    }
}
