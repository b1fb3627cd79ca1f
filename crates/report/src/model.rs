//! The document of a report.

use std::collections::BTreeMap;

use serde::Serialize;

/// A report on a period.
#[derive(Clone, Debug, Serialize, schemars::JsonSchema)]
pub struct Report {
    /// `compliance`, `capacity` or `incident`.
    pub kind: &'static str,
    /// Its title.
    pub title: String,
    /// The cluster's id.
    pub cluster: String,
    /// The start of the period.
    #[schemars(extend("format" = "date-time"))]
    pub from: String,
    /// The end of the period.
    #[schemars(extend("format" = "date-time"))]
    pub to: String,
    /// When it was generated.
    #[schemars(extend("format" = "date-time"))]
    pub generated: String,
    /// The period in words.
    #[serde(skip)]
    pub period: String,
    /// The headline figures.
    pub summary: Vec<Figure>,
    /// The tables.
    pub sections: Vec<Section>,
    /// The audit events that rows cite, in the log's order.
    pub events: Vec<Event>,
}

/// A headline figure.
#[derive(Clone, Debug, Serialize, schemars::JsonSchema)]
pub struct Figure {
    /// What it measures.
    pub label: &'static str,
    /// The figure, formatted for people.
    pub value: String,
    /// The id of the section that it summarises.
    pub section: &'static str,
    /// Whether it needs attention.
    pub attention: bool,
}

/// One table.
#[derive(Clone, Debug, Serialize, schemars::JsonSchema)]
pub struct Section {
    /// A stable name.
    pub id: &'static str,
    /// Its title.
    pub title: &'static str,
    /// How its figures are determined, and what they leave out.
    pub note: String,
    /// The controls of standards and laws for which it is evidence.
    pub controls: Vec<&'static str>,
    /// Its columns.
    pub columns: Vec<Column>,
    /// Its rows.
    pub rows: Vec<Row>,
}

/// A column.
#[derive(Clone, Copy, Debug, Serialize, schemars::JsonSchema)]
pub struct Column {
    /// Its key in a row's values, and its heading in CSV. Sizes end in `_bytes`, durations in `_ms`.
    pub key: &'static str,
    /// Its heading for people.
    pub title: &'static str,
    /// Whether it holds numbers.
    pub numeric: bool,
}

/// A row.
#[derive(Clone, Debug, Default, Serialize, schemars::JsonSchema)]
pub struct Row {
    /// Its values, by the keys of the columns.
    pub values: BTreeMap<&'static str, Value>,
    /// The same for people, in the order of the columns.
    #[serde(skip)]
    pub texts: Vec<String>,
    /// Whether it needs attention.
    pub attention: bool,
    /// The positions of audit events that support it. Only some are cited if there are many.
    pub evidence: Vec<u64>,
    /// The number of all such events.
    pub evidence_total: u64,
}

/// A value for programs.
#[derive(Clone, Debug, PartialEq, Serialize, schemars::JsonSchema)]
#[serde(untagged)]
pub enum Value {
    /// Not known, or not applicable.
    Null,
    /// A count, a size or a duration.
    Integer(i64),
    /// A percentage.
    Number(f64),
    /// Text, or an RFC 3339 time.
    Text(String),
}

/// A value, and its form for people.
#[derive(Clone, Debug)]
pub struct Cell(pub Value, pub String);

impl Cell {
    /// A cell without a value.
    pub fn none() -> Self {
        Self(Value::Null, "-".to_owned())
    }

    /// Text.
    pub fn text(text: impl Into<String>) -> Self {
        let text = text.into();
        Self(Value::Text(text.clone()), text)
    }
}

/// An event of the audit log.
#[derive(Clone, Debug, Serialize, schemars::JsonSchema)]
pub struct Event {
    /// Its position in the log, which `audit prove` takes.
    pub event: u64,
    /// Its time.
    #[schemars(extend("format" = "date-time"))]
    pub time: String,
    /// Who caused it.
    pub actor: String,
    /// Its action.
    pub action: String,
    /// Its object.
    pub object: String,
}

impl Section {
    /// An empty table. Each column is a key and a title; a title that starts with `#` marks numbers.
    pub fn new(id: &'static str, title: &'static str, note: &str, columns: &[(&'static str, &'static str)]) -> Self {
        let column = |(key, title): &(&'static str, &'static str)| Column {
            key,
            title: title.trim_start_matches('#'),
            numeric: title.starts_with('#'),
        };
        let columns = columns.iter().map(column).collect();
        Self { id, title, note: note.to_owned(), controls: Vec::new(), columns, rows: Vec::new() }
    }

    /// Adds a row with one cell for each column. `row` has its evidence and its mark.
    pub fn push(&mut self, cells: impl IntoIterator<Item = Cell>, mut row: Row) {
        for (column, Cell(value, text)) in self.columns.iter().zip(cells) {
            row.values.insert(column.key, value);
            row.texts.push(text);
        }
        self.rows.push(row);
    }

    /// The number of rows that need attention.
    pub fn attention(&self) -> usize {
        self.rows.iter().filter(|row| row.attention).count()
    }
}
