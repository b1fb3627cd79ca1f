//! The golden journals, which are never rewritten, read by this program and by `docs/reader`.

use std::path::{Path, PathBuf};
use std::process::Command;

use serde_json::Value;
use strongroom_testkit::not_run::not_run;

use crate::harness::{Place, Ran, files_below};

/// Each directory, with its transactions: the id, and the records before it.
fn journals() -> [(PathBuf, Vec<Value>); 2] {
    ["postgresql-blake3", "mariadb-fips"].map(|name| {
        let directory = Path::new(env!("CARGO_MANIFEST_DIR")).join("tests/golden/journal-1").join(name);
        let transactions = json_lines(&std::fs::read_to_string(directory.join("transactions.jsonl")).unwrap());
        (directory, transactions)
    })
}

fn json_lines(text: &str) -> Vec<Value> {
    text.lines().map(|line| serde_json::from_str(line).unwrap()).collect()
}

#[test]
fn every_point_of_a_golden_journal_is_rescued() {
    let place = Place::empty();
    for (directory, transactions) in journals() {
        for transaction in transactions {
            let mut rescue =
                place.command(&["rescue", "--format=jsonl", "--before", transaction["id"].as_str().unwrap()]);
            rescue.arg("--depot").arg(directory.join("depot")).arg("--key").arg(directory.join("room.key"));
            let records = json_lines(&Ran::from(rescue.output().unwrap()).done().out);
            let fields: Value = records.iter().map(|record| record["fields"].clone()).collect();
            assert_eq!(fields, transaction["before"], "{}: {}", directory.display(), transaction["id"]);
        }
    }
}

#[test]
fn the_reader_in_python_lists_the_same_transactions() {
    let python = match crate::releases::golden::python() {
        Ok(python) => python,
        Err(needs) => return not_run("the_reader_in_python_lists_the_same_transactions", &needs),
    };
    let script = Path::new(env!("CARGO_MANIFEST_DIR")).join("../docs/reader/reader.py");
    for (directory, transactions) in journals() {
        let read = |base: usize| {
            let mut reader = Command::new(&python);
            reader.arg(&script).args(["--journal", "depot", "room.key", &base.to_string()]).current_dir(&directory);
            json_lines(&Ran::from(reader.output().unwrap()).done().out)
        };
        let entries: Vec<Value> = (1..=files_below(&directory.join("depot/manifests")).len()).flat_map(read).collect();
        let of_kind = |kind: &'static str| entries.iter().filter(move |it| it["entry"] == kind);
        assert!(of_kind("begin").map(|it| &it["id"]).eq(transactions.iter().map(|it| &it["id"])), "{entries:?}");
        let inserted = &of_kind("insert").next().unwrap()["fields"];
        assert!(transactions[1]["before"].as_array().unwrap().contains(inserted), "{inserted}");
    }
}
