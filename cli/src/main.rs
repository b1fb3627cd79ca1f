//! The operator's command: reads the command line, runs one command, and converts its result into an exit code.

mod app;
mod args;
mod commands;
mod config;
mod exit;
mod passphrase;
#[cfg(test)]
mod reference;
mod render;
mod stopwatch;

use std::process::ExitCode;

use crate::app::App;
use crate::args::parse::parse;
use crate::render::Output;

fn main() -> ExitCode {
    strongroom_host::version::set_commit(strongroom_commit::commit!());
    let arguments = match parse() {
        Ok(arguments) => arguments,
        Err(error) => return ExitCode::from(render::error::usage(&error)),
    };
    let output = Output::new(&arguments.global, &arguments.verb);
    let ended = App::new(&arguments.global, output.clone()).and_then(|app| commands::run(&arguments.verb, &app));
    if let Some(warning) = strongroom_operations::installation::secret::aws_profile_warning() {
        output.warn(warning);
    }
    match ended {
        Ok(exit) => exit.into(),
        Err(failure) => {
            output.failure(&failure);
            ExitCode::from(failure.code().exit())
        }
    }
}
