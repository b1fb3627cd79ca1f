//! An operator's roles can be limited to certain sources, called a scope. This module checks whether a command stays
//! within that scope.

use strongroom_access::Scope;
use strongroom_access::messages::Change;

use crate::state::access::ChangeAccess;
use crate::state::access::query::{covers, covers_all, covers_request};
use crate::state::{Command, Rows, Unreadable, query};

/// Whether an operator who is limited to the sources in `scope` stays within them with `command`. No scope covers a
/// command that affects the whole cluster.
pub fn covers_command(rows: &Rows, scope: &Scope, command: &Command) -> Result<bool, Unreadable> {
    let source = match command {
        Command::OpenSession(_)
        | Command::ChangeAccess(ChangeAccess(Change::EnrolTotp { .. } | Change::VerifyTotp(_))) => {
            return Ok(true);
        }
        Command::RegisterSource(it) => return Ok(scope.covers(it.source, it.contract.contract().environment.as_ref())),
        // The new backup policy must not move the source to an environment outside the scope.
        Command::SetContract(it) if !scope.covers(it.source, it.contract.contract().environment.as_ref()) => None,
        Command::FinishRun(it) => query::run(rows, &it.run)?.map(|run| run.plan.source),
        Command::ReportPointRestore(it) => query::snapshot(rows, &it.report.snapshot)?.map(|snapshot| snapshot.source),
        Command::ReportRestore(it) => query::snapshot(rows, &it.snapshot)?.map(|snapshot| snapshot.source),
        Command::ChangeAccess(ChangeAccess(Change::Approve(id) | Change::Reject(id) | Change::Explain(id, _))) => {
            return covers_request(rows, scope, *id);
        }
        Command::ChangeAccess(ChangeAccess(Change::Request(parts))) => return covers_all(rows, scope, parts),
        command => command.source(),
    };
    source.map_or(Ok(false), |source| covers(rows, scope, source))
}
