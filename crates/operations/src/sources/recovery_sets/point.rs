//! Selects one point in time for all members of a recovery set.

use strongroom_backup::snapshot::replay::{Target, common_time, locate};
use strongroom_core::error::Code;
use strongroom_core::time::WallTime;
use strongroom_model::failure::Failure;
use strongroom_model::text;

use crate::Client;
use crate::installation::coordinator::{Coordinator, rows};
use crate::read::point;
use crate::read::reader::SnapshotReader;
use crate::read::reader::journal::SourceJournal;

/// The members of a recovery set at one time.
#[derive(Clone, Debug)]
#[non_exhaustive]
pub struct SetPoint {
    /// The corrected time.
    pub time: WallTime,
    /// The name and the selector of each member, in restore order.
    pub members: Vec<(String, String)>,
}

/// Resolves `at:TIME`, or `at:latest`: the newest time to which all continuous members can be recovered. Any other
/// member gets its last snapshot before that time, with a warning.
pub fn select_point(client: &Client, name: &str, wanted: &str) -> Result<SetPoint, Failure> {
    let names = super::find(client, name)?.members;
    let sources = Coordinator::look(client)?.sources()?;
    let is_continuous = |member: &str| sources.get(member).is_some_and(rows::is_continuous);
    let continuous: Vec<&str> = names.iter().map(String::as_str).filter(|member| is_continuous(member)).collect();
    if continuous.is_empty() {
        return Err(Failure::new(Code::Usage, format!("no member of the recovery set {name} is continuous"))
            .advise(format!("Select one of its snapshots instead: strongroom set ls {name}")));
    }
    let time = match point::parse(wanted, client.clock.wall())? {
        Target::At(time) => time,
        Target::Latest => newest(client, name, &continuous)?,
        Target::Before(_) | Target::After(_) => {
            return Err(Failure::new(Code::Usage, "a transaction id belongs to one source, not to a recovery set")
                .advise(
                    "Give a time just before its commit with --at; `strongroom log SOURCE` shows the commit times.",
                ));
        }
    };
    let select = |member: &String| -> Result<_, Failure> {
        let selector = if is_continuous(member) {
            format!("{member}@at:{}", time.to_rfc3339())
        } else {
            snapshot_before(client, member, time)?
        };
        Ok((member.clone(), selector))
    };
    Ok(SetPoint { time, members: names.iter().map(select).collect::<Result<_, _>>()? })
}

/// The newest common point of a set's continuous members. It warns of the transactions after that point.
fn newest(client: &Client, set: &str, members: &[&str]) -> Result<WallTime, Failure> {
    let readers = members.iter().map(|member| SnapshotReader::open(&format!("{member}@latest"), client));
    let readers = readers.collect::<Result<Vec<_>, _>>()?;
    let (mut journals, mut reached, mut commits) = (Vec::new(), (WallTime(i64::MAX), ""), Vec::new());
    for (member, reader) in members.iter().zip(&readers) {
        let source = reader.manifests().select(&format!("{member}@latest"))?.head().source;
        let journal = SourceJournal::open(client, reader, source)?;
        let point = locate(&journal, Target::Latest)?;
        if let Some(gap) = point.gap {
            let end = text::fine_time(point.time);
            client.warn(format!(
                "no member's changes after {end} are included: the journal of {member} ends there, because {gap}"
            ));
        }
        reached = reached.min((point.time, member));
        commits.extend(point.last.map(|it| (member, it.time)));
        journals.push(journal);
    }
    let (reached, limiting) = reached;
    for (member, last) in commits.into_iter().filter(|(_, last)| *last > reached) {
        client.warn(format!(
            "the transactions of {member} from {} to {} are left out, because the journal of {limiting} ends before \
             them. To get them, restore that member alone: strongroom restore {member} --at latest --to URL",
            text::fine_time(reached),
            text::fine_time(last)
        ));
    }
    let time = common_time(&journals, reached)?.ok_or_else(|| {
        Failure::new(Code::JournalGap, format!("the journals of the recovery set {set} have no point in common"))
            .advise(format!("Leave out --at to restore a snapshot of the set; `strongroom set ls {set}` lists them."))
    })?;
    if time < reached {
        client.warn(format!(
            "the members' journals have no common point after {}; `strongroom set ls {set}` may list a newer snapshot",
            text::fine_time(time)
        ));
    }
    Ok(time)
}

fn snapshot_before(client: &Client, member: &str, time: WallTime) -> Result<String, Failure> {
    let selector = format!("{member}@{}", time.to_rfc3339());
    let reader = SnapshotReader::open(&selector, client)?;
    let head = reader.manifests().select(&selector)?.head();
    let age = text::length(time.0.abs_diff(head.started.0) / 1_000);
    client.warn(format!("{member} is not continuous: its snapshot is {age} older than the point of the other members"));
    Ok(head.snapshot.to_string())
}
