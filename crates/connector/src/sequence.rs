//! A sequence that generates the values of a column.

/// The state of an ascending sequence.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Sequence {
    /// Its name in the source.
    pub name: String,
    /// The class of the column.
    pub class: String,
    /// The column.
    pub column: String,
    /// The last value that it returned, or its first value.
    pub last: i64,
    /// Whether it has returned `last`.
    pub is_called: bool,
}

impl Sequence {
    /// Whether it would return a value that a column with this maximum already has.
    pub const fn is_behind(&self, greatest: i64) -> bool {
        greatest > self.last || (greatest == self.last && !self.is_called)
    }

    /// Describes that conflict.
    pub fn conflict(&self, greatest: i64) -> String {
        let state = if self.is_called { "has reached" } else { "would start at" };
        format!("{} {state} {}, and the greatest {} is {greatest}", self.name, self.last, self.column)
    }
}
