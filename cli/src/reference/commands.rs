//! Generates the command reference from the definition of the command line.

use clap::builder::PossibleValue;
use clap::{Arg, Command};

use super::row;
use crate::args::help::{self, CLUSTER_OPTIONS};

const INTRODUCTION: &str = "# Commands

A flag overrides its environment variable, and both override the [configuration file](configuration.md). \
`strongroom help COMMAND` prints the same text, and `strongroom COMMAND -h` only the common options.

## Global options

Every command accepts these.
";

/// The lines of the page.
pub(super) fn page() -> Vec<String> {
    let mut root = help::command();
    root.build();
    let mut lines = vec![INTRODUCTION.to_owned()];
    lines.extend(table(root.get_arguments().filter(|argument| argument.is_global_set())));
    lines.push("## Cluster options\n\nCommands that can address a cluster accept these.\n".to_owned());
    lines.extend(table(root.find_subcommand("restore").unwrap().get_arguments().filter(|arg| is_cluster_option(arg))));
    for command in root.get_subcommands() {
        describe(command, "strongroom", &mut lines);
    }
    lines
}

fn is_cluster_option(argument: &Arg) -> bool {
    argument.get_help_heading() == Some(CLUSTER_OPTIONS)
}

fn describe(command: &Command, parent: &str, lines: &mut Vec<String>) {
    if command.is_hide_set() || command.get_name() == "help" {
        return;
    }
    let path = format!("{parent} {}", command.get_name());
    let about = command.get_long_about().or_else(|| command.get_about()).unwrap().to_string();
    lines.push(format!("## `{path}`\n\n{}.\n", about.trim_end_matches('.')));
    lines.extend(command.get_visible_aliases().map(|alias| format!("Alias: `{parent} {alias}`.\n")));
    let is_own = |argument: &&Arg| {
        !argument.is_global_set()
            && !is_cluster_option(argument)
            && !["help", "version"].contains(&argument.get_id().as_str())
    };
    lines.extend(table(command.get_arguments().filter(is_own)));
    if command.get_arguments().any(is_cluster_option) {
        lines.push("Accepts the [cluster options](#cluster-options).\n".to_owned());
    }
    if let Some(example) = command.get_after_help() {
        let example = example.to_string();
        let example: Vec<_> = example.lines().skip(1).map(|line| line.strip_prefix("  ").unwrap()).collect();
        lines.push(format!("```sh\n{}\n```\n", example.join("\n")));
    }
    for subcommand in command.get_subcommands() {
        describe(subcommand, &path, lines);
    }
}

fn table<'a>(arguments: impl Iterator<Item = &'a Arg>) -> Option<String> {
    let visible = arguments.filter(|argument| !argument.is_hide_set());
    let rows: Vec<_> = visible.map(|argument| row(&format!("`{argument}`"), &description(argument))).collect();
    (!rows.is_empty()).then(|| format!("| Argument | Description |\n|---|---|\n{}\n", rows.join("\n")))
}

fn description(argument: &Arg) -> String {
    let help = argument.get_long_help().or_else(|| argument.get_help()).map_or_default(ToString::to_string);
    let mut sentences = vec![help.trim_end_matches('.').to_owned()];
    if argument.get_action().takes_values() {
        let choices = argument.get_possible_values();
        let choices: Vec<_> = choices
            .iter()
            .filter(|it| !it.is_hide_set() && !argument.is_hide_possible_values_set())
            .map(PossibleValue::get_name)
            .collect();
        sentences.extend((!choices.is_empty()).then(|| format!("One of `{}`", choices.join("`, `"))));
        sentences.extend(argument.get_default_values().first().map(|value| format!("Default: `{}`", value.display())));
    }
    sentences.extend(argument.get_env().map(|name| format!("Environment: `{}`", name.display())));
    sentences.extend(argument.get_all_aliases().map(|aliases| format!("Alias: `--{}`", aliases.join("`, `--"))));
    sentences.retain(|sentence| !sentence.is_empty());
    sentences.join(". ") + "."
}
