//! The `strongroom-agent` binary.

use std::process::ExitCode;

use clap::Parser as _;
use strongroom_agent::daemon::{Arguments, carry_out};
use strongroom_host::program::conclude;

fn main() -> ExitCode {
    strongroom_host::version::set_commit(strongroom_commit::commit!());
    let arguments = Arguments::parse();
    conclude(|machine, notify| carry_out(&arguments.verb, machine, notify))
}
