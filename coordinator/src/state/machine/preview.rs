//! Tries out an operator's commands on a copy of the state.

use strongroom_access::messages::Preview;
use strongroom_core::features::FeatureLevel;

use super::Machine;
use crate::id::Position;
use crate::state::base::actor::{Actor, Stamp};
use crate::state::base::context::Context;
use crate::state::base::outcome::{Fault, Refusal};
use crate::state::base::rows::Unreadable;
use crate::state::command::Command;
use crate::state::{access, sensitive};

impl Machine {
    /// The approvals that the commands would need if they ran in this order. If a command would be refused, returns
    /// that refusal instead, unless `skips_refused` is set.
    pub(crate) fn preview(
        &self,
        actor: &Actor,
        commands: &[Command],
        skips_refused: bool,
    ) -> Result<Result<Preview, Refusal>, Unreadable> {
        let (mut rows, mut preview) = (self.rows.fork(), Preview::default());
        let (Stamp { accrued_ms: now_ms, wall }, configuration) = (self.stamp, &self.configuration);
        let at = Position { index: self.position.index.next(), ..self.position };
        for command in commands {
            let change = rows.change();
            let mut cx = Context { change, at, now_ms, wall, actor, configuration, consequences: Vec::new() };
            match try_out(&mut cx, command, &mut preview) {
                Ok(()) => cx.change.commit()?,
                Err(Fault::Refused(_)) if skips_refused => {}
                Err(Fault::Refused(refusal)) => return Ok(Err(refusal)),
                Err(Fault::Unreadable(unreadable)) => return Err(unreadable),
            }
        }
        Ok(Ok(preview))
    }
}

/// Applies a command as if it were approved.
fn try_out(cx: &mut Context<'_>, command: &Command, preview: &mut Preview) -> Result<(), Fault> {
    match sensitive::describe(cx, command)? {
        None => preview.unguarded.extend(sensitive::describe_with_guards(cx, command, true)?.map(|it| it.summary)),
        Some(description) => match access::use_approval(cx, &description) {
            Err(Fault::Refused(_)) => {
                preview.unapproved.extend(cx.has_level(FeatureLevel::GOVERNANCE)?.then_some(description));
            }
            used => used?,
        },
    }
    command.effect().apply(cx).map(drop)
}
