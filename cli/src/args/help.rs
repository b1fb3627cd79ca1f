//! The headings and examples of `--help`, and the command-line definition that includes them.

use clap::{Command, CommandFactory as _};

use super::{Arguments, aliases, groups, short_help};

/// The heading of the options that select a cluster.
pub(crate) const CLUSTER_OPTIONS: &str = "Cluster options";
/// The heading of the options that every command accepts.
pub(super) const GLOBAL_OPTIONS: &str = "Global options";

/// The maximum width of an example. clap wraps longer lines without a backslash, which breaks a pasted command.
const EXAMPLE_COLUMNS_MAX: usize = 80;
/// The end of a line that the shell continues.
const CONTINUATION: &str = " \\";

/// Each command that can be run without a subcommand, and the arguments of its example.
const EXAMPLES: &[(&str, &str)] = &[
    ("init", "--jurisdiction DE"),
    ("up", "--address berlin.acme.example"),
    ("token", "--site paris --roles coordinator,depot --root-key root-key.pem"),
    ("join", "paris.token --address paris.acme.example"),
    ("apply", "strongroom.toml --plan"),
    ("config show", ""),
    ("source set", "cmdb --password-file cmdb.password"),
    ("search", "cmdb akron-rtr01"),
    ("set add", "catalog datahub datahub-files"),
    ("set ls", "catalog"),
    ("set rm", "catalog --plan"),
    ("timeline", "netbox glpi --from 2h"),
    ("log", "cmdb --record dcim_device:akron-rtr01 --from 2h"),
    ("runs", "cmdb --failed"),
    ("notify set", "--webhook-file slack.url --heartbeat https://monitor.acme.example/ping/7"),
    ("notify test", ""),
    ("notify run", "--endpoint m1.acme.example:7411 --identity ~/strongroom-auditor"),
    ("source add", "cmdb postgres://backup@db.acme.example/netbox --password-file cmdb.password --rpo 4h"),
    ("source move", "cmdb --key DE.key --replace --plan"),
    ("failover plan", "--region eu-central"),
    ("failover run", "--region eu-central --identity ~/operator --key room.key"),
    ("simulate", "scenario.toml --html report.html"),
    ("simulate export", ""),
    ("failover stop", "--region eu-central"),
    ("failover set", "--repair-delay 30m --repair-rate 20MB"),
    ("failover discard", "cmdb --plan"),
    ("source ls", ""),
    ("source rm", "cmdb --plan"),
    ("source readopt", "cmdb --plan"),
    ("source inspect", "cmdb"),
    ("source test", "cmdb"),
    ("key create", "keys --recovery DE,FR"),
    ("key ls", ""),
    ("key add", "vault://vault.acme.example:8200/transit/backup --jurisdiction DE"),
    ("key rotate", "new.key --create"),
    ("key revoke", "old.key --key new.key --plan"),
    ("access show", ""),
    ("access set", "--approvals on --totp-roles security-officer"),
    ("approve", "3fa85f6457174562"),
    ("operator totp", ""),
    ("profile ls", ""),
    ("profile show", "netbox"),
    ("backup", "cmdb --tag before-upgrade"),
    ("snapshots", "cmdb"),
    ("show", "cmdb@latest"),
    ("ls", "cmdb@latest dcim_device --limit 20"),
    ("find", "cmdb@latest dcim_site:17 --history"),
    ("diff", "cmdb@2026-12-01T00:00Z cmdb@latest --records"),
    ("drift", "cmdb"),
    ("restore", "cmdb@latest --to postgres://admin@db.acme.example/netbox_restored"),
    ("revert", "cmdb@last-good..cmdb@latest --class dcim_interface --field enabled --to cmdb"),
    ("accept", "cmdb@latest"),
    ("import", "cmdb.sql.gz --source cmdb-dumps --taken 2024-03-05"),
    ("rescue", "--depot /var/lib/strongroom-depot --key keys/DE.key --ls"),
    ("query", "cmdb@latest --format csv"),
    ("export", "cmdb@latest --format jsonl --output cmdb.jsonl"),
    ("verify", "cmdb@latest --read-data"),
    ("forget", "cmdb --plan"),
    ("bundle create", "--output /mnt/offline --volume-size 4GiB"),
    ("bundle verify", "/mnt/offline"),
    ("bundle import", "/mnt/offline --plan"),
    ("drill run", "cmdb"),
    ("drill ls", "--history"),
    ("drill add", "cmdb --every 1w"),
    ("drill rm", "cmdb"),
    ("report compliance", "--from 2026-01-01 --until 2026-03-31 --output q1.html"),
    ("report capacity", "--from 90d"),
    ("report incident", "cmdb --from yesterday"),
    ("console", ""),
    ("hold add", "cmdb --from 2026-01-01 --until 2026-03-31 --reason case-4711"),
    ("hold ls", ""),
    ("erasure add", "cmdb tenancy_contact:17 --reason request-2041"),
    ("erasure ls", ""),
    ("erasure rm", "cmdb tenancy_contact:17"),
    ("hold release", "5f3a09c1 --reason case-closed"),
    ("gc", "--plan"),
    ("policy explain", "cmdb"),
    ("policy lock", "cmdb --policy-key cmdb-policy.key --create-key"),
    ("policy default set", "--tag pii --forbidden US --restore-in EU"),
    ("policy default rm", "--tag pii"),
    ("policy default ls", ""),
    ("policy activate", "--plan"),
    ("policy guards", "on"),
    ("placement", "cmdb --at 2026-03-03 --output evidence.jsonl"),
    ("source erase", "cmdb --plan"),
    ("doctor", ""),
    ("completion", "bash"),
    ("version", ""),
    ("demo", "--keep strongroom-demo"),
    (
        "coordinator init",
        "/var/lib/strongroom-coordinator --name m1 --region eu-central --jurisdiction DE --trust-domain acme.example \
         --listen 0.0.0.0:7411 --advertise m1.acme.example:7411",
    ),
    (
        "coordinator join",
        "/var/lib/strongroom-coordinator --name m2 --listen 0.0.0.0:7411 --advertise m2.acme.example:7411 \
         --token-file member.token --endpoint m1.acme.example:7411",
    ),
    ("coordinator run", "/var/lib/strongroom-coordinator"),
    ("coordinator issuer renew", "--root-key root-key.pem"),
    ("coordinator issuer request", "/var/lib/strongroom-coordinator --output m2-request.pem"),
    ("coordinator issuer sign", "$ISSUER_ID m2-request.pem --root-key root-key.pem --output m2-issuer.pem"),
    ("coordinator issuer install", "/var/lib/strongroom-coordinator m2-issuer.pem"),
    ("coordinator issuer operator", "$OPERATOR_ID --root-key root-key.pem --output ann"),
    ("coordinator members", "--endpoint m1.acme.example:7411 --identity ~/strongroom-operator"),
    ("coordinator transfer", "m2"),
    ("coordinator remove", "m3 --plan"),
    ("coordinator deny-issuer", "$ISSUER_ID --plan"),
    ("coordinator backup", "--output /mnt/offsite/cluster.state"),
    ("coordinator recover", "--plan --survivor /var/lib/strongroom-coordinator"),
    ("coordinator prefer", "eu-central eu-west"),
    ("coordinator commit-rule", "across-regions"),
    ("agent enrol", "/var/lib/strongroom-agent --name db-7 --token-file agent.token --endpoint m1.acme.example:7411"),
    ("agent run", "/var/lib/strongroom-agent"),
    ("agent token", "--for agent --region eu-central --site berlin-1"),
    ("agent ls", ""),
    ("agent revoke", "db-7 --plan"),
    (
        "depot enrol",
        "/var/lib/strongroom-depot --name vault-1 --listen 0.0.0.0:7500 --advertise vault-1.acme.example:7500 \
         --capacity 4TB --token-file depot.token --endpoint m1.acme.example:7411",
    ),
    ("depot run", "/var/lib/strongroom-depot"),
    ("agent rm", "db-7 --plan"),
    ("depot ls", ""),
    ("depot add", "nas /mnt/nas/strongroom"),
    ("depot drain", "vault-1"),
    ("depot mark-lost", "vault-1 --plan"),
    ("depot rm", "vault-1 --plan"),
    ("depot activate", "vault-1"),
    ("depot deletions", "/var/lib/strongroom-depot --withdraw"),
    ("depot scrub", "/var/lib/strongroom-depot"),
    ("operator add", "bob --role auditor"),
    ("operator ls", ""),
    ("operator link", "bob robert.king@example.org"),
    ("operator roles", "bob --role operator"),
    ("operator rm", "bob --plan"),
    ("operator token", "bob --life 15"),
    ("operator enrol", "~/strongroom-operator --token-file bob.token --endpoint m1.acme.example:7411"),
    ("audit verify", "audit.jsonl --key $AUDIT_KEY --earlier audit.checkpoint"),
    ("audit prove", "42"),
    ("audit show", "42"),
    ("audit export", "--output audit.jsonl"),
    ("audit checkpoint", ""),
    ("site add", "berlin-1 --region eu-central --jurisdiction DE"),
    ("site ls", ""),
    ("site rm", "berlin-1 --plan"),
    ("status", "--endpoint m1.acme.example:7411 --identity ~/strongroom-operator"),
    ("schedule set", "cmdb --rpo 1h --every 30m"),
    ("schedule show", "cmdb --toml"),
    ("schedule ls", ""),
    ("schedule next", ""),
    ("schedule run", "cmdb"),
    ("schedule stop", "cmdb"),
    ("schedule pause", "cmdb"),
    ("schedule resume", "cmdb"),
    ("schedule cap", "cmdb 2"),
];

