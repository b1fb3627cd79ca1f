//! Finds the lines of `pg_hba.conf` that admit a role to a database from any address.

use std::net::IpAddr;

use strongroom_connector::source::SourceError;
use tokio_postgres::types::Type;

use crate::session::Session;

/// The lines for role `$1` and database `$2`, in order. `$3` is whether the server accepts regular expressions in them.
/// `pg_has_role` would count a superuser as a member of every group, which the server does not do here.
const MATCHING: &str = "WITH RECURSIVE joined (oid) AS (
        SELECT oid FROM pg_roles WHERE rolname = $1
        UNION SELECT m.roleid FROM pg_auth_members m JOIN joined ON m.member = joined.oid),
    member_of (name) AS (SELECT pg_get_userbyid(oid)::text FROM joined)
    SELECT type, coalesce(address, ''), coalesce(netmask, ''), auth_method, 'all' = ANY (user_name)
    FROM pg_hba_file_rules() WITH ORDINALITY
    WHERE error IS NULL
        AND EXISTS (SELECT FROM unnest(database) d WHERE CASE
            WHEN $3 AND d LIKE '/%' THEN $2 ~ substr(d, 2)
            WHEN d = 'sameuser' THEN $1 = $2
            WHEN d IN ('samerole', 'samegroup') THEN $2 IN (SELECT name FROM member_of)
            ELSE d IN ('all', $2) END)
        AND EXISTS (SELECT FROM unnest(user_name) u WHERE CASE
            WHEN $3 AND u LIKE '/%' THEN $1 ~ substr(u, 2)
            WHEN u LIKE '+%' THEN substr(u, 2) IN (SELECT name FROM member_of)
            ELSE u IN ('all', $1) END)
    ORDER BY ordinality";

/// A line that applies to a role and a database.
pub(super) struct HbaRule {
    connection: String,
    address: String,
    netmask: String,
    method: String,
    is_for_all: bool,
}

impl HbaRule {
    /// Whether the method uses the password that the server stores.
    pub(super) fn needs_password(&self) -> bool {
        matches!(self.method.as_str(), "scram-sha-256" | "md5" | "password")
    }

    /// Whether it is for all users of the server's own host, like the lines that `initdb` writes.
    pub(super) fn is_local_default(&self) -> bool {
        self.is_for_all && (self.connection == "local" || self.address.parse().is_ok_and(|it: IpAddr| it.is_loopback()))
    }

    /// Where the client connects from.
    pub(super) fn origin(&self) -> String {
        match bits(&self.netmask) {
            Some(mask) => format!("{}/{}", self.address, mask.count_ones()),
            None if self.connection == "local" => "the local socket".to_owned(),
            None => self.address.clone(),
        }
    }

    /// Whether it matches every connection that a later line matches.
    fn shadows(&self, later: &Self) -> bool {
        let covers_type =
            self.connection == later.connection || (self.connection == "host" && later.connection != "local");
        let covers_address = match [&self.address, &self.netmask, &later.address, &later.netmask].map(|it| bits(it)) {
            [Some(address), Some(mask), Some(other), Some(other_mask)] => {
                let is_same_family = self.address.contains(':') == later.address.contains(':');
                is_same_family && (mask & !other_mask) == 0 && ((address ^ other) & mask) == 0
            }
            _ => self.address == "all" || self.address == later.address,
        };
        covers_type && covers_address
    }
}

fn bits(address: &str) -> Option<u128> {
    Some(match address.parse().ok()? {
        IpAddr::V4(address) => address.to_bits().into(),
        IpAddr::V6(address) => address.to_bits(),
    })
}

/// Whether the session's login may read the file.
pub(super) fn is_readable(session: &mut Session) -> bool {
    session.try_batch("SELECT FROM pg_hba_file_rules()").is_ok()
}

/// The lines through which a role can connect to a database.
pub(super) fn admitting(session: &mut Session, login: &str, database: &str) -> Result<Vec<HbaRule>, SourceError> {
    let (has_patterns, mut rules) = (session.version() >= 16, Vec::<HbaRule>::new());
    for row in session.rows(MATCHING, &[(&login, Type::TEXT), (&database, Type::TEXT), (&has_patterns, Type::BOOL)])? {
        let rule = HbaRule {
            connection: session.text(&row, 0)?,
            address: session.text(&row, 1)?,
            netmask: session.text(&row, 2)?,
            method: session.text(&row, 3)?,
            is_for_all: session.cell(&row, 4)?,
        };
        if !rules.iter().any(|earlier| earlier.shadows(&rule)) {
            rules.push(rule);
        }
    }
    rules.retain(|rule| rule.method != "reject");
    Ok(rules)
}

#[cfg(test)]
mod tests {
    use super::HbaRule;

    fn rule(line: &str) -> HbaRule {
        let word = |at| line.split(' ').nth(at).unwrap_or_default().to_owned();
        HbaRule { connection: word(0), address: word(1), netmask: word(2), method: String::new(), is_for_all: true }
    }

    #[test]
    fn a_line_shadows_only_the_lines_that_it_covers_completely() {
        for (earlier, later, expected) in [
            ("local", "local", true),
            ("host all", "local", false),
            ("host all", "hostssl db.example.net", true),
            ("hostnossl all", "host all", false),
            ("host 10.0.0.0 255.0.0.0", "host 10.1.0.0 255.255.0.0", true),
            ("host 10.0.0.0 255.255.0.0", "host 10.0.0.0 255.0.0.0", false),
            ("host 10.0.0.0 255.255.0.0", "host 10.1.0.0 255.255.0.0", false),
            ("host 0.0.0.0 0.0.0.0", "host fd00:: ffff::", false),
        ] {
            assert_eq!(rule(earlier).shadows(&rule(later)), expected, "{earlier}; {later}");
        }
    }
}
