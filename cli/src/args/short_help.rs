//! Selects the options that `-h` shows.

use clap::{Arg, Command};

/// Options that many commands share and few invocations need.
const RARE: &[&str] = &[
    "config",
    "quiet",
    "verbose",
    "passphrase-file",
    "passphrase-command",
    "reason",
    "totp",
    "timeout",
    "agent",
    "from-agent",
    "reader-site",
    "keyring",
    "pg-dump",
    "show-secrets",
];

/// Options that are shown wherever they exist.
const ALWAYS: &[&str] = &["plan", "yes", "endpoint", "identity"];

/// The common options of commands that have too many for one page. Other commands show all but the rare ones.
pub(super) const COMMON: &[(&str, &[&str])] = &[
    (
        "source add",
        &["password-file", "write-url", "write-password-file", "drill", "continuous", "rpo", "keep", "copies"],
    ),
    ("source set", &["url", "password-file", "write-url", "drill", "continuous", "rpo", "keep", "copies"]),
    ("import", &["source", "taken", "date-from", "keep"]),
    ("schedule set", &["rpo", "rto", "every", "at", "keep", "copies", "jurisdictions"]),
    (
        "restore",
        &[
            "to",
            "at",
            "before",
            "password-file",
            "replace",
            "class",
            "record",
            "with-references",
            "undo",
            "mask",
            "key",
        ],
    ),
    ("query", &["format", "at", "mask", "key"]),
    ("export", &["format", "class", "record", "output", "mask", "key"]),
    ("revert", &["to", "transaction", "class", "field", "where", "by", "on-conflict", "key"]),
    ("diff", &["class", "records", "field", "where", "by", "key"]),
    ("rescue", &["depot", "key", "ls", "source", "snapshot", "to", "password-file", "replace", "format", "output"]),
    ("drill run", &["kind", "snapshot", "region", "to", "password-file", "junit", "key"]),
    ("drill add", &["every", "at", "kind", "name", "to", "password-file", "key"]),
    ("notify set", &["webhook", "webhook-file", "heartbeat", "email", "email-password-file", "servicenow", "syslog"]),
    ("coordinator recover", &["survivor", "backup", "depot", "name", "listen", "root-key", "force-new-cluster"]),
];

/// Hides the variables and the uncommon options of one command.
pub(super) fn apply(command: Command, path: &str) -> Command {
    let listed = COMMON.iter().find(|(name, _)| *name == path).map(|(_, flags)| *flags);
    let is_common = |flag: &str| match listed {
        Some(flags) => flags.contains(&flag) || ALWAYS.contains(&flag),
        None => !RARE.contains(&flag),
    };
    command.mut_args(|option: Arg| {
        let is_shown = option.is_required_set() || option.get_long().is_none_or(is_common);
        option.hide_env(true).hide_short_help(!is_shown)
    })
}
