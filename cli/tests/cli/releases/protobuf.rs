//! Released protobuf definitions still exist, with the same names, numbers and types.

use std::collections::BTreeSet;
use std::path::Path;

use protox::prost_reflect::DescriptorPool;

use super::{assert_kept, releases, repository};
use crate::harness::files_below;

/// One line for each message, field, enum value and method of the `.proto` files below a directory.
fn definitions(directory: &Path) -> BTreeSet<String> {
    let files = protox::compile(files_below(directory), [directory]).unwrap();
    let pool = DescriptorPool::from_file_descriptor_set(files).unwrap();
    let mut lines = BTreeSet::new();
    for message in pool.all_messages() {
        lines.insert(format!("message {}", message.full_name()));
        for field in message.fields() {
            let (name, number, kind, cardinality) =
                (field.full_name(), field.number(), field.kind(), field.cardinality());
            let oneof = field.containing_oneof().map_or_default(|oneof| format!(" in {}", oneof.name()));
            lines.insert(format!("field {name} = {number}: {cardinality:?} {kind:?}{oneof}"));
        }
    }
    for enumeration in pool.all_enums() {
        lines.extend(enumeration.values().map(|value| format!("value {} = {}", value.full_name(), value.number())));
    }
    for service in pool.services() {
        for method in service.methods() {
            let stream = |is_streaming| if is_streaming { "stream " } else { "" };
            let input = format!("{}{}", stream(method.is_client_streaming()), method.input().full_name());
            let output = format!("{}{}", stream(method.is_server_streaming()), method.output().full_name());
            lines.insert(format!("rpc {}({input}) returns ({output})", method.full_name()));
        }
    }
    lines
}

#[test]
fn released_protobuf_definitions_are_unchanged() {
    let current = definitions(&repository("proto/proto").canonicalize().unwrap());
    for release in releases() {
        let released = definitions(&release.join("proto").canonicalize().unwrap());
        assert_kept("protobuf", released.iter().map(String::as_str), &current);
    }
}

#[test]
fn a_changed_number_type_or_stream_is_reported_and_an_addition_is_not() {
    let of = |body: &str| {
        let directory = tempfile::tempdir().unwrap();
        std::fs::write(directory.path().join("a.proto"), format!("syntax = \"proto3\"; {body}")).unwrap();
        definitions(directory.path())
    };
    let body = "message M { string a = 1; } enum E { X = 0; Y = 1; } service S { rpc Get(M) returns (M); }";
    let released = of(body);
    assert!(released.is_subset(&of(&body.replace("a = 1;", "a = 1; bool b = 2;"))));
    for (old, new) in [("a = 1", "a = 2"), ("string", "bytes"), ("Y = 1", "Y = 2"), ("returns (", "returns (stream ")] {
        assert!(!released.is_subset(&of(&body.replace(old, new))), "{new}");
    }
}