/// How much a page of help shows.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Detail {
    /// `-h`: the common options.
    Short,
    /// `--help` and `help`: all options, with their variables.
    Full,
}

/// The complete definition of the command line, with an example for each command.
pub(crate) fn command() -> Command {
    map_commands(Arguments::command(), "", |command, path| with_example(aliases::apply(command, path), path))
}

/// The definition with the `help` command, which needs no manual page.
pub(super) fn for_parsing() -> Command {
    command().disable_help_subcommand(false)
}

/// The definition from which help is printed.
pub(super) fn for_display(detail: Detail) -> Command {
    let program = groups::apply(map_commands(for_parsing(), "", groups::hide_superseded), detail);
    if detail == Detail::Short { map_commands(program, "", short_help::apply) } else { program }
}

/// Changes a command and all commands below it. A path is the words after the program's name.
fn map_commands(command: Command, path: &str, change: fn(Command, &str) -> Command) -> Command {
    change(command, path).mut_subcommands(|subcommand| {
        let path = format!("{path} {}", subcommand.get_name());
        map_commands(subcommand, path.trim_start(), change)
    })
}

fn with_example(command: Command, path: &str) -> Command {
    match EXAMPLES.iter().find(|(name, _)| *name == path) {
        Some((_, arguments)) => command.after_help(format_example(path, arguments)),
        None => command,
    }
}

