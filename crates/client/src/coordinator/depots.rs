//! Lists depots, and changes their state.

use strongroom_core::error::Code;
use strongroom_proto::operators::v1::execute_request::Command;
use strongroom_proto::operators::v1::row::Row;
use strongroom_proto::operators::v1::{DepotRow, Listing, SetDepotState};

use super::Coordinator;
use crate::failure::Failure;

/// Lists the depots.
pub fn depots(coordinator: &mut Coordinator) -> Result<Vec<DepotRow>, Failure> {
    let rows = coordinator.list(Listing::Depots, "can't list the depots")?;
    Ok(rows.into_iter().filter_map(|row| if let Row::Depot(row) = row { Some(row) } else { None }).collect())
}

/// The depot with a name.
pub fn named(coordinator: &mut Coordinator, name: &str) -> Result<DepotRow, Failure> {
    depots(coordinator)?.into_iter().find(|row| row.name == name).ok_or_else(|| {
        Failure::new(Code::NotFound, format!("the cluster has no depot {name}"))
            .advise("List them with `strongroom depot ls`.")
    })
}

/// Sets a depot's state: `active`, `draining` or `lost`.
pub fn set_state(coordinator: &mut Coordinator, row: &DepotRow, to: &str) -> Result<(), Failure> {
    let name = &row.name;
    let depot = hex::decode(&row.depot).map_err(|_| Failure::new(Code::GroupRefused, "the depot has an invalid id"))?;
    let state = SetDepotState { depot, from: row.state.clone(), to: to.to_owned() };
    coordinator.execute(Command::SetDepotState(state), &format!("the depot {name} is still {}", row.state))
}
