//! The options that select changes, which `revert` and `diff` share.

use clap::Args;
use clap::builder::NonEmptyStringValueParser;
use strongroom_backup::snapshot::view::RecordChange;
use strongroom_operations::read::change_filter::FilterRequest;

/// All filters but `--class`, which has an environment variable in `diff`.
#[derive(Debug, Default, Args)]
pub(crate) struct Filter {
    /// Select only changes of this column or JSON member: [CLASS.]COLUMN[.MEMBER]; may be repeated
    #[arg(long = "field", value_name = "FIELD")]
    fields: Vec<String>,
    /// Select only records that had this value before or after their change; may be repeated
    #[arg(long = "where", value_name = "COLUMN=VALUE")]
    conditions: Vec<String>,
    /// Select only records that were added, removed or changed; separate several kinds by commas
    #[arg(long = "only", value_name = "KIND", value_delimiter = ',', value_parser = kind)]
    kinds: Vec<RecordChange>,
    /// Select only this user's changes, by the product's change log; may be repeated
    #[arg(long = "by", value_name = "USER", value_parser = NonEmptyStringValueParser::new())]
    users: Vec<String>,
    /// Select only the changes of this request or ingestion run, as `timeline` shows it; may be repeated
    #[arg(long = "change", value_name = "ID", value_parser = NonEmptyStringValueParser::new())]
    changes: Vec<String>,
    /// Select only one of several equal shares of the records, such as 2/3, to split a large change
    #[arg(long, value_name = "N/COUNT")]
    part: Option<String>,
}

impl Filter {
    /// The request for these options and some classes.
    pub(crate) fn request<'a>(&'a self, classes: &'a [String]) -> FilterRequest<'a> {
        let Self { fields, conditions, kinds, users, changes, part } = self;
        FilterRequest { classes, kinds, fields, conditions, users, changes, part: part.as_deref() }
    }
}

fn kind(text: &str) -> Result<RecordChange, &'static str> {
    match text.trim().to_ascii_lowercase().as_str() {
        "added" | "created" => Ok(RecordChange::Added),
        "removed" | "deleted" => Ok(RecordChange::Removed),
        "changed" | "updated" => Ok(RecordChange::Changed),
        _ => Err("write added, removed or changed"),
    }
}
