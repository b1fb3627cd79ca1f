//! The requester's side of approvals: previews of commands, and reasons.

use strongroom_access::approval::{Explanation, REASON_BYTES_MAX, is_reason};
use strongroom_access::messages::{Change, Preview};
use strongroom_model::failure::Failure;
use strongroom_model::text;
use strongroom_proto::operators::v1::execute_request::Command;
use strongroom_proto::operators::v1::{ExecuteRequest, PreviewRequest};

use crate::Client;
use crate::installation::coordinator::Coordinator;

/// Reads the reason for a request.
pub fn parse_reason(text: &str) -> Result<String, String> {
    let reason = Some(text.trim().to_owned()).filter(|it| is_reason(it));
    reason.ok_or_else(|| format!("a reason is one line of 1 to {REASON_BYTES_MAX} bytes"))
}

/// Concludes a command that has failed. If it has filed a request, announces that in a stopped room, and asks for a reason.
pub fn announce(client: &Client, failure: Failure) -> Failure {
    if failure.request().is_none() {
        return failure;
    }
    client.installation().host.notify(client);
    let hint = if client.reason.is_none() { " To tell them why, repeat it now with --reason TEXT." } else { "" };
    let next = format!("{}{hint}", failure.next());
    failure.advise(next)
}

/// The id of the request for which a command waits.
pub(super) fn request_of(failure: &Failure) -> Option<u64> {
    u64::from_str_radix(failure.request()?, 16).ok()
}

impl Coordinator {
    /// Connects for a plan: [`Self::execute`] then only checks each command.
    pub fn for_plan(client: &Client) -> Result<Self, Failure> {
        let mut coordinator = Self::look(client)?;
        coordinator.0.requester.is_plan = true;
        Ok(coordinator)
    }

    /// Fails where [`Self::execute`] would, except for a missing approval or one-time password, and changes nothing. An
    /// older leader checks nothing.
    pub fn check(&mut self, command: Command, what: &str) -> Result<(), Failure> {
        for request in self.preview(vec![command], false, what)?.unapproved {
            let summary = text::shown(&request.summary);
            self.0.requester.observer.notice(&format!("A second person must approve: {summary}."));
        }
        Ok(())
    }

    pub(crate) fn preview(
        &mut self,
        commands: Vec<Command>,
        skips_refused: bool,
        what: &str,
    ) -> Result<Preview, Failure> {
        let requests = commands.into_iter().map(|it| ExecuteRequest { session: None, command: Some(it) }).collect();
        let request = &PreviewRequest { requests, skips_refused };
        Ok(self.document(what, |mut rpc| async move { rpc.preview(request.clone()).await })?.unwrap_or_default())
    }

    /// Warns if a command needs no approval only because guards are off. Any failure is left to the command itself.
    pub(crate) fn warn_if_unguarded(&mut self, command: &Command) {
        let is_routine =
            matches!(command, Command::RecordDisclosure(_) | Command::ReportRestore(_) | Command::RequestRun(_));
        if is_routine || !self.access().is_ok_and(|it| it.settings.needs_approvals) {
            return;
        }
        for summary in self.preview(vec![command.clone()], false, "the preview failed").unwrap_or_default().unguarded {
            self.0.requester.observer.warning(&format!(
                "no second person has approved this: {}. To require that from now on, upgrade all hosts and run: \
                 strongroom policy guards on",
                text::shown(&summary)
            ));
        }
    }

    /// Adds the client's reason to the request for which a command waits, if it does.
    pub(crate) fn with_reason_added(&mut self, failure: Failure) -> Failure {
        if let Some((id, reason)) = request_of(&failure).zip(self.0.requester.reason.clone()) {
            self.explain_or_warn(id, Explanation { reason: Some(reason), plan: None });
        }
        failure
    }

    /// The request is valid without its explanation, which a cluster below feature level 13 can't store.
    pub(super) fn explain_or_warn(&mut self, id: u64, explanation: Explanation) {
        let what =
            format!("the approver will not see the {}", if explanation.plan.is_some() { "plan" } else { "reason" });
        if let Err(failure) = self.change_access(&Change::Explain(id, explanation), &what) {
            self.0.requester.observer.warning(&failure.chain().join(": "));
        }
    }
}
