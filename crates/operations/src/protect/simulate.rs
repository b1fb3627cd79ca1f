//! Runs scenario files, and writes an installation as one.

pub mod export;

use std::path::Path;

use strongroom_core::error::Code;
use strongroom_model::failure::{Attempt as _, Failure};
use strongroom_platform::text_file;
pub use strongroom_simulator::{Report, duration_text, html, report, size_text, time_text};
use strongroom_simulator::{SCENARIO_BYTES_MAX, Scenario, Seeds};

/// A simulation to run.
#[derive(Clone, Copy, Debug)]
pub struct SimulateRequest<'a> {
    /// The scenario's file.
    pub scenario: &'a Path,
    /// The only seed to run.
    pub seed: Option<u64>,
    /// The number of seeds, instead of the scenario's.
    pub seeds: Option<u64>,
    /// Where to write the report as a page.
    pub html: Option<&'a Path>,
}

/// Runs a scenario. It needs no installation.
pub fn simulate(request: &SimulateRequest<'_>) -> Result<Report, Failure> {
    let scenario = read(request.scenario)?;
    let seeds = match (request.seed, request.seeds) {
        (Some(seed), _) => Seeds::only(seed),
        (None, None) => scenario.seeds(),
        (None, Some(count)) => scenario
            .first_seeds(count)
            .map_err(|error| Failure::because(Code::Usage, format!("--seeds {count} can't be used"), error))?,
    };
    let canonical = |path: &Path| path.canonicalize().ok();
    if request.html.is_some_and(|path| canonical(path) == canonical(request.scenario)) {
        return Err(Failure::new(Code::Usage, "--html names the scenario itself").advise("Give another file."));
    }
    let report = strongroom_simulator::run(&scenario, seeds);
    if let Some(path) = request.html {
        std::fs::write(path, html(&report)).attempt(|| format!("can't write {}", path.display()))?;
    }
    Ok(report)
}

fn read(path: &Path) -> Result<Scenario, Failure> {
    let read = text_file::read(path, SCENARIO_BYTES_MAX as u64);
    let text = read.attempt(|| format!("can't read {}", path.display())).map_err(|failure| {
        failure.advise("Give the path of a TOML file; `strongroom simulate export` prints one to start from.")
    })?;
    Scenario::parse(&text).map_err(|error| {
        Failure::new(Code::Usage, format!("{}, {error}", path.display()))
            .advise("Correct that line; docs/guides/simulate.md lists the keys.")
    })
}
