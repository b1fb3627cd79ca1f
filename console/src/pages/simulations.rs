//! The results of the failure scenarios in the console's directory for them.

use std::path::PathBuf;

use maud::html;
use strongroom_core::error::Code;
use strongroom_model::failure::Failure;
use strongroom_operations::protect::simulate::{self, SimulateRequest};

use super::widgets::empty;
use super::{Context, layout};
use crate::http::{Response, link};

/// The scenarios by name.
fn scenarios(context: &Context<'_>) -> Result<Vec<(String, PathBuf)>, Failure> {
    let Some(directory) = &context.console.settings.simulations else { return Ok(Vec::new()) };
    let entries = std::fs::read_dir(directory).map_err(|error| {
        Failure::because(Code::VolumeFailed, "the directory of scenarios can't be read", error)
            .advise("Correct `simulations` in the console's settings.")
    })?;
    let named = |path: PathBuf| Some((path.file_name()?.to_str()?.strip_suffix(".toml")?.to_owned(), path));
    let mut all: Vec<_> = entries.flatten().filter_map(|entry| named(entry.path())).collect();
    all.sort();
    Ok(all)
}

pub(crate) fn list(context: &Context<'_>) -> Result<Response, Failure> {
    let all = scenarios(context)?;
    let chosen = context.field("scenario").or(all.first().map(|(name, _)| name.as_str()));
    let hint = "Write one with `strongroom simulate export`, add faults to it, and name its directory as `simulations` in the console's settings.";
    let markup = html! { @match chosen {
        None => (empty("No scenario yet", hint)),
        Some(chosen) => {
            nav.tabs aria-label="Scenarios" { @for (name, _) in &all {
                a href=(link("/simulations", [("scenario", name.as_str())])) aria-current=[(name == chosen).then_some("page")] { (name) }
            } }
            iframe.result sandbox="" title={ "Result of " (chosen) } src=(link("/simulations/result", [("scenario", chosen)])) {}
        },
    } };
    Ok(layout::page(context, "Simulations", "Failures, rehearsed on a model of the cluster.", &markup))
}

pub(crate) fn result(context: &Context<'_>) -> Result<Response, Failure> {
    let found = scenarios(context)?.into_iter().find(|(name, _)| context.field("scenario") == Some(name));
    let found = found
        .ok_or_else(|| Failure::new(Code::NotFound, "there is no such scenario").advise("Choose one of those above."));
    let report = found.and_then(|(_, path)| {
        simulate::simulate(&SimulateRequest { scenario: &path, seed: None, seeds: None, html: None })
    });
    Ok(Response::document(
        report.map_or_else(|failure| layout::failure(&failure).into_string(), |report| simulate::html(&report)),
    ))
}
