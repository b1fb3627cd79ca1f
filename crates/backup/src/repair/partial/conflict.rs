//! The reasons why a record can't simply be written.

/// Why a record can't simply be written.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Conflict {
    /// The target's record is in no snapshot: overwriting it loses something but for the safety copy.
    Changed,
    /// The record that should go back to an earlier state is not there any more.
    Gone,
    /// Another record has a value that is unique.
    Taken {
        /// The unique key.
        constraint: String,
        /// Its columns.
        columns: Vec<String>,
        /// The key of the record that has it.
        owner: String,
    },
    /// What the record refers to is not there.
    MissingParent {
        /// The reference.
        reference: String,
        /// The class referred to.
        class: String,
        /// The values that lead there.
        values: String,
        /// Whether the snapshot has it.
        in_snapshot: bool,
    },
    /// What the record refers to is not there, and no engine would notice.
    Dangling {
        /// The reference.
        reference: String,
        /// The class referred to.
        class: String,
        /// The key of the record that is not there.
        key: String,
    },
    /// Another record refers to what would go.
    Referred {
        /// The class of the referring record.
        class: String,
        /// Its key.
        key: String,
    },
    /// A type's number means another type in the target.
    OtherType {
        /// The reference.
        reference: String,
        /// What it means in the snapshot.
        snapshot: String,
        /// What it means in the target.
        target: String,
    },
    /// The target lacks a column that has a value.
    NoColumn {
        /// The column.
        column: String,
    },
    /// The target has a column that a new record can't do without.
    NoDefault {
        /// The column.
        column: String,
    },
    /// Records refer to each other, and none of them can be written first.
    Circle {
        /// The other records of the circle.
        with: Vec<String>,
    },
    /// The key of the record, or of one that it refers to, belongs to another record in the target.
    KeyReused {
        /// The record of the snapshot.
        record: String,
        /// The name of the target's record.
        holder: Option<String>,
        /// False if the record may also have been renamed and edited.
        is_certain: bool,
    },
    /// The target rejected or changed the record when it was written for a trial.
    Rejected {
        /// The target's message.
        reason: String,
    },
    /// It depends on a record that is skipped.
    Orphan {
        /// That record; `None` if it was selected only for skipped records.
        of: Option<String>,
    },
    /// With new keys: the record or one of its references has no single counterpart in the target.
    Unmapped {
        /// Why not.
        reason: String,
    },
    /// In a revert: fields have been edited again, and have neither their old nor their new value.
    Edited {
        /// The fields.
        fields: Vec<String>,
        /// Whether they keep their values while the record's other fields are written.
        are_kept: bool,
    },
    /// In a revert: the record was neither added nor removed, but has moved between two classes that share their keys.
    Moved {
        /// The class in which it should be.
        class: String,
    },
    /// In a revert: a column of the target may be the renamed column, or a new one in its place.
    ColumnUnclear {
        /// The snapshot's column.
        snapshot: String,
        /// The target's.
        target: String,
    },
    /// The record's old parent has been moved below it.
    OwnAncestor {
        /// The column that refers to the parent.
        column: String,
    },
    /// In a revert by author: someone else changed the same fields between the same two snapshots.
    MixedAuthors {
        /// The fields; none if the record was added or removed.
        fields: Vec<String>,
        /// The other authors, as far as they are known.
        users: Vec<String>,
        /// Whether the fields keep their values while the record's other fields are written.
        are_kept: bool,
    },
    /// The record, or one that it belongs or refers to, was deleted, and a record with other content has taken its place.
    Namesake {
        /// The record of the snapshot.
        record: String,
        /// The target's record.
        holder: String,
        /// Whether the user has not said what happens to conflicts, so that it stops the restore.
        is_undecided: bool,
    },
}

impl Conflict {
    /// Whether the record can't be written whatever is consented to.
    pub const fn is_blocking(&self) -> bool {
        !matches!(
            self,
            Self::Changed
                | Self::Gone
                | Self::Edited { .. }
                | Self::ColumnUnclear { .. }
                | Self::MixedAuthors { .. }
                | Self::Dangling { .. }
                | Self::Namesake { is_undecided: false, .. }
                | Self::KeyReused { is_certain: false, .. }
        )
    }

