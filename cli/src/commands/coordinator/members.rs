//! `coordinator members`: who belongs to a group, as its leader sees it.

use serde::Serialize;
use strongroom_model::failure::Failure;
use strongroom_operations::installation::coordinator::Coordinator;
use strongroom_operations::installation::coordinator::members::{MemberRow, Membership};

use crate::app::App;
use crate::args::coordinator::Cluster;
use crate::exit::Exit;
use crate::render::json::Schema;
use crate::render::table::Table;

#[derive(Serialize, schemars::JsonSchema)]
pub(crate) struct GroupDocument<'a> {
    #[schemars(pattern("^[0-9a-f]+$"))]
    cluster: &'a str,
    epoch: u64,
    term: u64,
    /// The member that leads.
    #[schemars(pattern("^[0-9a-f]+$"))]
    leader: &'a str,
    members: Vec<MemberRow<'a>>,
}

/// Lists the members.
pub(super) fn list(cluster: &Cluster, app: &App) -> Result<Exit, Failure> {
    let group = Membership::read(&mut Coordinator::look(&app.at(cluster))?)?;
    let rows = group.rows();
    let mut table = Table::new(&["member", "name", "region", "type", "address", "#behind"]);
    for row in &rows {
        let part = if row.leads { "leader" } else { row.part };
        table.row([row.member, row.name, row.region, part, row.address, &row.behind.to_string()]);
    }
    app.output.table(&table);
    let (cluster, epoch) = (group.status.cluster.as_str(), group.status.epoch);
    let term = group.status.standing.as_ref().map_or(0, |standing| standing.term);
    app.output.document(Schema::Members, &GroupDocument { cluster, epoch, term, leader: &group.leader, members: rows });
    Ok(Exit::Done)
}
