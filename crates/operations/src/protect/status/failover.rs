//! The findings about regions and depots that do not respond, and about failovers.

use strongroom_model::text::{plural, rough};

use super::model::{DepotSeen, Overview, RegionSeen, SourceSeen};
use crate::installation::finding::Finding;

pub(super) fn findings(overview: &Overview) -> Vec<Finding> {
    // With one region there is nowhere to fail over to, and the findings about its hosts say it all.
    let regions = overview.regions.iter().filter(|_| overview.regions.len() > 1).filter_map(region);
    let sources = overview.sources.iter().flat_map(|it| [no_depot(it), unfinished(it), unsent(it)]).flatten();
    regions.chain(overview.depots.iter().filter_map(depot)).chain(sources).collect()
}

fn region(RegionSeen { name, liveness }: &RegionSeen) -> Option<Finding> {
    let what = format!("it is {liveness}: none of its agents and depots responds");
    let next = format!("See what a failover would do: strongroom failover plan --region {name}");
    (*liveness != "up").then(|| Finding::attention("region_down", format!("region {name}"), what, next))
}

/// A host that was restored from an old image has a certificate that members no longer renew. Only its log shows that.
pub(super) fn if_locked_out(name: &str) -> String {
    format!("If its log says that its certificate has expired, renew it with `strongroom token --renew {name}`.")
}

fn depot(depot: &DepotSeen) -> Option<Finding> {
    let (name, liveness) = (&depot.name, depot.liveness.as_deref().unwrap_or_default());
    let finding = |kind, what: &str, next: &str| Some(Finding::attention(kind, format!("depot {name}"), what, next));
    if depot.is_unresponsive() {
        let what =
            format!("it is {liveness}: the leader has not heard from it for {}", rough(depot.silent_ms.unwrap_or(0)));
        let next = format!(
            "Start it, or check its network. {} If it will not return: strongroom depot rm {name}",
            if_locked_out(name)
        );
        return finding("depot_down", &what, &next);
    }
    match depot {
        DepotSeen { state, .. } if state == "lost" => None,
        DepotSeen { verifying: true, .. } => finding(
            "depot_unverified",
            "it has returned, and its copies count once it has verified them",
            "Wait; if this lasts, check its log.",
        ),
        DepotSeen { free_bytes: Some(0), state, .. } if state == "active" => finding(
            "depot_full",
            "it is full, and accepts no more packs",
            "Free space on its volume, or raise capacity_bytes in its config.toml and restart it.",
        ),
        DepotSeen { flapping: true, .. } => finding(
            "depot_flapping",
            "it has been down twice within an hour, so other depots are preferred",
            "Check its host and network.",
        ),
        _ => None,
    }
}

fn no_depot(source: &SourceSeen) -> Option<Finding> {
    let what = match source.copies_available.filter(|_| !source.disabled)? {
        0 => {
            "no depot that its policy allows is up and has space, so new snapshots wait in its agent's spool".to_owned()
        }
        copies => format!(
            "too few depots that its policy allows are up and have space, so new snapshots get {} and are not protected",
            plural(copies.into(), "copy", "copies")
        ),
    };
    let next =
        "Start its depots, free space, or add one in its jurisdictions: strongroom token --site SITE --roles depot";
    Some(Finding::attention("no_compliant_depot", format!("source {}", source.name), what, next))
}

fn unfinished(source: &SourceSeen) -> Option<Finding> {
    let (name, moving) = (&source.name, source.moving.as_ref()?);
    let command = moving
        .region
        .as_ref()
        .map_or_else(|| format!("source move {name}"), |region| format!("failover run --region {region}"));
    let (what, or_stop) = if moving.phase == "adopted" {
        (format!("it has moved to agent {}, which has not taken its first backup yet", moving.to), String::new())
    } else {
        let what = format!("it is {} on its way to agent {}, and is not backed up", moving.phase, moving.to);
        (what, format!(". To give it back: strongroom failover stop --source {name}"))
    };
    let next = format!("If the command has ended, run it again on that host: strongroom {command} --key FILE{or_stop}");
    Some(Finding::attention("move_unfinished", format!("source {name}"), what, next))
}

fn unsent(source: &SourceSeen) -> Option<Finding> {
    let (name, unsent) = (&source.name, source.unsent.as_ref()?);
    let count = plural(unsent.snapshots, "snapshot", "snapshots");
    let what = format!("its former agent {} holds {count} that no depot has or will accept", unsent.agent);
    let next = format!(
        "On that host, restore what you need (strongroom snapshots {name} --from-agent DIR), then run: strongroom failover discard {name}"
    );
    Some(Finding::attention("unsent_snapshots", format!("source {name}"), what, next))
}
