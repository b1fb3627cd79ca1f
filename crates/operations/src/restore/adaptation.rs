//! Parses the options that adapt restored records to another version or instance of the application.

use strongroom_backup::repair::partial::{Adaptation, ColumnOfClass};
use strongroom_backup::snapshot::view::SnapshotView;
use strongroom_core::error::Code;
use strongroom_model::failure::Failure;
use strongroom_repository::store::DepotStore;

use crate::read::record_names::class_failure;

/// The options as the user typed them.
#[derive(Clone, Copy, Debug, Default)]
pub struct AdaptationRequest<'a> {
    /// Each as `CLASS.COLUMN=VALUE`.
    pub values: &'a [String],
    /// Each as `CLASS.COLUMN`.
    pub ignored_columns: &'a [String],
    /// Match records by natural key, and create the missing ones under fresh keys.
    pub new_keys: bool,
}

impl AdaptationRequest<'_> {
    /// What a second person approves.
    pub(super) fn details(&self) -> impl Iterator<Item = String> {
        let values = self.values.iter().map(|value| format!("--value {value}"));
        let ignored = self.ignored_columns.iter().map(|column| format!("--ignore-column {column}"));
        values.chain(ignored).chain(self.new_keys.then(|| "--new-keys".to_owned()))
    }

    pub(super) fn resolve(&self, view: &SnapshotView<'_, DepotStore>) -> Result<Adaptation, Failure> {
        let named = |(class, column): (&str, &str)| {
            let class = class_failure(view.class(class.trim()))?.name().to_owned();
            Ok::<_, Failure>(ColumnOfClass { class, column: column.trim().to_owned() })
        };
        let invalid = |option: &str, text: &str, example: &str| {
            Failure::new(Code::Usage, format!("{option} {text} is incomplete"))
                .advise(format!("Write it as in {option} {example}"))
        };
        let mut adaptation = Adaptation::default();
        adaptation.new_keys = self.new_keys;
        for text in self.values {
            let parts = text.split_once('=').and_then(|(name, value)| Some((name.rsplit_once('.')?, value)));
            let (name, value) = parts.ok_or_else(|| invalid("--value", text, "dcim_device.status=active"))?;
            adaptation.values.push((named(name)?, value.to_owned()));
        }
        for text in self.ignored_columns {
            let name = text.rsplit_once('.').ok_or_else(|| invalid("--ignore-column", text, "dcim_device.position"))?;
            adaptation.ignored.push(named(name)?);
        }
        for (at, (name, _)) in adaptation.values.iter().enumerate() {
            if adaptation.values.iter().take(at).any(|(earlier, _)| earlier == name) {
                let what = format!("--value is given twice for {}.{}", name.class, name.column);
                return Err(Failure::new(Code::Usage, what).advise("Give one value for each column."));
            }
        }
        Ok(adaptation)
    }
}
