//! Gives options, variables and commands with the same meaning the same name. The released names remain as aliases.

use clap::{Arg, Command};

/// The command or group of commands, the released flag, and the documented one.
const FLAGS: &[(&str, &str, &str)] =
    &[("report", "to", "until"), ("timeline", "since", "from"), ("coordinator backup", "out", "output")];

/// The released variable, and the one that is named after its flag.
const VARIABLES: &[(&str, &str)] =
    &[("STRONGROOM_PATIENCE", "STRONGROOM_TIMEOUT"), ("STRONGROOM_OVER", "STRONGROOM_REPLACE")];

/// A command, and the name that the same action has in other groups.
const COMMANDS: &[(&str, &str)] = &[("coordinator members", "ls"), ("coordinator remove", "rm")];

/// Applies the tables to one command.
pub(super) fn apply(command: Command, path: &str) -> Command {
    command
        .visible_aliases(COMMANDS.iter().filter(|(name, _)| *name == path).map(|(_, alias)| *alias))
        .mut_args(|option| rename_variable(rename_flag(option, path)))
}

fn rename_flag(option: Arg, path: &str) -> Arg {
    match FLAGS.iter().find(|(group, released, _)| path.starts_with(group) && option.get_long() == Some(released)) {
        Some(&(_, released, documented)) => option.long(documented).visible_alias(released),
        None => option,
    }
}

/// clap reads one variable for each option, so the released one is kept only if it alone is set.
fn rename_variable(option: Arg) -> Arg {
    let names = VARIABLES.iter().find(|(released, _)| option.get_env().is_some_and(|name| name == *released));
    let Some(&(released, documented)) = names else { return option };
    let is_set = |name| std::env::var_os(name).is_some();
    let (used, other) =
        if is_set(released) && !is_set(documented) { (released, documented) } else { (documented, released) };
    let help = option.get_long_help().or(option.get_help()).map_or_default(ToString::to_string);
    option.env(used).long_help(format!("{}. {other} also sets it", help.trim_end_matches('.')))
}
