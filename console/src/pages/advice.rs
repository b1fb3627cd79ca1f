//! Rewords the libraries' advice, which names options of commands, in terms of the console's controls.

/// Each phrase with its replacement. A phrase precedes those that are part of it.
const PHRASES: [(&str, &str); 20] = [
    ("Swap --from and --until", "Go back, and swap the two dates"),
    (
        "Give a --from that is in the past and before --until",
        "Choose a first day that is in the past and before the last",
    ),
    ("Give a short --reason", "Go back, and give a short reason"),
    ("--except-event CLASS:KEY leaves one out", "An incident's page lets you leave one out"),
    ("--event CLASS:KEY includes one", "An incident's page lets you include one"),
    ("--by USER", "The filter “Changed by”"),
    ("Restore them with --record CLASS:KEY", "Choose them under “Recently deleted” to restore them"),
    ("--record CLASS:KEY moves them back", "restoring them moves them back"),
    ("Add --with-owned", "Tick “Also restore missing records that belong to these”"),
    ("Add --delete-extra", "Tick “Delete the parts that were added since the snapshot”"),
    ("with `strongroom search SNAPSHOT NAME --deleted`", "under “Find records”"),
    (
        "with `strongroom search SNAPSHOT TEXT`; add --deleted to find the last snapshot that had it",
        "under “Find records”, which includes deleted records",
    ),
    ("a diff of the snapshots", "“Compare snapshots”"),
    ("Name it with --class", "Tick it"),
    ("with --class, --field or --where", "with the filters"),
    ("--on-conflict overwrite", "the option “Overwrite the later edits”"),
    ("--on-conflict skip", "the option “Keep the later edits”"),
    ("change --restore-in", "change “Decrypt only in”"),
    ("Give --force to run it anyway", "A backup operator can run it anyway"),
    ("List the open requests with `strongroom approve`", "Approvals lists the open requests"),
];

/// Advice with an option that has no control says where to use it. A complete command keeps its options.
pub(super) fn reworded(text: &str) -> String {
    let has_command = |text: &str| text.contains("strongroom ");
    let phrases = PHRASES.iter().filter(|(phrase, _)| !(phrase.starts_with("--") && has_command(text)));
    let text = phrases.fold(text.to_owned(), |text, (phrase, own)| text.replace(phrase, own));
    if text.contains(" --") && !has_command(&text) {
        return format!("{}. Options that begin with -- need the command line.", text.trim_end_matches('.'));
    }
    text
}

#[cfg(test)]
mod tests {
    use super::reworded;

    #[test]
    fn an_option_becomes_a_control_unless_it_has_none_or_is_in_a_command() {
        assert_eq!(reworded("Use --on-conflict skip."), "Use the option “Keep the later edits”.");
        assert_eq!(reworded("Add --new-keys."), "Add --new-keys. Options that begin with -- need the command line.");
        let command = "Run `strongroom revert a --on-conflict skip`.";
        assert_eq!(reworded(command), command);
    }
}
