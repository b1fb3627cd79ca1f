//! The closed set of commands that a member may send to the leader on its own behalf.
//!
//! Also defines which members may send each command. A member never forwards requests from operators, agents or depots.
//! Those callers are redirected to the leader, which authorises them by the identity on their own connection. So a
//! member can never act as another peer.

use crate::id::MemberId;
use crate::state::audit::incidents::ReportIncident;
use crate::state::cluster::session::OpenSession;
use crate::state::enrolment::issuance::IssueCertificate;
use crate::state::enrolment::tokens::SpendToken;
use crate::state::registry::members::{MemberBooted, PutMember};
use crate::state::{Command, Configuration};

/// A command that a member may send to the leader.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Housekeeping {
    /// Opens the client session in which the member sends its other commands.
    OpenSession(OpenSession),
    /// Records a certificate that the member's issuer has signed.
    IssueCertificate(IssueCertificate),
    /// Marks a join token as used, after an enrolling peer has presented the token's secret to the member.
    SpendToken(SpendToken),
    /// Records that the member has started.
    MemberBooted(MemberBooted),
    /// Records the member's new addresses.
    PutMember(PutMember),
    /// Records a host's misbehaviour that the member has observed.
    ReportIncident(ReportIncident),
}

impl Housekeeping {
    /// Converts a command. Returns `None` if members may not send it.
    pub fn of(command: Command) -> Option<Self> {
        Some(match command {
            Command::OpenSession(it) => Self::OpenSession(it),
            Command::IssueCertificate(it) => Self::IssueCertificate(it),
            Command::SpendToken(it) => Self::SpendToken(it),
            Command::MemberBooted(it) => Self::MemberBooted(it),
            Command::PutMember(it) => Self::PutMember(it),
            Command::ReportIncident(it) => Self::ReportIncident(it),
            _ => return None,
        })
    }

    /// Whether a member may send the command under this Raft membership configuration. A non-member may send nothing, a
    /// learner may not enrol peers or issue certificates, and a member may only report its own start or addresses.
    pub fn may_come_from(&self, member: MemberId, configuration: &Configuration) -> bool {
        match self {
            Self::OpenSession(_) | Self::ReportIncident(_) => configuration.has(member),
            Self::MemberBooted(it) => configuration.has(member) && it.member == member,
            Self::PutMember(it) => configuration.has(member) && it.member == member,
            Self::IssueCertificate(_) | Self::SpendToken(_) => configuration.has_voter(member),
        }
    }
}

impl From<Housekeeping> for Command {
    fn from(housekeeping: Housekeeping) -> Self {
        match housekeeping {
            Housekeeping::OpenSession(it) => it.into(),
            Housekeeping::IssueCertificate(it) => it.into(),
            Housekeeping::SpendToken(it) => it.into(),
            Housekeeping::MemberBooted(it) => it.into(),
            Housekeeping::PutMember(it) => it.into(),
            Housekeeping::ReportIncident(it) => it.into(),
        }
    }
}

macro_rules! from {
    ($($name:ident),*) => {
        $(impl From<$name> for Housekeeping {
            fn from(command: $name) -> Self {
                Self::$name(command)
            }
        })*
    };
}

from!(OpenSession, IssueCertificate, SpendToken, MemberBooted, PutMember, ReportIncident);

#[cfg(test)]
mod tests {
    use std::collections::BTreeSet;

    use strongroom_core::id::ClientSession;

    use super::*;

    fn id(number: u64) -> MemberId {
        MemberId::from_number(number).unwrap()
    }

    /// Member 1 is a voter, 2 a learner, and 3 an outgoing voter.
    fn configuration() -> Configuration {
        Configuration {
            learners: BTreeSet::from([id(2)]),
            voters_outgoing: BTreeSet::from([id(1), id(3)]),
            ..Configuration::single(id(1))
        }
    }

    #[test]
    fn six_kinds_of_commands_are_housekeeping_and_no_other() {
        let kinds: Vec<Command> =
            crate::state::sample_commands().into_iter().filter_map(Housekeeping::of).map(Command::from).collect();
        let expected =
            ["session.open", "member.put", "member.boot", "token.spend", "certificate.renew", "incident.report"];
        assert_eq!(kinds.iter().map(Command::action).collect::<Vec<_>>(), expected);
    }

    #[test]
    fn allowed_commands_depend_on_the_members_role() {
        let group = configuration();
        let session = Housekeeping::from(OpenSession { session: ClientSession([1; 16]) });
        let mut samples = crate::state::sample_commands().into_iter().filter_map(Housekeeping::of);
        let spend = samples.find(|it| matches!(it, Housekeeping::SpendToken(_))).unwrap();
        let boot = |number| Housekeeping::from(MemberBooted { member: id(number), boot: 2 });
        for (number, opens, spends) in [(1, true, true), (2, true, false), (3, true, true), (4, false, false)] {
            assert_eq!(session.may_come_from(id(number), &group), opens, "{number}");
            assert_eq!(spend.may_come_from(id(number), &group), spends, "{number}");
            assert_eq!(boot(number).may_come_from(id(number), &group), opens, "{number}");
            assert!(!boot(9).may_come_from(id(number), &group), "{number} says that another one started");
            let Some(Housekeeping::PutMember(put)) = crate::state::sample_commands()
                .into_iter()
                .find_map(|it| Housekeeping::of(it).filter(|it| matches!(it, Housekeeping::PutMember(_))))
            else {
                panic!("no sample of a member that moves");
            };
            let moved = |member| Housekeeping::from(PutMember { member: id(member), ..put.clone() });
            assert_eq!(moved(number).may_come_from(id(number), &group), opens, "{number}");
            assert!(!moved(9).may_come_from(id(number), &group), "{number} says that another one moved");
        }
    }
}
