//! Entry points for fuzzing the binlog decoders. None may panic, whatever its input.

use crate::binlog::encoding::Encoding;
use crate::binlog::images::TableMap;
use crate::binlog::statements;
use crate::catalog::TableColumn;

const TYPES: &str = "int;int unsigned;bit(9);year;decimal(5,2) zerofill;decimal(65,30);float;double;binary(4);\
    text COMPRESSED;uuid;inet4;inet6;date;datetime;datetime(5);timestamp(6);time;time(1);time(6);json";

/// Decodes a table map, and a row image that follows its column metadata.
pub fn rows(mut bytes: &[u8]) {
    if let Some(format) = TableMap::parse(&mut bytes).and_then(|table| table.format) {
        format.image(&vec![true; format.columns()], &mut bytes, &mut Vec::new());
    }
}

/// Decodes a value as each column type.
pub fn value(bytes: &[u8]) {
    let members = vec![Some(b"a".to_vec()), None];
    let others = [Encoding::Latin1, Encoding::Enum(members.clone()), Encoding::Set { members, comma: vec![b','] }];
    for encoding in TYPES.split(';').filter_map(|name| Encoding::of(&TableColumn::plain("", 1, name))).chain(others) {
        encoding.decode(bytes, &mut Vec::new());
    }
}

/// Classifies a logged statement.
pub fn statement(bytes: &[u8]) {
    drop(statements::check(bytes, b"other", "cmdb"));
}

#[cfg(test)]
mod tests {
    use proptest::collection::vec;

    proptest::proptest! {
        #[test]
        fn no_input_causes_a_panic(bytes in vec(proptest::prop_oneof![0..16_u8, 0..=255_u8], 0..32)) {
            for input in (0..bytes.len()).map(|start| &bytes[start..]) {
                super::rows(input);
                super::value(input);
                super::statement(input);
            }
        }
    }
}
