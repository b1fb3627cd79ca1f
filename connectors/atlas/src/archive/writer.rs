//! Writes an archive with one file for each entity, the layout that the Import API takes without options.

use std::io::{self, Write};

use rawzip::{CompressionMethod, ZipArchiveWriter};
use serde_json::json;
use strongroom_api::JsonText;

use super::{INFO, ORDER, TYPES};
use crate::entities::GUID;
use crate::types::Types;

pub(crate) struct ArchiveWriter<W: Write> {
    zip: ZipArchiveWriter<W>,
    /// The items of the order list so far.
    order: String,
}

impl<W: Write> ArchiveWriter<W> {
    pub(crate) fn new(out: W) -> Self {
        Self { zip: ZipArchiveWriter::new(out), order: String::new() }
    }

    /// Adds an entity. They are imported in this order.
    pub(crate) fn add(&mut self, entity: &str) -> io::Result<()> {
        let guid = JsonText::new(entity).get(GUID);
        self.order.extend([if self.order.is_empty() { "" } else { "," }, guid.as_str()]);
        self.file(&format!("{}.json", guid.text()), &JsonText::object([("entity", entity), ("referredEntities", "{}")]))
    }

    pub(crate) fn finish(mut self, types: &Types) -> io::Result<W> {
        let info =
            json!({ "request": { "itemsToExport": [], "options": {} }, "metrics": {}, "operationStatus": "SUCCESS" });
        self.file(ORDER, &format!("[{}]", self.order))?;
        self.file(TYPES, &types.to_json().to_string())?;
        self.file(INFO, &info.to_string())?;
        self.zip.finish().map_err(io::Error::other)
    }

    fn file(&mut self, name: &str, content: &str) -> io::Result<()> {
        let file = self.zip.new_file(name).compression_method(CompressionMethod::DEFLATE);
        let (mut entry, config) = file.start().map_err(io::Error::other)?;
        let mut data = config.wrap(flate2::write::DeflateEncoder::new(&mut entry, flate2::Compression::fast()));
        data.write_all(content.as_bytes())?;
        let (encoder, descriptor) = data.finish().map_err(io::Error::other)?;
        encoder.finish()?;
        entry.finish(descriptor).map(drop).map_err(io::Error::other)
    }
}
