//! The remedy for each refusal.
//!
//! Holds one sentence for each code with which a request is rejected, by the state machine or by an earlier check. A
//! remedy names a concrete next step for the caller; vague advice such as "Ask for something else" is useless in an
//! emergency.

/// The suggested next step for a refusal code. A test scans the source code to check that every refusal code has a
/// remedy.
pub(super) fn remedy(code: &str) -> &'static str {
    let known = REMEDIES.iter().find(|(known, _)| *known == code);
    known.map_or("Correct the cause that the message names, then retry the request.", |(_, remedy)| *remedy)
}

/// Each code and its remedy, in alphabetical order.
const REMEDIES: &[(&str, &str)] = &[
    ("acknowledged", "The outcome is no longer stored; check the object that the request would have changed."),
    ("alone", "Create a cluster with `strongroom coordinator init`, and join the members to that cluster."),
    ("approval-needed", "Ask another operator to run `strongroom approve ID`, then run the same command again."),
    ("bad-contract", "Correct the backup policy; docs/guides/schedule.md describes its settings and their limits."),
    (
        "bad-head",
        "Send the signed head unmodified; if it was unmodified, run the same version here and on the cluster.",
    ),
    ("bad-key", "The depot's registered key is unusable; run `strongroom depot enrol` with a new token."),
    ("bad-keyring", "Run the command with a key of this key domain; `strongroom key ls` lists them."),
    ("bad-lock", "Sign with the key of the current lock; `strongroom policy explain` shows its id."),
    ("bad-scope", "Choose another role, or leave out --only-source and --only-environment."),
    (
        "bad-signature",
        "Sign with the key that the depot registered at enrolment; if that key is lost, enrol the depot again.",
    ),
    ("busy", "Wait for the current run to finish, or stop it with `strongroom schedule stop`."),
    (
        "chain-broken",
        "Fetch the source's newest head and continue from it; `strongroom snapshots` lists the snapshots.",
    ),
    ("chain-pruned", "The agent's state is older than the source's snapshots: run `strongroom source readopt NAME`."),
    ("changed", "Check the object's current state, then repeat the request if it still applies."),
    ("copy-needed", "No action is needed: the depot keeps its copy."),
    ("country", "Give the jurisdiction a name that is not a country code, or limit it to that country."),
    ("deletion-paused", "See why with `strongroom forget --plan`, then run `strongroom forget SOURCE --resume`."),
    ("denied", "A revocation is permanent; if it was a mistake, ask an operator for a new token and enrol again."),
    (
        "deny-list-full",
        "Revoke the issuer instead of individual certificates, or wait until revoked certificates expire.",
    ),
    ("depot-lost", "Verify the depot's contents, then reactivate it with `strongroom depot activate`."),
    ("depot-too-old", "Install the cluster's release of Strongroom on this host, and join again with the same token."),
    (
        "disabled",
        "Enable the source to resume its backups. If `strongroom status` shows a move of it, finish or stop that.",
    ),
    ("domain-fixed", "Register the data as a new source in the other home domain."),
    ("exists", "Choose another name or id, or modify the existing object."),
    ("fenced", "Open a new upload; a newer upload or an operator superseded this one. No data was lost."),
    ("few-approvers", "Register another security officer with `strongroom operator add`."),
    ("forbidden", "Ask an operator who has the required role; `strongroom operator ls` lists the roles."),
    ("held", "List the holds with `strongroom hold ls`, and release those that no longer apply."),
    (
        "host-group-full",
        "Wait for a run on the same host to finish, or raise the limit with `strongroom schedule cap`.",
    ),
    ("host-too-old", "Upgrade and start the listed hosts, or remove them; then repeat the command."),
    ("identity-taken", "Use the operator who has this identity, or enrol the new operator with a separate key."),
    ("incomplete", "See what is missing with `strongroom show`, correct the cause in the source, then back up again."),
    ("last-operator", "Add another operator first with `strongroom operator add`."),
    ("malformed", "Correct the request as the message describes; if Strongroom sent it, check for a version mismatch."),
    ("member-too-old", "Upgrade and start the listed members; `strongroom status` shows their versions."),
    ("missing", "Check the name or id with the matching `ls` command, such as `strongroom source ls`."),
    ("moving", "Finish the move on its new host, or cancel it with `strongroom failover stop`."),
    ("newest", "Take a newer snapshot with `strongroom backup`, then forget this one."),
    ("no-identity", "Give a certificate's SPIFFE id, as shown by `strongroom agent ls` or `strongroom operator ls`."),
    ("no-keeper", "No action is needed: other depots store the cluster's state backups."),
    ("no-proof", "Run the command again; the leader may have changed."),
    ("no-role", "Give at least one role; docs/operations/access.md lists them."),
    ("no-session", "Open a new session, and check whether the old session's requests were applied."),
    ("no-voter", "Transfer leadership to a voting member; `strongroom coordinator members` lists the voters."),
    ("not-removed", "Remove it first with `strongroom source rm`."),
    ("not-yours", "Use a source that is assigned to this agent; `strongroom source ls` lists the sources."),
    ("order", "Retry the request: the member was lagging."),
    ("other-key", "If the depot's key has changed, run `strongroom depot enrol` with a new token."),
    ("other-region", "Enrol the host again in the region of its site."),
    ("own-request", "Ask another operator or a security officer to approve it."),
    ("packs-broken", "Send the full pack list with the next head; the incremental list is inconsistent."),
    ("paused", "Resume the source with `strongroom schedule resume`."),
    ("period-over", "No action is needed: this period has a successful run or is over. The next starts automatically."),
    ("plan-stale", "No action is needed: the scheduler replans automatically."),
    ("policy-locked", "Repeat the change with --policy-key FILE, the key that signed the lock."),
    ("referenced", "Remove the objects that reference it first."),
    (
        "region-fixed",
        "Join a new member in the other region, then remove this one with `strongroom coordinator remove`.",
    ),
    ("retired", "Use a new id; retired ids can't be reused."),
    ("session-full", "Acknowledge earlier outcomes, then retry the request."),
    ("session-needed", "Open a client session, and send the request in that session."),
    ("sessions-full", "Close unused sessions, or wait for them to expire."),
    (
        "stale-boot",
        "Don't start from a copied or outdated data directory: remove the member and rejoin from an empty one.",
    ),
    ("token-closed", "Ask an operator for a new token; each token is valid for one host."),
    ("token-expired", "Ask an operator for a new token, and use it before it expires."),
    ("token-mismatch", "Use the token with the role, region and site for which it was issued."),
    ("too-long", "Reduce the size or duration to the limit that the message describes."),
    ("too-many", "Remove entries that are no longer needed, or request fewer at a time."),
    ("totp-locked", "Wait five minutes, then try again with a new code."),
    ("totp-missing", "Enrol an authenticator with `strongroom operator totp`."),
    ("totp-needed", "Run the command again with --totp and the current code of your authenticator."),
    ("totp-used", "Wait for your authenticator's next code. If you did not use this one, tell a security officer."),
    ("totp-wrong", "Try the current code of your authenticator, and check the clock of its device."),
    ("trash-expired", "Select another snapshot; `strongroom snapshots` lists them."),
    (
        "unchanged",
        "Check `strongroom coordinator members`: the change is already applied, or is invalid for this membership.",
    ),
    ("unknown-agent", "The agent is not registered in the cluster; run `strongroom agent enrol` with a new token."),
    ("unknown-depot", "The depot is not registered in the cluster; run `strongroom depot enrol` with a new token."),
    ("unlawful", "Choose a depot in the backup policy's jurisdictions, or change them with `strongroom schedule set`."),
    ("upload-closed", "Open a new upload, and send the data that the closed upload did not receive."),
    ("version", "Run the same version of Strongroom on this host and on the cluster's members."),
];

#[cfg(test)]
mod tests {
    use super::*;
    use crate::state::Refusal;

    #[test]
    fn each_refusal_has_a_remedy_and_no_code_has_two() {
        assert!(REMEDIES.windows(2).all(|pair| pair[0].0 < pair[1].0), "the codes are sorted and unique");
        for code in Refusal::CODES {
            assert!(REMEDIES.iter().any(|(known, _)| known == code), "{code} has no remedy");
        }
        assert!(REMEDIES.iter().all(|(_, remedy)| remedy.ends_with('.') && remedy.len() > 15));
    }
}