    /// Whether the plan already leaves out the fields that it concerns.
    pub const fn is_avoided(&self) -> bool {
        matches!(self, Self::Edited { are_kept: true, .. } | Self::MixedAuthors { are_kept: true, .. })
    }

    /// The word for documents.
    pub const fn word(&self) -> &'static str {
        match self {
            Self::Changed => "changed",
            Self::Gone => "gone",
            Self::Namesake { .. } => "namesake",
            Self::ColumnUnclear { .. } => "column_unclear",
            Self::OwnAncestor { .. } => "own_ancestor",
            Self::Moved { .. } => "moved",
            Self::Edited { .. } => "edited",
            Self::MixedAuthors { .. } => "mixed_authors",
            Self::Taken { .. } => "unique_taken",
            Self::MissingParent { .. } => "missing_parent",
            Self::Dangling { .. } => "dangling",
            Self::Referred { .. } => "referred",
            Self::OtherType { .. } => "type_differs",
            Self::NoColumn { .. } => "no_column",
            Self::NoDefault { .. } => "no_default",
            Self::Circle { .. } => "circle",
            Self::KeyReused { is_certain: true, .. } => "key_reused",
            Self::KeyReused { is_certain: false, .. } => "identity_unclear",
            Self::Rejected { .. } => "rejected",
            Self::Orphan { .. } => "orphan",
            Self::Unmapped { .. } => "unmapped",
        }
    }

    /// The conflict in a sentence.
    pub fn sentence(&self) -> String {
        match self {
            Self::Changed => "it has changed since then, and no snapshot contains its current state".to_owned(),
            Self::Gone => "it has been deleted since then".to_owned(),
            Self::Moved { class } => format!("it has moved from {class} to another class"),
            Self::ColumnUnclear { snapshot, target } => {
                format!("{snapshot} was either renamed to {target}, or dropped")
            }
            Self::OwnAncestor { column } => format!("its old {column} would make it its own ancestor"),
            Self::Edited { fields, .. } => format!("it has been edited since, in {}", fields.join(", ")),
            Self::MixedAuthors { fields, users, .. } => {
                let listed =
                    |names: &[String], none: &str| if names.is_empty() { none.to_owned() } else { names.join(", ") };
                let (who, what) = (listed(users, "someone else"), listed(fields, "it"));
                format!("{who} also changed {what}, and the snapshots can't separate the changes")
            }
            Self::Taken { constraint, columns, owner } => {
                format!("its value of {} ({constraint}) belongs to the record {owner}", columns.join(", "))
            }
            Self::MissingParent { reference, class, values, in_snapshot } => {
                let also = if *in_snapshot { "" } else { " and is not in the snapshot either" };
                format!("it refers to {class}:{values} ({reference}), which is missing from the target{also}")
            }
            Self::Dangling { reference, class, key } => {
                format!("it refers to {class}:{key} ({reference}), which is missing from the target")
            }
            Self::Referred { class, key } => format!("{class}:{key} refers to it"),
            Self::OtherType { reference, snapshot, target } => {
                format!("{reference} means {snapshot} in the snapshot and {target} in the target")
            }
            Self::NoColumn { column } => format!("the target has no column {column}"),
            Self::NoDefault { column } => {
                format!("the target's column {column} needs a value, which the restored record does not have")
            }
            Self::KeyReused { record, holder, is_certain } => {
                let holder = holder.as_ref().map_or_default(|name| format!(" ({name})"));
                let belongs = if *is_certain { "now belongs" } else { "may now belong" };
                format!("the key of {record} {belongs} to another record{holder}")
            }
            Self::Namesake { record, holder, .. } => {
                format!("{record} was deleted, and the target's {holder} has taken its place with other content")
            }
            Self::Rejected { reason } => format!("the target rejects it: {reason}"),
            Self::Orphan { of: Some(record) } => format!("it depends on {record}, which is skipped"),
            Self::Orphan { of: None } => "only skipped records need it".to_owned(),
            Self::Unmapped { reason } => format!("it can't be mapped to the target: {reason}"),
            Self::Circle { with } => {
                format!(
                    "it and {} swap unique values or refer to each other, so neither can be written first",
                    with.join(", ")
                )
            }
        }
    }
}
