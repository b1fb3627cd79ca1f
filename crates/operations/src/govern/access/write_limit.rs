//! The number of records that the approval of a restore covers. The target keeps changing while the request waits.

use std::fmt;

const PREFIX: &str = "limit of records:";

/// Numbers of records to create, overwrite and delete.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Writes(pub(crate) [u64; 3]);

impl Writes {
    /// The limit that is requested for this plan.
    pub(super) fn with_margin(self) -> Self {
        Self(self.0.map(|count| count + count / 4 + 5))
    }

    pub(super) fn covers(self, plan: Self) -> bool {
        self.0.into_iter().zip(plan.0).all(|(limit, count)| count <= limit)
    }

    /// The last line of a request's details.
    pub(super) fn to_line(self) -> String {
        format!("{PREFIX} {self}")
    }

    pub(super) fn from_line(line: &str) -> Option<Self> {
        let counts: Vec<u64> = line.split(' ').filter_map(|word| word.parse().ok()).collect();
        Some(Self(counts.try_into().ok()?)).filter(|it| it.to_line() == line)
    }
}

impl fmt::Display for Writes {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let [created, overwritten, deleted] = self.0;
        write!(f, "{created} created, {overwritten} overwritten, {deleted} deleted")
    }
}
