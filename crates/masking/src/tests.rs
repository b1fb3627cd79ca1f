//! Pseudonyms as permutations, and whole records.

mod check;

use std::collections::BTreeSet;

use proptest::prelude::*;
use strongroom_core::digest::{CipherSuite as Algorithms, IdFunctions, IdKey};
use strongroom_core::profile::Profile;
use strongroom_core::record::{Cells, ClassSchema, Codec, Column, ColumnId, KeySpec, RecordEncoder, Reference};

use crate::value::Kind;
use crate::{MaskError, Masker, Options, PseudonymKey};

fn ids(byte: u8) -> IdFunctions {
    IdFunctions::new(Algorithms::Blake3, &IdKey::from_bytes([byte; 32]))
}

fn masked(kind: Kind, text: &str) -> String {
    String::from_utf8(kind.pseudonym(&PseudonymKey::of(&ids(1)), text.as_bytes()).unwrap_or_else(|| text.into()))
        .unwrap()
}

#[test]
fn different_values_get_different_pseudonyms() {
    let distinct = |kind, values: Vec<String>| {
        values.iter().map(|it| masked(kind, it)).collect::<BTreeSet<_>>().len() == values.len()
    };
    assert!(distinct(
        Kind::Text,
        (0..2_600_u32).map(|n| format!("{}-{:02}", char::from_u32(97 + n % 26).unwrap(), n / 26)).collect()
    ));
    assert!(distinct(Kind::Integer, (-1_000..1_000).map(|n| n.to_string()).collect()));
    let days = jiff::civil::date(1969, 6, 1).series(jiff::Span::new().days(1)).take(900);
    assert!(distinct(Kind::Date, days.map(|day| day.to_string()).collect()));
}

#[test]
fn a_pseudonym_depends_on_the_key_and_on_the_whole_value() {
    let name = "Alice Johnson";
    assert_ne!(masked(Kind::Text, name), PseudonymKey::of(&ids(2)).text(name));
    assert_ne!(masked(Kind::Text, name)[..5], masked(Kind::Text, "Alice Johnsen")[..5]);
    assert_eq!(masked(Kind::Text, name).to_lowercase(), masked(Kind::Text, "alice johnson"));
    assert!(masked(Kind::Text, "Иван 山田").chars().zip("Иван 山田".chars()).filter(|(a, b)| a == b).count() < 3);
}

#[test]
fn single_characters_change_and_stay_distinct_under_every_key() {
    for byte in 0..=u8::MAX {
        let key = PseudonymKey::of(&ids(byte));
        let check = |values: Vec<String>, mask: fn(&PseudonymKey, &str) -> String| {
            let pseudonyms: Vec<_> = values.iter().map(|value| mask(&key, value)).collect();
            assert!(values.iter().zip(&pseudonyms).all(|(a, b)| a != b), "key {byte}: {pseudonyms:?}");
            assert_eq!(pseudonyms.iter().collect::<BTreeSet<_>>().len(), values.len(), "key {byte}");
        };
        for alphabet in ['a'..='z', 'A'..='Z', '0'..='9', 'А'..='Я'] {
            check(alphabet.clone().map(String::from).collect(), PseudonymKey::text);
            check(alphabet.map(|initial| format!("{initial}.")).collect(), PseudonymKey::text);
        }
        check((0..16).map(|digit| format!("{digit:x}")).collect(), PseudonymKey::hex);
    }
}

#[test]
fn typed_values_stay_valid() {
    let time = masked(Kind::Date, "2024-02-29 12:00:00.5+00");
    assert!(
        time[..10].parse::<jiff::civil::Date>().is_ok()
            && time.ends_with(" 12:00:00.5+00")
            && !time.starts_with("2024-02-29")
    );
    assert!(masked(Kind::Decimal, "-52.520008").starts_with("-5") && masked(Kind::Decimal, "NaN") == "NaN");
    assert!((1..10).all(|n| masked(Kind::Decimal, &format!("-0.{n}")) != "-0.0"));
    assert!(masked(Kind::Integer, &u64::MAX.to_string()).parse::<u64>().is_ok());
    assert!(masked(Kind::Address, "192.0.2.7/24").strip_suffix("/24").unwrap().parse::<std::net::Ipv4Addr>().is_ok());
    assert!(
        masked(Kind::Integer, "2147483647").parse::<i32>().is_ok()
            && masked(Kind::Integer, "-128").parse::<i8>().is_ok()
    );
}

