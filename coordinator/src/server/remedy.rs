//! What to do about each refusal.
//!
//! Owns one sentence for each code with which a request is rejected, by the state machine or before it. A remedy says what
//! the caller can do next, and never what it can't: words such as "Ask for something else" help nobody at night.

/// The remedy for a code. A test of the tree sees to it that each has one.
pub(super) fn remedy(code: &str) -> &'static str {
    let known = REMEDIES.iter().find(|(known, _)| *known == code);
    known.map_or("Read the message: it names the fact to change. Then ask again.", |(_, remedy)| *remedy)
}

/// Each code and its remedy, in the order of the alphabet.
const REMEDIES: &[(&str, &str)] = &[
    ("acknowledged", "Look the outcome up by what the request would have changed; it is no longer remembered."),
    ("alone", "Found a group with `strongroom coordinator init`, and let members join that."),
    ("bad-contract", "Correct the contract; docs/scheduling.md says what its terms mean and how far they go."),
    ("bad-head", "Send the head as it was sealed; if it was, this program and the group's differ in version."),
    ("bad-key", "Enrol the depot again with a new token; its registered key can't be used."),
    (
        "bad-signature",
        "Sign with the key that the depot registered when it joined; enrol it again if that key is lost.",
    ),
    ("busy", "Wait until the run under way has ended, or stop it with `strongroom schedule stop`."),
    ("chain-broken", "Fetch the source's newest head and continue from it; `strongroom snapshots` lists them."),
    ("changed", "Read it again, and decide anew."),
    ("country", "Name the jurisdiction by something else than a country's code, or let it cover that country alone."),
    ("denied", "Ask an operator for a new token, if the denial was a mistake; nothing lifts a denial."),
    ("deny-list-full", "Deny the issuer instead of single certificates, or wait until denied certificates expire."),
    ("depot-lost", "Set the depot active again once its content was verified."),
    ("disabled", "Enable the source, if it is to be protected again."),
    ("domain-fixed", "Register the data as a new source under the other home domain."),
    ("exists", "Choose another name or id, or change what exists."),
    ("fenced", "Open a new upload: a newer one, or an operator, took this one's place. Nothing was lost."),
    ("forbidden", "Ask an operator who has the role; `strongroom operator ls` shows who has which."),
    ("host-group-full", "Wait for a run of the same host to end, or raise its cap with `strongroom schedule cap`."),
    ("identity-taken", "Use the operator who has this identity, or enrol the new one with a key of its own."),
    ("incomplete", "Look at what the snapshot lacks, mend its cause at the source, and run it again."),
    ("last-operator", "Add another operator first."),
    ("malformed", "Correct the request as the message says; if a program of ours made it, the versions differ."),
    ("member-too-old", "Upgrade and start the members that are named; `strongroom status` shows their versions."),
    ("missing", "Check the name or id; the listings show what there is."),
    ("no-identity", "Name a certificate's SPIFFE id, as `strongroom agent ls` and `operator ls` print it."),
    ("no-keeper", "Nothing: the group has chosen others to keep its state."),
    ("no-role", "Name at least one role: operator or auditor."),
    ("no-session", "Open a new session. What earlier requests of the old one came to has to be looked up."),
    ("no-voter", "Hand over to a member that votes; `strongroom coordinator members` shows which do."),
    ("not-yours", "Ask about a source that this agent protects; `strongroom source ls` shows which."),
    ("order", "Send the request again: the member was behind."),
    ("other-key", "Enrol the depot again with a new token, if its key really changed."),
    ("other-region", "Enrol the host again in the region in which its site lies."),
    ("packs-broken", "Send the whole list of packs with the next head; the differences no longer fit together."),
    ("paused", "Resume the source with `strongroom schedule resume`."),
    ("period-over", "Nothing: this period has its success, or is past. The next one comes by itself."),
    ("plan-stale", "Nothing: the scheduler plans again by itself."),
    ("referenced", "Remove what uses it first."),
    ("region-fixed", "Let a new member join in the other region, and remove this one."),
    ("retired", "Use a new id; those that were retired never come back."),
    ("session-full", "Acknowledge earlier outcomes, then send the request again."),
    ("session-needed", "Open a session, and send the request in it."),
    ("sessions-full", "Close sessions that nobody needs; unused ones expire by themselves."),
    ("stale-boot", "Don't start from a copied or older data folder: remove the member, and join it again empty."),
    ("token-closed", "Ask an operator for a new token; each is good for one host."),
    ("token-expired", "Ask an operator for a new token, and use it within its time."),
    ("token-mismatch", "Use the token for the role, region and site for which it was made."),
    ("too-long", "Ask for less at once, or for a shorter time, as the message says."),
    ("too-many", "Remove what is no longer needed, or ask for fewer at once."),
    ("unchanged", "Look at `strongroom coordinator members`: the change is made, or can't be made from there."),
    ("unknown-agent", "Enrol the agent again: the installation knows none of its name any more."),
    ("unknown-depot", "Enrol the depot again: the installation knows none of its name any more."),
    ("unlawful", "Choose a depot within the contract's jurisdictions, or change the contract."),
    ("upload-closed", "Open a new upload, and send what the closed one lacked."),
    ("version", "Bring this program, or the group's members, to the same version."),
];

#[cfg(test)]
mod tests {
    use super::*;
    use crate::state::Refusal;

    #[test]
    fn each_refusal_has_a_remedy_and_no_code_has_two() {
        assert!(REMEDIES.windows(2).all(|pair| pair[0].0 < pair[1].0), "in the order of the alphabet, each once");
        for code in Refusal::CODES {
            assert!(REMEDIES.iter().any(|(known, _)| known == code), "{code} has no remedy");
        }
        assert!(REMEDIES.iter().all(|(_, remedy)| remedy.ends_with('.') && remedy.len() > 15));
    }
}
