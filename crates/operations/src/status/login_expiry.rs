//! The finding for a source whose login is about to expire, according to its newest backup.

use strongroom_connector::login_expiry::warning;
use strongroom_core::time::WallTime;

use super::model::SourceSeen;
use crate::finding::Finding;

pub(super) fn finding(source: &SourceSeen, now: WallTime) -> Option<Finding> {
    let (name, when) = (&source.name, warning(source.suspects.login_expires.filter(|_| !source.disabled)?, now)?);
    let next = format!("Write a new token to the source's token file, then take a backup: strongroom backup {name}");
    Some(Finding::attention("login_expiring", format!("source {name}"), format!("its login token {when}"), next))
}
