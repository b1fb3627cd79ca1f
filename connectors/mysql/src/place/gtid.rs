//! Global transaction ids of both products, and the sets of them that a server has executed.

use std::collections::BTreeMap;
use std::ops::RangeInclusive;

use mysql_async::binlog::events::GtidEvent;

use crate::failure::Failure;
use crate::session::Session;

/// The id that a transaction has on every server.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Gtid {
    /// The server that committed it first: `UUID` or `UUID:TAG` on MySQL, and `DOMAIN-SERVER` on MariaDB.
    pub(crate) origin: String,
    pub(crate) number: u64,
}

impl Gtid {
    /// `None` for an anonymous transaction.
    pub(crate) fn of_mysql(event: &GtidEvent) -> Option<Self> {
        let mut origin = hex::encode(event.sid());
        for at in [8, 13, 18, 23] {
            origin.insert(at, '-');
        }
        if let Some(tag) = event.tag() {
            origin = format!("{origin}:{}", tag.as_str());
        }
        (event.gno() != 0).then(|| Self { origin, number: event.gno() })
    }

    /// Reads the body of MariaDB's event, which starts with the sequence number and the domain.
    pub(crate) fn of_mariadb(data: &[u8], server_id: u32) -> Option<Self> {
        let (number, rest) = data.split_first_chunk()?;
        let domain = u32::from_le_bytes(*rest.first_chunk()?);
        Some(Self { origin: format!("{domain}-{server_id}"), number: u64::from_le_bytes(*number) })
    }
}

/// The numbers of each origin.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(crate) struct GtidSet(BTreeMap<String, Vec<RangeInclusive<u64>>>);

impl GtidSet {
    /// Reads either product's notation.
    ///
    /// MariaDB lists the last transaction of each origin, which implies the earlier ones of that origin only: a promoted
    /// replica continues the domain's numbers under its own server id.
    pub(crate) fn parse(text: &str) -> Self {
        let mut set = Self::default();
        for item in text.split(',').map(|item| item.trim_matches(|it: char| it.is_whitespace() || "[]".contains(it))) {
            let Some((uuid, parts)) = item.split_once(':') else {
                let last = item.rsplit_once('-').and_then(|(origin, last)| Some((origin, last.parse().ok()?)));
                if let Some((origin, last)) = last {
                    set.insert(origin, 0..=last);
                }
                continue;
            };
            let mut origin = uuid.to_owned();
            for part in parts.split(':') {
                let (first, last) = part.split_once('-').unwrap_or((part, part));
                match first.parse().ok().zip(last.parse().ok()) {
                    Some((first, last)) => set.insert(&origin, first..=last),
                    None => origin = format!("{uuid}:{part}"),
                }
            }
        }
        set
    }

    fn insert(&mut self, origin: &str, numbers: RangeInclusive<u64>) {
        self.0.entry(origin.to_owned()).or_default().push(numbers);
    }

    pub(crate) fn origins(&self) -> impl Iterator<Item = &str> {
        self.0.keys().map(String::as_str)
    }

    /// The highest of these numbers that the set has.
    pub(crate) fn last_among(&self, origin: &str, numbers: &RangeInclusive<u64>) -> Option<u64> {
        let overlapping = self.ranges(origin).filter(|it| it.start() <= numbers.end() && numbers.start() <= it.end());
        overlapping.map(|it| *it.end().min(numbers.end())).max()
    }

    /// Whether it has all of another set. The server has merged adjacent ranges.
    pub(super) fn includes(&self, other: &Self) -> bool {
        other.0.iter().all(|(origin, ranges)| {
            ranges
                .iter()
                .all(|range| self.ranges(origin).any(|it| it.contains(range.start()) && it.contains(range.end())))
        })
    }

    fn ranges(&self, origin: &str) -> impl Iterator<Item = &RangeInclusive<u64>> {
        self.0.get(origin).into_iter().flatten()
    }
}

/// The transactions that a server has.
pub(crate) struct History {
    /// Empty on MySQL without `gtid_mode`.
    pub(crate) executed: GtidSet,
    /// What marks the transactions that it commits itself: its UUID on MySQL, and its server id on MariaDB.
    pub(crate) own_id: String,
}

impl History {
    pub(super) fn read(session: &mut Session) -> Result<Self, Failure> {
        let rows = session.rows(if session.server.is_mariadb {
            "SELECT CONCAT_WS(',', @@global.gtid_binlog_state, @@global.gtid_slave_pos), @@global.server_id"
        } else {
            "SELECT @@global.gtid_executed, @@global.server_uuid"
        })?;
        let [executed, own_id] = [0, 1].map(|at| rows.first().map_or_default(|row| row.text(at)));
        Ok(Self { executed: GtidSet::parse(&executed), own_id })
    }

    /// Whether the server commits its own transactions under this origin.
    pub(crate) fn is_own(&self, origin: &str) -> bool {
        origin.split(':').next() == Some(&self.own_id) || origin.split_once('-').is_some_and(|it| it.1 == self.own_id)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const UUID: &str = "3e11fa47-71ca-11e1-9e33-c80aa9429562";

    #[test]
    fn both_notations_are_read() {
        let mysql = GtidSet::parse(&format!("{UUID}:1-5:8:batch:1-2,\n{}:7", UUID.replace('3', "4")));
        assert_eq!(mysql.last_among(UUID, &(4..=7)), Some(5));
        assert_eq!(mysql.last_among(UUID, &(6..=7)), None);
        assert_eq!(mysql.last_among(&format!("{UUID}:batch"), &(1..=9)), Some(2));
        assert!(mysql.includes(&GtidSet::parse(&format!("{UUID}:2-4:8"))));
        assert!(!mysql.includes(&GtidSet::parse(&format!("{UUID}:5-8"))));

        let promoted = GtidSet::parse("[0-1-10,0-2-40]");
        assert_eq!(promoted.last_among("0-1", &(9..=30)), Some(10));
        assert_eq!(GtidSet::parse(","), GtidSet::default());
    }
}
