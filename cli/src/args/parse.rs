//! Parses the command line so that a flag overrides a variable, even one that belongs to another option.

use std::path::PathBuf;

use clap::error::ErrorKind;
use clap::parser::ValueSource;
use clap::{Arg, ArgMatches, Command, FromArgMatches as _};
use strongroom_node::selection;

use super::Arguments;
use super::help::{self, Detail, command};

/// What a command line implies beyond the values of its options.
#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct Implied {
    /// The command can remove or overwrite something.
    pub(crate) is_destructive: bool,
    /// The endpoint was given as a flag.
    pub(crate) has_endpoint_flag: bool,
}

/// Parses the arguments of this process.
pub(crate) fn parse() -> Result<Arguments, clap::Error> {
    let mut matches = help::for_parsing().try_get_matches().map_err(with_help_layout)?;
    let overridden = overridden_variables(&matches);
    if !overridden.is_empty() {
        matches = without_variables(command(), &overridden).try_get_matches()?;
    }
    let (name, options) = innermost(&matches);
    let is_destructive = name == "rm" || has(options, "yes");
    let has_endpoint_flag = source(options, "endpoint") == Some(ValueSource::CommandLine);
    let mut arguments = Arguments::from_arg_matches_mut(&mut matches).map_err(|error| error.format(&mut command()))?;
    arguments.global.implied = Implied { is_destructive, has_endpoint_flag };
    Ok(arguments)
}

/// Parses the value of `--delete-after` into seconds. A bare number is refused, because seconds would protect nothing.
pub(super) fn deletion_delay(text: &str) -> Result<u32, String> {
    let seconds = strongroom_core::time::parse_seconds(text).and_then(|it| u32::try_from(it).ok());
    seconds.filter(|it| *it > 0).ok_or_else(|| "give a duration with its unit, such as 7d or 36h".to_owned())
}

/// Renders a page of help again with the layout that was requested. Other errors stay as they are.
fn with_help_layout(error: clap::Error) -> clap::Error {
    let has_word = |word: &str| std::env::args_os().any(|argument| argument == word);
    let detail = match error.kind() {
        ErrorKind::DisplayHelp if has_word("--help") || !has_word("-h") => Detail::Full,
        ErrorKind::DisplayHelp | ErrorKind::DisplayHelpOnMissingArgumentOrSubcommand => Detail::Short,
        _ => return error,
    };
    help::for_display(detail).try_get_matches().err().unwrap_or(error)
}

/// The variables that describe a cluster, if `--room` names another installation.
fn overridden_variables(matches: &ArgMatches) -> Vec<&'static str> {
    let (_, options) = innermost(matches);
    // Commands that enrol have an endpoint too, but no timeout, and they use no room.
    let has_both = source(matches, "room") == Some(ValueSource::CommandLine)
        && source(options, "endpoint") == Some(ValueSource::EnvVariable)
        && has(options, "patience");
    let Some(room) = matches.get_one::<PathBuf>("room").filter(|_| has_both) else { return Vec::new() };
    // Beside stand-alone daemons, the directory holds only the settings of notifications.
    if matches.subcommand_name() == Some("notify") && !selection::is_installation(room) {
        return Vec::new();
    }
    let mut variables = vec!["STRONGROOM_ENDPOINT"];
    let identity = options.try_get_one::<PathBuf>("identity").ok().flatten();
    if !selection::shares_credentials(room, identity.map(PathBuf::as_path)) {
        variables.extend(["STRONGROOM_IDENTITY", "STRONGROOM_TOTP", "STRONGROOM_AGENT", "STRONGROOM_KEYRING"]);
        variables.extend(selection::has_default_key(room).then_some("STRONGROOM_KEY"));
    }
    variables
}

fn without_variables(command: Command, variables: &[&str]) -> Command {
    let is_named = |option: &Arg| option.get_env().is_some_and(|name| variables.iter().any(|it| name == *it));
    command
        .mut_args(|option| if is_named(&option) { option.env(None) } else { option })
        .mut_subcommands(|subcommand| without_variables(subcommand, variables))
}

/// The name and the options of the subcommand that runs.
fn innermost(matches: &ArgMatches) -> (&str, &ArgMatches) {
    let mut found = ("", matches);
    while let Some(subcommand) = found.1.subcommand() {
        found = subcommand;
    }
    found
}

/// Whether the command has an option, and the option a value or a default.
fn has(options: &ArgMatches, id: &str) -> bool {
    options.ids().any(|it| it == id)
}

fn source(options: &ArgMatches, id: &str) -> Option<ValueSource> {
    has(options, id).then(|| options.value_source(id))?
}
