//! Restores a recovery set: plans every member first, then restores them in order and stops at the first that fails.

use strongroom_model::failure::Failure;
use strongroom_model::text;

use crate::Client;
use crate::read::reader::SelectedSnapshot;
use crate::restore::after_restore::AfterRestore;
use crate::restore::freeze::Freeze;
use crate::restore::full::{self, FullPlan, FullRequest, FullRestore, Restored};

/// What to restore of one member, and where.
#[derive(Clone, Copy, Debug)]
pub struct MemberRequest<'a> {
    /// The selector of its snapshot, or of a point in its journal.
    pub selector: &'a str,
    /// Its target and options.
    pub request: FullRequest<'a>,
}

impl<'a> MemberRequest<'a> {
    fn prepare(self, client: &'a Client) -> Result<FullRestore<'a>, Failure> {
        FullRestore::prepare(client, SelectedSnapshot::open(client, self.selector)?, self.request)
    }
}

/// A member between its plan and its restore.
enum Planned<'a> {
    /// A snapshot is closed meanwhile, to save memory.
    Snapshot(Box<FullPlan>),
    /// A point stays open, so that its journal is replayed once, and before any application is frozen.
    Point(Box<FullRestore<'a>>),
}

impl<'a> Planned<'a> {
    fn new(restore: FullRestore<'a>) -> Self {
        if restore.plan().point.is_some() {
            Self::Point(Box::new(restore))
        } else {
            Self::Snapshot(Box::new(restore.into_plan()))
        }
    }

    fn plan(&self) -> &FullPlan {
        match self {
            Self::Snapshot(plan) => plan,
            Self::Point(restore) => restore.plan(),
        }
    }
}

/// A restore of a set that is planned and has written nothing yet.
pub struct SetRestore<'a> {
    client: &'a Client,
    members: Vec<(MemberRequest<'a>, Planned<'a>)>,
}

impl<'a> SetRestore<'a> {
    /// Plans the members, which are given in restore order.
    pub fn prepare(client: &'a Client, members: &[MemberRequest<'a>]) -> Result<Self, Failure> {
        let planned = members.iter().map(|member| Ok((*member, Planned::new(member.prepare(client)?))));
        Ok(Self { client, members: planned.collect::<Result<_, Failure>>()? })
    }

    /// The plans of a restore that is only shown.
    pub fn preview(client: &'a Client, members: &[MemberRequest<'a>]) -> Result<Vec<FullPlan>, Failure> {
        members.iter().map(|member| Ok(member.prepare(client)?.into_preview().into_plan())).collect()
    }

    /// The plan of each member.
    pub fn plans(&self) -> Vec<&FullPlan> {
        self.members.iter().map(|(_, planned)| planned.plan()).collect()
    }

    /// Checks the approvals, freezes the applications, and restores the members until one fails or is incomplete.
    ///
    /// `report` receives each result as soon as it is known, with the hook that the caller must run after the thaw.
    pub fn run(
        self,
        freeze: Option<&mut Freeze<'_>>,
        mut report: impl FnMut(Restored, Option<AfterRestore>),
    ) -> Result<(), Failure> {
        self.request_approvals()?;
        freeze.map(Freeze::start).transpose()?;
        let (client, mut members) = (self.client, self.members.into_iter());
        let mut is_complete = Ok(true);
        for (member, planned) in members.by_ref() {
            let target = planned.plan().target.clone();
            let restore = match planned {
                Planned::Snapshot(plan) => member.prepare(client).map(|restore| restore.under(*plan)),
                Planned::Point(restore) => Ok(*restore),
            };
            is_complete = restore.and_then(FullRestore::run_with_hook).map(|(restored, hook)| {
                let failure = full::failure(&target, &restored.outcome);
                report(restored, hook);
                failure.is_none()
            });
            if !matches!(is_complete, Ok(true)) {
                break;
            }
        }
        for (MemberRequest { selector, .. }, planned) in members {
            let snapshot = if selector.contains('@') { selector.to_owned() } else { text::short(selector) };
            client.warn(format!("{} was not restored; its snapshot in this set is {snapshot}", planned.plan().source));
        }
        is_complete.map(drop)
    }

    /// Files all missing requests at once, so that they can be approved together.
    fn request_approvals(&self) -> Result<(), Failure> {
        let mut pending = Vec::new();
        for (member, planned) in self.members.iter().filter(|(member, _)| member.request.replace) {
            pending.extend(match planned {
                Planned::Snapshot(_) => member.prepare(self.client)?.request_approval().err(),
                Planned::Point(restore) => restore.request_approval().err(),
            });
        }
        let last = pending.pop();
        for other in pending {
            self.client.warn(other.to_string());
        }
        last.map_or(Ok(()), Err)
    }
}
