//! Selects one point in time for all members of a recovery set.

use strongroom_backup::replay::{Target, locate};
use strongroom_core::error::Code;
use strongroom_core::time::WallTime;
use strongroom_model::failure::Failure;
use strongroom_model::text;

use crate::coordinator::{Coordinator, rows};
use crate::reader::SnapshotReader;
use crate::reader::journal::SourceJournal;
use crate::{Client, point};

/// The members of a recovery set at one time.
#[derive(Clone, Debug)]
#[non_exhaustive]
pub struct SetPoint {
    /// The corrected time.
    pub time: WallTime,
    /// The name and the selector of each member, in restore order.
    pub members: Vec<(String, String)>,
}

/// Resolves `at:TIME`, or `at:latest`: the newest time that all continuous members have reached. Any other member gets
/// its last snapshot before that time, with a warning.
pub fn select_point(client: &Client, name: &str, wanted: &str) -> Result<SetPoint, Failure> {
    let names = super::find(client, name)?.members;
    let sources = Coordinator::look(client)?.sources()?;
    let is_continuous = |member: &str| sources.get(member).is_some_and(rows::is_continuous);
    let mut continuous = names.iter().filter(|member| is_continuous(member)).peekable();
    if continuous.peek().is_none() {
        return Err(Failure::new(Code::Usage, format!("no member of the recovery set {name} is continuous"))
            .advise(format!("Select one of its snapshots instead: strongroom set ls {name}")));
    }
    let time = match point::parse(wanted, client.clock.wall())? {
        Target::At(time) => time,
        Target::Latest => {
            continuous.try_fold(WallTime(i64::MAX), |time, member| newest(client, member).map(|it| it.min(time)))?
        }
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

fn newest(client: &Client, member: &str) -> Result<WallTime, Failure> {
    let selector = format!("{member}@latest");
    let reader = SnapshotReader::open(&selector, client)?;
    let journal = SourceJournal::open(client, &reader, reader.manifests().select(&selector)?.head().source)?;
    Ok(locate(&journal, Target::Latest)?.time)
}

fn snapshot_before(client: &Client, member: &str, time: WallTime) -> Result<String, Failure> {
    let selector = format!("{member}@{}", time.to_rfc3339());
    let reader = SnapshotReader::open(&selector, client)?;
    let head = reader.manifests().select(&selector)?.head();
    let age = text::length(time.0.abs_diff(head.started.0) / 1_000);
    client.warn(format!("{member} is not continuous: its snapshot is {age} older than the point of the other members"));
    Ok(head.snapshot.to_string())
}
