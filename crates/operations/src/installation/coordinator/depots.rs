//! Lists depots, changes their state, and removes lost ones.

use strongroom_core::error::Code;
use strongroom_failover::detector::Liveness;
use strongroom_model::failure::Failure;
use strongroom_proto::operators::v1::execute_request::Command;
use strongroom_proto::operators::v1::row::Row;
use strongroom_proto::operators::v1::{DepotRow, Listing, RemoveDepot, SetDepotState};

use super::forecast::Forecast;
use super::{Coordinator, rows};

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

/// The depot with a name, if it may be removed: it is marked as lost, or down.
pub fn plan_removal(coordinator: &mut Coordinator, name: &str) -> Result<DepotRow, Failure> {
    let row = named(coordinator, name)?;
    if row.state != "lost" && Forecast::read(coordinator)?.depot_health(&row.depot).liveness != Liveness::Down {
        let what = format!("the depot {name} is {} and not down, and its copies count", row.state);
        let next = format!(
            "A stopped depot is down after 20 seconds. To give up its copies now, first run: strongroom depot mark-lost {name}"
        );
        return Err(Failure::new(Code::GroupRefused, what).advise(next));
    }
    Ok(row)
}

/// Marks a depot as lost if it is not, and forgets it.
pub fn remove(coordinator: &mut Coordinator, row: &DepotRow) -> Result<(), Failure> {
    if row.state != "lost" {
        set_state(coordinator, row, "lost")?;
    }
    let removal = RemoveDepot { depot: rows::bytes(&row.depot)? };
    coordinator
        .execute(Command::RemoveDepot(removal), &format!("the depot {} is marked as lost, but not removed", row.name))
}
