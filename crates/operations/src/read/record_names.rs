//! Splits record selectors, and reports unknown classes.

use strongroom_backup::snapshot::view::{ClassView, SnapshotView, ViewError};
use strongroom_core::error::Code;
use strongroom_model::failure::Failure;
use strongroom_repository::store::DepotStore;

/// Class and key of `CLASS:KEY`. A class's name may itself have colons.
pub(crate) fn split<'v, 't>(
    view: &'v SnapshotView<'_, DepotStore>,
    wanted: &'t str,
) -> Result<(ClassView<'v, DepotStore>, &'t str), Failure> {
    let mut first = None;
    for (at, _) in wanted.match_indices(':') {
        let (class, key) = (wanted.get(..at).unwrap_or_default(), wanted.get(at + 1..).unwrap_or_default());
        match view.class(class) {
            Ok(class) => return Ok((class, key)),
            Err(error) => drop(first.get_or_insert(error)),
        }
    }
    let what = format!("{wanted} is not a valid record reference");
    match first {
        Some(error) => class_failure(Err(error)),
        None => Err(Failure::new(Code::Usage, what)
            .advise("Write it as CLASS:KEY, for example dcim_site:17, or as CLASS:COLUMN=VALUE.")),
    }
}

/// Suggests similar names for an unknown class.
pub(crate) fn class_failure<T>(found: Result<T, ViewError>) -> Result<T, Failure> {
    found.map_err(|error| {
        let code = error.code();
        let advice = match &error {
            ViewError::LeftOut { .. } => {
                "Look in SOURCE@last-good if it was unreadable, or else in a snapshot taken with --profile none."
                    .to_owned()
            }
            ViewError::NoClass { close, .. } if close.is_empty() => "List the classes with `ls`.".to_owned(),
            ViewError::NoClass { close, .. } => {
                format!("Did you mean {}? List the classes with `ls`.", close.join(", "))
            }
            ViewError::AmbiguousClass { candidates, .. } => format!("Write one of {}.", candidates.join(", ")),
            _ => code.remedy().to_owned(),
        };
        Failure::new(code, error.to_string()).advise(advice)
    })
}
