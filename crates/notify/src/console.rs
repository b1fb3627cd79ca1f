//! Links notifications to the console.

use reqwest::Url;
use strongroom_core::error::Code;
use strongroom_model::failure::Failure;
use strongroom_model::text;
use strongroom_operations::installation::finding::Finding;
use strongroom_operations::protect::status::model::SourceSeen;
use strongroom_operations::read::suspect::SUSPECT_SNAPSHOT;

use crate::Destination;
use crate::routes::{CONSOLE, RouteChange};
use crate::settings::Target;

/// The change that sets the console's address; `none` removes it.
pub fn change(url: &str) -> Result<RouteChange, Failure> {
    let origin = Url::parse(url)
        .ok()
        .filter(|it| ["http", "https"].contains(&it.scheme()))
        .and_then(|it| Some(it.origin().ascii_serialization()).filter(|origin| it.as_str() == format!("{origin}/")));
    if origin.is_none() && url != "none" {
        // It is not repeated, because it may be a login link.
        return Err(Failure::new(Code::Usage, "the console's address is not valid")
            .advise("Give https://HOST[:PORT], without a path or a login, or `none`."));
    }
    // A route needs a destination, and this one has no file of its own.
    Ok(RouteChange {
        scope: CONSOLE.to_owned(),
        destination: Destination::Heartbeat,
        target: origin.as_deref().map(Target::at),
    })
}

/// Replaces the advice on each suspect snapshot by the address of its incident page.
pub(super) fn link_incidents(console: &str, sources: &[SourceSeen], findings: &mut [Finding]) {
    for finding in findings.iter_mut().filter(|it| it.kind == SUSPECT_SNAPSHOT) {
        let source = sources.iter().find(|it| finding.about.strip_prefix("source ") == Some(&it.name));
        if let Some((name, newest)) = source.and_then(|it| Some((&it.name, it.suspects.listed.first()?.snapshot))) {
            let id = text::short(newest);
            finding.next =
                format!("See what changed, and revert or accept it: {console}/sources/{name}/incident?snapshot={id}");
        }
    }
}
