//! `ls`: the classes of a snapshot, or the records of a class.

use strongroom_model::failure::Failure;
use strongroom_operations::list::{self, ListedRecord};

use crate::app::App;
use crate::args::Ls;
use crate::exit::Exit;
use crate::render::json::Schema;
use crate::render::table::Table;
use crate::render::text;
use crate::render::values::shown_value;

/// Fields that a line for people shows.
const FIELDS_SHOWN: usize = 6;

/// Lists classes or records.
pub(super) fn run(options: &Ls, app: &App) -> Result<Exit, Failure> {
    let listing =
        list::contents(&app.reading(&options.stored), &options.snapshot, options.class.as_deref(), options.limit)?;
    if let Some(classes) = &listing.classes {
        let mut table = Table::new(&["class", "#records"]);
        for class in classes {
            let records = if class.captured { text::count(class.records) } else { "not captured".to_owned() };
            table.row([class.class.clone(), records]);
        }
        app.output.table(&table);
    }
    for record in listing.records.iter().flatten() {
        app.output.result(line(record));
    }
    if listing.truncated {
        app.output.note(format!("Only the first {} are shown; --limit 0 shows all.", options.limit));
    }
    app.output.document(Schema::Listing, &listing);
    Ok(Exit::Done)
}

fn line(record: &ListedRecord) -> String {
    let field = |(name, value): (&str, &strongroom_backup::view::FieldValue)| {
        let value: String = shown_value(value).chars().take(40).collect();
        format!("{}={value}", text::shown(name))
    };
    let fields: Vec<String> = record.fields.iter().take(FIELDS_SHOWN).map(field).collect();
    format!("{}  {}", text::shown(record.key.as_deref().unwrap_or("(no key)")), fields.join(" "))
}
