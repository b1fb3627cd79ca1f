//! The SQL that gives an object the snapshot's definition, for differences that no refused statement explains.

use serde_json::Value;

use super::{Properties, relation_of};

/// The statements for an object that is missing, or whose `differing` properties are not as `expected`.
pub(super) fn sql(
    object: &str,
    expected: &Properties,
    found: Option<&Properties>,
    differing: &[String],
) -> Option<String> {
    let text = |name: &str| expected.get(name).and_then(Value::as_str);
    let (kind, name) = object.split_once(' ')?;
    let replaced =
        |drop: String, create: String| Some(if found.is_some() { format!("{drop} {create}") } else { create });
    match kind {
        "column" => column(relation_of(object)?, name.rsplit('.').next()?, expected, found.map(|_| differing)),
        "constraint" => {
            let (name, table) = name.rsplit_once(" on ")?;
            let add = format!("ALTER TABLE {table} ADD CONSTRAINT {name} {};", text("definition")?);
            replaced(format!("ALTER TABLE {table} DROP CONSTRAINT {name};"), add)
        }
        "index" | "trigger" | "rule" => {
            let create = format!("{};", text("definition")?.trim_end_matches(';'));
            replaced(format!("DROP {} {name};", kind.to_uppercase()), create)
        }
        "function" => Some(format!("{};", text("definition")?.trim_end())),
        "relation" if text("kind") == Some("v") => Some(format!("CREATE OR REPLACE VIEW {name} AS {}", text("query")?)),
        _ => None,
    }
}

fn column(table: &str, name: &str, expected: &Properties, differing: Option<&[String]>) -> Option<String> {
    let text = |name: &str| expected.get(name).and_then(Value::as_str);
    let of_type = text("type")?;
    let collation = text("collation").map_or_default(|collation| format!(" COLLATE {collation}"));
    let Some(differing) = differing else {
        let value = match (text("generated"), text("default")) {
            (Some(kind), Some(value)) => {
                format!(" GENERATED ALWAYS AS ({value}){}", if kind == "s" { " STORED" } else { "" })
            }
            (_, value) => value.map_or_default(|value| format!(" DEFAULT {value}")),
        };
        return Some(format!("ALTER TABLE {table} ADD COLUMN {name} {of_type}{collation}{value};"));
    };
    let differs = |names: &[&str]| differing.iter().any(|name| names.contains(&name.as_str()));
    let actions = [
        differs(&["type", "collation"]).then(|| format!("TYPE {of_type}{collation} USING {name}::{of_type}")),
        text("default").filter(|_| differs(&["default"])).map(|value| format!("SET DEFAULT {value}")),
        (differs(&["not_null"]) && expected.contains_key("not_null")).then(|| "SET NOT NULL".to_owned()),
    ];
    let statements: Vec<String> = actions
        .into_iter()
        .flatten()
        .map(|action| format!("ALTER TABLE {table} ALTER COLUMN {name} {action};"))
        .collect();
    (!statements.is_empty()).then(|| statements.join(" "))
}
