//! The standalone coordinator binary, for hosts that run no other role.

use std::io::Write as _;
use std::process::ExitCode;
use std::sync::Arc;

use clap::Parser as _;
use mimalloc::MiMalloc;
use strongroom_coordinator::daemon::process::run_verb;
use strongroom_coordinator::daemon::{Arguments, Machine};
use strongroom_host::program::start_log;
use strongroom_host::{Notify, chain_of};
use strongroom_platform::clock::SystemClock;
use strongroom_platform::rng::SystemEntropy;

/// Uses mimalloc, because a member allocates and frees many small objects on several threads. With the system
/// allocator, that takes a fifth of the member's time (`docs/design/decisions/coordinator.md`).
#[global_allocator]
static ALLOCATOR: MiMalloc = MiMalloc;

fn main() -> ExitCode {
    strongroom_host::version::set_commit(strongroom_commit::commit!());
    let arguments = Arguments::parse();
    start_log(tracing::Level::INFO, false);
    let notify = Notify::of_this_process();
    let machine = Machine { clock: Arc::new(SystemClock), entropy: Arc::new(SystemEntropy) };
    match run_verb(&arguments.verb, &machine, &notify) {
        Ok(done) => {
            for line in done.lines {
                // A closed stdout is not a failure.
                let _ = writeln!(std::io::stdout(), "{line}");
            }
            ExitCode::SUCCESS
        }
        Err(error) => {
            let code = error.code();
            // Ignore a failed write to stderr, because there is nowhere left to report it.
            let _ = writeln!(std::io::stderr(), "error {code}: {}\n  next: {}", chain_of(&error), code.remedy());
            ExitCode::from(code.exit())
        }
    }
}
