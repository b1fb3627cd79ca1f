//! Generates the configuration reference from the doc comments of the structs that the files are parsed into.

use super::{row, workspace};

const INTRODUCTION: &str = "# Configuration

All files are TOML in UTF-8 or UTF-16, and an unknown key is an error. A daemon's `config.toml` is written when the daemon is set up, \
holds no secrets, and is read at every start. A key in bytes also takes a size such as `\"16GiB\"`, and a key in seconds \
of a daemon or a room also takes a duration such as `\"10m\"`.
";
const APPLY: &str = "crates/apply/src/file.rs";
const PLAYBOOK: &str = "crates/drill/src/playbook.rs";
const ACCESS_CHECKS: &str = "crates/drill/src/access_spec.rs";
const CONSOLE: &str = "console/src/settings.rs";
const POLICY: &str = "crates/core/src/contract.rs";
const CALENDAR: &str = "crates/core/src/contract/calendar.rs";

/// Each section: its heading and introduction, and the file and name of its struct.
const SECTIONS: &[(&str, &str, &str)] = &[
    (
        "## Installation\n\nThe file that `strongroom apply` reads and `strongroom config show` prints. Paths are relative to \
         the file; a path in a URL is relative to the current directory.",
        APPLY,
        "Document",
    ),
    ("### `[sites.NAME]`", APPLY, "SiteEntry"),
    ("### `[sources.NAME]`", APPLY, "SourceEntry"),
    ("### `[failover]`", "crates/operations/src/protect/failover/settings.rs", "SettingsUpdate"),
    ("### `[notifications]`", APPLY, "NotificationsEntry"),
    ("### `[notifications.sources.NAME]`", APPLY, "RecipientsEntry"),
    ("## Playbook\n\nThe file that `strongroom drill run` and `strongroom drill add` read.", PLAYBOOK, "Playbook"),
    ("### `[[target]]`", PLAYBOOK, "TargetSpec"),
    ("### `[[query]]`", PLAYBOOK, "QueryCheck"),
    ("### `[[command]]`", PLAYBOOK, "CommandCheck"),
    ("### `[[ldap_bind]]`", ACCESS_CHECKS, "LdapBindCheck"),
    ("### `[[saml]]`", ACCESS_CHECKS, "SamlCheck"),
    (
        "## Console\n\nThe file that `strongroom console --settings` or `strongroom up --console-settings` names.",
        CONSOLE,
        "Settings",
    ),
    ("### `[oidc]`", CONSOLE, "Oidc"),
    ("### `[ldap]`", CONSOLE, "Ldap"),
    ("### `[targets.SOURCE]`", CONSOLE, "Target"),
    ("### `[restore_targets.NAME]`", CONSOLE, "RestoreTarget"),
    ("## Command line\n\nThe file that `--config` names. All keys are optional.", "cli/src/config.rs", "Config"),
    (
        "## Room\n\n`ROOM/agent.toml`, for the backups of a room. The file and all keys are optional.",
        "node/src/room/agent_settings.rs",
        "Document",
    ),
    ("## Agent\n\n`config.toml` in the agent's directory.", "agent/src/daemon/settings.rs", "Settings"),
    (
        "## Hooks\n\n`[hooks.SOURCE]` in the file of an agent or a room. A hook is a list of a program and its \
         arguments, and runs without a shell.",
        "agent/src/hooks/table.rs",
        "HookTable",
    ),
    ("## Depot\n\n`config.toml` in the depot's directory.", "depot/src/daemon/settings.rs", "Settings"),
    ("## Coordinator\n\n`config.toml` in the member's directory.", "coordinator/src/daemon/settings.rs", "Settings"),
    ("## Policy\n\nThe document that `strongroom schedule show SOURCE --toml` prints.", POLICY, "BackupPolicy"),
    ("### `[cadence.every]`", CALENDAR, "Every"),
    ("### `[cadence.calendar]`", CALENDAR, "Calendar"),
    ("### `[[windows]]` and `[blackouts.weekly]`", CALENDAR, "Window"),
    ("### `[blackouts.once]`", CALENDAR, "Span"),
    ("### `[retention]`", POLICY, "Retention"),
    ("### `[retries]`", POLICY, "Retries"),
];

/// The lines of the page.
pub(super) fn page() -> Vec<String> {
    let mut lines = vec![INTRODUCTION.to_owned()];
    for (heading, file, name) in SECTIONS {
        let source = std::fs::read_to_string(workspace().join(file)).unwrap();
        lines.push(format!("{heading}\n\n| Key | Description |\n|---|---|\n{}\n", rows(&source, name).join("\n")));
    }
    lines
}

/// One row for each field of a struct, in a file that rustfmt has formatted.
fn rows(source: &str, name: &str) -> Vec<String> {
    let (_, body) = source.split_once(&format!("struct {name} {{\n")).expect(name);
    let (mut rows, mut comment) = (Vec::new(), Vec::new());
    let mut lines = body.lines().take_while(|line| *line != "}").map(str::trim);
    while let Some(line) = lines.next() {
        assert!(!line.contains("serde(rename"), "{name}: a key must have the name of its field");
        if let Some(text) = line.strip_prefix("/// ") {
            comment.push(text);
        } else if line == "#[serde(skip)]" {
            comment.clear();
            lines.next();
        } else if let Some((field, _)) = line.split_once(": ").filter(|_| !line.starts_with('#')) {
            let key = field.rsplit(' ').next().unwrap();
            assert!(!comment.is_empty(), "{name}.{key} needs a doc comment");
            rows.push(row(&format!("`{key}`"), &std::mem::take(&mut comment).join(" ")));
        }
    }
    rows
}
