//! `version`.

use serde::Serialize;
use strongroom_core::features::FeatureLevel;
use strongroom_host::version;

use crate::app::App;
use crate::exit::Exit;
use crate::render::json::Schema;

#[derive(Serialize, schemars::JsonSchema)]
#[expect(clippy::struct_field_names, reason = "the fields are released JSON keys")]
pub(crate) struct Version {
    name: &'static str,
    version: &'static str,
    /// The first eight digits of the git commit; null if the build did not know it.
    commit: Option<&'static str>,
    /// The newest feature level that this program supports.
    feature_level: u32,
}

/// Prints the version.
pub(super) fn run(app: &App) -> Exit {
    let version = Version {
        name: "strongroom",
        version: version::NUMBER,
        commit: version::commit(),
        feature_level: FeatureLevel::SUPPORTED.0,
    };
    app.output.result(format!("{} {}", version.name, version::description()));
    app.output.document(Schema::Version, &version);
    Exit::Done
}