/// Formats an example, continuing long lines with a backslash. An option stays on the same line as its value.
fn format_example(path: &str, arguments: &str) -> String {
    let mut lines = Vec::new();
    let mut line = format!("  strongroom {path}");
    let mut words = arguments.split_whitespace().peekable();
    while let Some(word) = words.next() {
        let value = words.next_if(|next| word.starts_with("--") && !next.starts_with("--"));
        let piece = value.map_or_else(|| format!(" {word}"), |value| format!(" {word} {value}"));
        if line.len() + piece.len() + CONTINUATION.len() > EXAMPLE_COLUMNS_MAX {
            lines.push(std::mem::replace(&mut line, "   ".to_owned()) + CONTINUATION);
        }
        line.push_str(&piece);
    }
    lines.push(line);
    format!("Example:\n{}", lines.join("\n"))
}

#[cfg(test)]
mod tests {
    use clap::FromArgMatches as _;

    use super::*;

    /// The visible commands that need no subcommand: the words that select each, and the end of its help.
    fn leaves(command: &Command, prefix: &str) -> Vec<(String, String)> {
        let path = format!("{prefix}{}", command.get_name());
        let own = (path.clone(), command.get_after_help().map_or_default(ToString::to_string));
        let own = (!command.has_subcommands() || command.is_subcommand_negates_reqs_set()).then_some(own);
        let visible = command.get_subcommands().filter(|subcommand| !subcommand.is_hide_set());
        own.into_iter().chain(visible.flat_map(|subcommand| leaves(subcommand, &format!("{path} ")))).collect()
    }

