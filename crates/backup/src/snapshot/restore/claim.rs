//! States in words what the verification of a restore has shown, and no more. Pure.

use strongroom_connector::caveat::Caveat;
use strongroom_connector::source::{Finding, Severity};
use strongroom_model::text;

use super::verification::Verification;

/// The result of a verification. `findings` are those of the plan and of the restore.
pub fn claim(verification: &Verification, findings: &[Finding]) -> String {
    if !verification.is_equal() {
        return mismatch(verification);
    }
    let listed = |kinds: &[Caveat]| -> Vec<&str> {
        let occurs = |kind: &&Caveat| findings.iter().any(|it| Caveat::of(&it.message) == Some(**kind));
        kinds.iter().filter(occurs).map(|kind| kind.label()).collect()
    };
    let mut exceptions = listed(&[Caveat::Adapted, Caveat::LeftOut, Caveat::NotCompared]);
    exceptions.extend(findings.iter().any(|it| it.severity == Severity::Incomplete).then_some("incomplete"));
    let compared = if verification.is_by_record {
        "every record was read back and matches the snapshot in the fields that a client can write".to_owned()
    } else {
        let rows = if verification.is_masked { "masked records" } else { "root hash" };
        let catalog = if exceptions.is_empty() { "the catalog is identical" } else { "the definitions match" };
        format!("every class matches the snapshot's {rows}, and {catalog}")
    };
    let clause = |start: &str, labels: &[&str]| match labels {
        [] => String::new(),
        _ => format!("{start} what is listed as {}", labels.join(" or ")),
    };
    let limits = clause(". This does not cover", &listed(&[Caveat::NotCaptured, Caveat::NotConfirmed]));
    format!("Verified: {compared}{}{limits}.", clause(", except for", &exceptions))
}

fn mismatch(verification: &Verification) -> String {
    if verification.is_by_record || !verification.has_all_rows() {
        return "Not identical: some records differ from the snapshot's.".to_owned();
    }
    if !verification.has_all_definitions() {
        let rows = if verification.root_equal() { "rows" } else { "loaded rows" };
        return format!("The {rows} are verified, but these objects differ from the snapshot:");
    }
    let records = text::plural(verification.classes.iter().map(|class| class.allowed).sum(), "record", "records");
    format!(
        "Not identical: everything matches the snapshot except {records} that the target could not store in full; the \
         warnings list what is missing."
    )
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_a_restore_without_exceptions_is_called_identical() {
        let with = |finding| claim(&Verification::default(), &[finding]);
        assert!(with(Caveat::ReopensAccess.finding("ann", "SELECT")).ends_with("the catalog is identical."));
        assert!(
            with(Caveat::NotCaptured.finding("a", "b")).ends_with("does not cover what is listed as not captured.")
        );
        for kind in [Caveat::Adapted, Caveat::LeftOut, Caveat::NotCompared] {
            let line = with(kind.note("a", "b"));
            assert!(line.contains(kind.label()) && !line.contains("identical"), "{line}");
        }
        assert!(!with(Finding::incomplete("a", "b")).contains("identical"));
    }
}
