//! `profile ls`, `profile show`.

use serde::Serialize;
use strongroom_backup::snapshot::profile::known_profiles;
use strongroom_core::profile::Profile;
use strongroom_model::failure::{Attempt as _, Failure};
use strongroom_operations::read::events::profile_or_inferred;

use crate::app::App;
use crate::args::ProfileShow;
use crate::exit::Exit;
use crate::render::json::Schema;
use crate::render::table::Table;

/// A profile for programs.
#[derive(Serialize, schemars::JsonSchema)]
pub(crate) struct ProfileDocument<'a> {
    profile: String,
    product: String,
    about: String,
    /// The product versions that it supports.
    covers: String,
    rules: usize,
    /// The text of the profile.
    #[serde(skip_serializing_if = "Option::is_none")]
    toml: Option<&'a str>,
}

impl<'a> ProfileDocument<'a> {
    fn new(profile: Profile, toml: Option<&'a str>) -> Self {
        let rules = profile.classes.len();
        Self {
            profile: profile.name,
            product: profile.product,
            about: profile.about,
            covers: profile.covers,
            rules,
            toml,
        }
    }
}

/// Lists the profiles that come with the program.
pub(super) fn ls(app: &App) -> Result<Exit, Failure> {
    let mut table = Table::new(&["name", "product", "covers"]);
    let mut documents = Vec::new();
    for known in known_profiles() {
        let profile = known.parse().attempt(|| format!("the profile {} can't be used", known.name))?;
        table.row([known.name, &profile.product, &profile.covers]);
        documents.push(ProfileDocument::new(profile, None));
    }
    app.output.table(&table);
    app.output.documents(Schema::Profile, &documents);
    Ok(Exit::Done)
}

/// Prints a profile as it can be changed and given as a file.
pub(super) fn show(options: &ProfileShow, app: &App) -> Result<Exit, Failure> {
    let (profile, text) = profile_or_inferred(&app.reading(&options.stored), &options.profile)?;
    app.output.result(text.trim_end());
    app.output.document(Schema::Profile, &ProfileDocument::new(profile, Some(&text)));
    Ok(Exit::Done)
}