    #[test]
    fn every_command_of_every_program_has_an_example_that_parses() {
        let programs = [
            command(),
            strongroom_agent::daemon::Arguments::command(),
            strongroom_depot::daemon::Arguments::command(),
            strongroom_coordinator::daemon::Arguments::command(),
        ];
        for mut program in programs {
            for (path, text) in leaves(&program, "") {
                assert!(text.starts_with(&format!("Example:\n  {path}")), "`{path}` needs an example: {text:?}");
                assert!(text.lines().all(|line| line.len() <= EXAMPLE_COLUMNS_MAX), "too wide: {text}");
                let example = text.replace("\\\n", "");
                assert_eq!(example.lines().count(), 2, "a backslash is missing: {text}");
                let parsed = program.try_get_matches_from_mut(example.split_whitespace().skip(1));
                assert!(parsed.is_ok(), "{text}\n{parsed:?}");
            }
        }
    }

    #[test]
    fn every_example_belongs_to_one_command() {
        assert_eq!(leaves(&command(), "").len(), EXAMPLES.len());
    }

    #[test]
    fn help_lists_own_options_first_and_the_example_last() {
        let text = command().try_get_matches_from(["strongroom", "restore", "--help"]).unwrap_err().to_string();
        let parts = ["\nOptions:", "--key <", "\nCluster options:", "--timeout", "\nGlobal options:", "\nExample:"];
        assert!(parts.map(|part| text.find(part).expect(part)).is_sorted(), "{text}");
    }

    /// What `-h` prints for a command, at the width that clap uses without a terminal.
    fn short_page(path: &str) -> String {
        let line = format!("strongroom {path} -h");
        let page =
            for_display(Detail::Short).term_width(100).try_get_matches_from(line.split_whitespace()).unwrap_err();
        assert_eq!(page.kind(), clap::error::ErrorKind::DisplayHelp, "{page}");
        page.to_string()
    }

    fn paths(command: &Command, path: String) -> Vec<String> {
        let below = command.get_subcommands().flat_map(|it| paths(it, format!("{path} {}", it.get_name())));
        let mut all: Vec<_> = below.collect();
        all.push(path);
        all
    }

    #[test]
    fn short_help_of_every_command_fits_in_50_lines() {
        let pages = paths(&command(), String::new()).into_iter().map(|path| short_page(&path));
        let long: Vec<_> = pages.filter(|page| page.lines().count() > 50).collect();
        assert!(long.is_empty(), "list the common options in short_help.rs:\n{}", long.join("\n"));
    }

    #[test]
    fn short_help_shows_the_common_options() {
        let unlisted: &[(&str, &[&str])] = &[("up", &["health"]), ("join", &["endpoint"])];
        for (path, flags) in short_help::COMMON.iter().chain(unlisted) {
            let page = short_page(path);
            for flag in *flags {
                assert!(page.split_whitespace().any(|word| word == format!("--{flag}")), "{flag}: {page}");
            }
        }
    }

    #[test]
    fn superseded_commands_are_unlisted_but_keep_their_help_and_reference() {
        let documented = leaves(&command(), "");
        for (path, replacement) in groups::SUPERSEDED {
            let (parent, name) = path.split_once(' ').unwrap();
            assert!(!short_page(parent).contains(&format!("\n  {name} ")), "{path}");
            assert!(short_page(path).contains(&format!("`strongroom {replacement}`")), "{path}");
            assert!(documented.iter().any(|(it, _)| *it == format!("strongroom {path}")), "{path}");
        }
    }

    #[test]
    fn released_names_parse_like_their_replacements() {
        let parsed = |line: &str| {
            let matches = command().try_get_matches_from(format!("strongroom {line}").split(' ')).unwrap();
            format!("{:?}", Arguments::from_arg_matches(&matches).unwrap())
        };
        for (line, released, current) in [
            ("status NAME 5", "--patience", "--timeout"),
            ("restore latest --to sqlite:cmdb.db NAME", "--over", "--replace"),
            ("rescue --depot depot --key DE.key --to sqlite:cmdb.db NAME", "--over", "--replace"),
            ("report capacity NAME 7d", "--to", "--until"),
            ("timeline cmdb NAME 2h", "--since", "--from"),
            ("coordinator backup NAME state", "--out", "--output"),
            ("coordinator NAME", "members", "ls"),
            ("coordinator NAME m3", "remove", "rm"),
            ("depot NAME vault-1", "lose", "mark-lost"),
            ("coordinator recover --plan NAME", "--forsake-majority", "--force-new-cluster"),
        ] {
            assert_eq!(parsed(&line.replace("NAME", released)), parsed(&line.replace("NAME", current)));
        }
    }
}
