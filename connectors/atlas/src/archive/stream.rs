//! Reads JSON from a stream with a bound on memory.

use std::cell::Cell;
use std::fmt;
use std::io::{self, BufReader, Read};

use serde::Deserializer as _;
use serde::de::{Error as _, SeqAccess, Visitor};
use serde_json::value::RawValue;
use strongroom_api::JsonText;
use strongroom_connector::source::SourceError;

/// The largest file or array item: an entity with all that it owns.
pub(super) const VALUE_BYTES_MAX: u64 = 64 << 20;

type ItemVisitor<'a> = dyn FnMut(JsonText<'_>) -> Result<(), SourceError> + 'a;

/// Visits the items of an array. The inner error says why the stream is not one.
pub(super) fn for_each_item(
    content: &mut dyn Read,
    visit: &mut ItemVisitor<'_>,
) -> Result<Result<(), String>, SourceError> {
    let (item_bytes, mut failure) = (Cell::new(0), None);
    let mut parser =
        serde_json::Deserializer::from_reader(BufReader::new(Bounded { content, item_bytes: &item_bytes }));
    let parsed = parser.deserialize_seq(Items { visit, item_bytes: &item_bytes, failure: &mut failure });
    let parsed = parsed.and_then(|()| parser.end()).map_err(|error| error.to_string());
    failure.map_or(Ok(parsed), Err)
}

/// Fails once too much has been read for one item.
struct Bounded<'a> {
    content: &'a mut dyn Read,
    item_bytes: &'a Cell<u64>,
}

impl Read for Bounded<'_> {
    fn read(&mut self, buffer: &mut [u8]) -> io::Result<usize> {
        if self.item_bytes.get() > VALUE_BYTES_MAX {
            return Err(io::Error::other(format!("an entity is larger than {} MiB", VALUE_BYTES_MAX >> 20)));
        }
        self.content.read(buffer).inspect(|bytes| self.item_bytes.update(|before| before + *bytes as u64))
    }
}

struct Items<'a, 'v> {
    visit: &'a mut ItemVisitor<'v>,
    item_bytes: &'a Cell<u64>,
    failure: &'a mut Option<SourceError>,
}

impl<'de> Visitor<'de> for Items<'_, '_> {
    type Value = ();

    fn expecting(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("an array")
    }

    fn visit_seq<A: SeqAccess<'de>>(self, mut items: A) -> Result<(), A::Error> {
        while let Some(item) = items.next_element::<Box<RawValue>>()? {
            self.item_bytes.set(0);
            if let Err(error) = (self.visit)(JsonText::new(item.get())) {
                *self.failure = Some(error);
                return Err(A::Error::custom("stopped"));
            }
        }
        Ok(())
    }
}
