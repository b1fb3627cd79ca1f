//! `manual`: the manual pages of this program and of the daemons, made from their command lines.

use std::collections::BTreeMap;
use std::io;

use clap::{Command, CommandFactory as _};
use clap_mangen::Man;
use strongroom_core::error::Code;
use strongroom_model::failure::Failure;

use crate::args::{Manual, help};
use crate::exit::Exit;

/// What a section of the manual is for, as `man` numbers it.
const COMMANDS: &str = "1";
const DAEMONS: &str = "8";

/// Writes the pages.
pub(super) fn run(options: &Manual) -> Result<Exit, Failure> {
    let write = || -> io::Result<()> {
        for (name, page) in pages()? {
            std::fs::write(options.folder.join(name), page)?;
        }
        Ok(())
    };
    let what = || format!("the manual can't be written into {}", options.folder.display());
    write().map_err(|error| Failure::because(Code::Usage, what(), error))?;
    Ok(Exit::Done)
}

/// All pages, by the names of their files: one for each program, and one for each of its commands.
fn pages() -> io::Result<BTreeMap<String, Vec<u8>>> {
    let mut pages = BTreeMap::new();
    let daemons = [
        strongroom_agent::daemon::Arguments::command(),
        strongroom_depot::daemon::Arguments::command(),
        strongroom_coordinator::daemon::Arguments::command(),
    ];
    add(&mut pages, built(help::command()), COMMANDS)?;
    for daemon in daemons {
        add(&mut pages, built(daemon), DAEMONS)?;
    }
    Ok(pages)
}

/// Builds the command, which gives its subcommands their page names.
fn built(mut program: Command) -> Command {
    program.build();
    program
}

fn add(pages: &mut BTreeMap<String, Vec<u8>>, command: Command, section: &str) -> io::Result<()> {
    for verb in command.get_subcommands().filter(|verb| !verb.is_hide_set()) {
        add(pages, verb.clone(), section)?;
    }
    let page = Man::new(command).section(section).manual("Strongroom");
    let mut text = Vec::new();
    page.render(&mut text)?;
    pages.insert(page.get_filename(), text);
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn every_program_and_verb_has_a_page() {
        let pages = pages().unwrap();
        for name in ["strongroom.1", "strongroom-source-add.1", "strongroom-agent.8", "strongroom-coordinator-run.8"] {
            let page = String::from_utf8(pages[name].clone()).unwrap();
            assert!(page.contains(".SH SYNOPSIS"), "{name}: {page}");
        }
        assert!(!pages.contains_key("strongroom-manual.1"));
    }
}
