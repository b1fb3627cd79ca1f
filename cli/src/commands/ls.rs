//! `ls`: the classes of a snapshot, or the records of a class.

use strongroom_model::failure::Failure;
use strongroom_operations::read::list::{self, ListedRecord};
use strongroom_operations::read::secret_columns;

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
    let app = &app.reading(&options.stored);
    let snapshot = &app.snapshot(&options.snapshot);
    let mut listing = list::contents(app, snapshot, options.class.as_deref(), options.limit)?;
    if let Some(classes) = &listing.classes {
        let mut table = Table::new(&["class", "#records"]);
        for class in classes {
            let records = if class.captured { text::count(class.records) } else { "not captured".to_owned() };
            table.row([class.class.clone(), records]);
        }
        app.output.table(&table);
    }
    if options.show_secrets {
        secret_columns::reveal(app, snapshot, listing.class.iter().cloned().collect())?;
    }
    for record in listing.records.iter().flatten() {
        app.output.result(line(record, options.show_secrets));
    }
    if listing.truncated {
        app.output.note(format!("Only the first {} are shown; --limit 0 shows all.", options.limit));
    }
    if app.output.is_json() && !options.show_secrets {
        secret_columns::conceal(app, listing.records.iter_mut().flatten().map(|it| (it.key.as_mut(), &mut it.fields)));
    }
    app.output.document(Schema::Listing, &listing);
    Ok(Exit::Done)
}

fn line(record: &ListedRecord, reveal: bool) -> String {
    let field = |(name, value): &(&str, strongroom_backup::snapshot::view::FieldValue)| {
        let value: String = shown_value(value).chars().take(40).collect();
        format!("{}={value}", text::shown(name))
    };
    let fields: Vec<String> = record.fields.shown(reveal).iter().take(FIELDS_SHOWN).map(field).collect();
    format!(
        "{}  {}",
        text::shown(record.fields.shown_key(record.key.as_deref().unwrap_or("(no key)"), reveal)),
        fields.join(" ")
    )
}