#[test]
fn json_keeps_its_structure_and_an_address_has_one_pseudonym_everywhere() {
    let class = schema("note", &[("data", "jsonb")]);
    let masker = |pattern: &str| {
        Masker::new(&Profile::default(), &[&class], Options { patterns: &[pattern.to_owned()], is_clone: false })
    };
    let json = r#"{"by": "EMP-12345", "to": ["a:b", "see\nann@example.org"], "ann@example.org": 1}"#;
    let (address, number) = (masked(Kind::Text, "ann@example.org"), masked(Kind::Text, "EMP-12345"));
    let expected = json.replace("ann@example.org", &address).replace("EMP-12345", &number);
    assert_eq!(row(&masker(r"EMP-\d+").unwrap(), &class, &[json]), [expected]);
    assert!(matches!(masker("("), Err(MaskError::Pattern { .. })));
}

fn schema(name: &str, columns: &[(&str, &str)]) -> ClassSchema {
    let column = |(id, (name, source_type)): (u32, &(&str, &str))| Column {
        id: ColumnId(id),
        name: (*name).to_owned(),
        source_type: (*source_type).to_owned(),
        codec: Codec::Text,
        nullable: false,
        source_ordinal: id,
    };
    let (columns, key) = ((1..).zip(columns).map(column).collect(), KeySpec::Columns(vec![ColumnId(1)]));
    ClassSchema { name: name.to_owned(), columns, key, references: Vec::new(), dropped_id_max: 0 }
}

fn encoded(schema: &ClassSchema, values: &[&str]) -> Vec<u8> {
    let mut encoder = RecordEncoder::new(ids(1), schema);
    encoder.begin();
    values.iter().enumerate().for_each(|(at, value)| encoder.text(at, value.as_bytes()));
    encoder.finish().unwrap().record.to_vec()
}

fn row(masker: &Masker, schema: &ClassSchema, values: &[&str]) -> Vec<String> {
    let (record, mut encoder) = (encoded(schema, values), RecordEncoder::new(ids(1), schema));
    let class = masker.class(&schema.name).unwrap();
    let result = class.mask::<&[u8]>(&PseudonymKey::of(&ids(1)), &record, &[], &mut encoder);
    Cells::new(result.unwrap().map_or(record.as_slice(), |it| it.record))
        .map(|cell| String::from_utf8(cell.unwrap().bytes.into()).unwrap())
        .collect()
}

#[test]
fn a_foreign_key_follows_its_target_and_a_clone_switches_things_off() {
    let profile: Profile = serde_json::from_value(serde_json::json!({
        "name": "x", "product": "X",
        "classes": { "person": { "personal": ["login"], "secret": ["password"] }, "mood": { "personal": ["kind"] } },
        "masking": { "disable": [{ "label": "hooks", "class": "hook", "column": "enabled" }] },
    }))
    .unwrap();
    let person = schema("person", &[("login", "text"), ("password", "text")]);
    let mut hook = schema("hook", &[("name", "text"), ("owner", "text"), ("enabled", "boolean")]);
    let (columns, target_columns) = (vec![ColumnId(2)], vec!["login".to_owned()]);
    hook.references.push(Reference { name: "fk".into(), columns, class: "person".into(), target_columns });
    let masker =
        |is_clone| Masker::new(&profile, &[&person, &hook], Options { is_clone, ..Options::default() }).unwrap();
    let login = masked(Kind::Text, "alice");
    assert_eq!(row(&masker(false), &person, &["alice", "hunter2"]), [&login, ""]);
    assert_eq!(row(&masker(false), &hook, &["deploy", "alice", "t"]), ["deploy", &login, "t"]);
    assert_eq!(row(&masker(true), &hook, &["deploy", "alice", "t"]), ["deploy", &login, "f"]);
    let mood = schema("mood", &[("id", "text"), ("kind", "enum('a','b')")]);
    assert!(matches!(Masker::new(&profile, &[&mood], Options::default()), Err(MaskError::Unsupported { .. })));
}

proptest! {
    #[test]
    fn a_pseudonym_has_the_shape_of_its_value(text in "\\PC{0,80}") {
        let shape = |text: &str| text.chars().map(|c| (c.len_utf8(), c.is_ascii_digit(), c.is_uppercase(), (!c.is_alphanumeric()).then_some(c))).collect::<Vec<_>>();
        prop_assert_eq!(shape(&PseudonymKey::of(&ids(1)).text(&text)), shape(&text));
    }
}
