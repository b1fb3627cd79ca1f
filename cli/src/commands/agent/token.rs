//! `agent token`, and the tokens of operators.

use std::time::Duration;

use serde::Serialize;
use strongroom_core::error::Code;
use strongroom_model::failure::Failure;
use strongroom_operations::installation::coordinator::Coordinator;
use strongroom_operations::installation::coordinator::tokens::{self, Wanted};

use crate::app::App;
use crate::args::agent::{AgentToken, Joins};
use crate::exit::Exit;
use crate::render::json::Schema;
use crate::render::text;

/// A token that was made.
#[derive(Serialize, schemars::JsonSchema)]
pub(crate) struct TokenDocument<'a> {
    id: String,
    /// The token to give to the joining host. It is secret until it is used.
    #[serde(skip_serializing_if = "Option::is_none")]
    token: Option<&'a str>,
    #[schemars(extend("enum" = ["agent", "depot", "member", "operator"]))]
    role: &'a str,
    region: &'a str,
    life_ms: u64,
    /// Whether the change was made; false for a plan.
    done: bool,
}

/// Runs `agent token`.
pub(super) fn run(options: &AgentToken, app: &App) -> Result<Exit, Failure> {
    if options.renew.is_none() && options.joins != Joins::Member && options.site.is_none() {
        let failure = Failure::new(Code::Usage, "a token for an agent or a depot requires a site");
        return Err(failure.advise("Give --site NAME."));
    }
    let role = match options.joins {
        Joins::Agent => "agent",
        Joins::Depot => "depot",
        Joins::Member => "member",
    };
    let mut group = Coordinator::open(&app.at(&options.asked.cluster))?;
    let text = |word: &Option<String>| word.clone().unwrap_or_default();
    let wanted = match &options.renew {
        Some(name) => tokens::renewed(&mut group, role, name)?,
        None => Wanted {
            region: text(&options.region),
            site: text(&options.site),
            name: text(&options.name),
            ..Wanted::default()
        },
    };
    mint(&mut group, &Wanted { role, life: options.life, ..wanted }, options.asked.plan, app)
}

/// Makes a token, unless it is to be shown only.
pub(crate) fn mint(group: &mut Coordinator, wanted: &Wanted, plan: bool, app: &App) -> Result<Exit, Failure> {
    let Wanted { role, region, .. } = wanted;
    let token = tokens::generate(group, app)?;
    let life_ms = text::ms(Duration::from_secs(wanted.life * 60));
    let document = |text, done| TokenDocument { id: token.id().to_string(), token: text, role, region, life_ms, done };
    let who = if wanted.name.is_empty() { format!("one {role}") } else { format!("{role} {}", wanted.name) };
    if plan {
        app.output.say(format!("Would create a single-use token with which {who} can join in {region}."));
        app.output.document(Schema::Token, &document(None, false));
        return Ok(Exit::Done);
    }
    tokens::register(group, &token, wanted)?;
    let shown = token.to_text();
    app.output.result(shown.as_str());
    let life = wanted.life;
    app.output.say(format!("{who} can join with this token, once, within {life} minutes. Keep it secret until then."));
    if !wanted.renews.is_empty() || *role == "operator" {
        app.output.say("Using the token revokes all earlier certificates of this name.");
    }
    app.output.document(Schema::Token, &document(Some(shown.as_str()), true));
    Ok(Exit::Done)
}
