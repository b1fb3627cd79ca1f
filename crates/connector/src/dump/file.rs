//! Opens a dump file: finds its layers, and checks them to the end.

use std::fs::File;
use std::path::{Path, PathBuf};

use strongroom_core::digest::CipherSuite;
use strongroom_core::merkle::MerkleHasher;

use super::lines::{LINE_BYTES_MAX, Lines, too_long};
use super::unpack::Layer;
use super::unusable;
use crate::caveat::Caveat;
use crate::source::{Finding, SourceError};

/// Enough for a compressed UTF-16 file in a compressed archive.
const LAYERS_MAX: usize = 4;

/// A file whose compression, if any, is intact.
#[derive(Clone, Debug)]
pub struct DumpFile {
    /// The file; for a directory archive, its table of contents.
    pub path: PathBuf,
    /// The first decompressed bytes.
    pub head: Vec<u8>,
    /// The hash of all decompressed bytes.
    pub digest: String,
    layers: Vec<Layer>,
    database: Option<String>,
}

impl DumpFile {
    /// Reads a file to its end.
    pub fn open(path: &Path) -> Result<Self, SourceError> {
        Self::of_database(path, None)
    }

    /// The same for a file that may have other databases too.
    #[doc(hidden)]
    pub fn of_database(path: &Path, database: Option<&str>) -> Result<Self, SourceError> {
        let contents = if path.is_dir() { path.join("toc.dat") } else { path.to_owned() };
        if !contents.is_file() {
            let error = path.metadata().map_or_else(unusable, |_| unusable("it is not a file or a directory archive"));
            return Err(error.advise("Name the dump files themselves, such as dumps/*.sql.gz."));
        }
        let (head, digest, layers) = Default::default();
        let mut file = Self { path: contents, head, digest, layers, database: database.map(str::to_owned) };
        while file.layers.len() < LAYERS_MAX
            && let Some(layer) = Layer::detect(&|| file.lines(), database)?
        {
            file.layers.push(layer);
        }
        let (mut lines, mut hasher) = (file.lines()?, MerkleHasher::new(CipherSuite::Fips));
        file.head = lines.block()?;
        let (mut block, mut line, mut line_bytes) = (file.head.clone(), 1, 0);
        while !block.is_empty() {
            hasher.update(&block);
            line += memchr::memchr_iter(b'\n', &block).count() as u64;
            line_bytes = memchr::memrchr(b'\n', &block).map_or(line_bytes + block.len(), |at| block.len() - at - 1);
            if line_bytes >= LINE_BYTES_MAX {
                return Err(too_long("line", line));
            }
            block = lines.block()?;
        }
        file.digest = hasher.finish().to_string();
        if file.head.is_empty() { Err(unusable("it is empty")) } else { Ok(file) }
    }

    /// The decompressed lines.
    pub fn lines(&self) -> Result<Lines, SourceError> {
        let denied = |error| unusable(error).advise("Make the file readable for this user.");
        let lines = Lines::new(File::open(&self.path).map_err(denied)?);
        self.layers.iter().try_fold(lines, |lines, layer| layer.remove(lines))
    }

    /// The database that the operator has selected.
    #[doc(hidden)]
    pub fn database(&self) -> Option<&str> {
        self.database.as_deref()
    }

    /// Whether its text is UTF-8 now, whichever encoding it declares.
    #[doc(hidden)]
    pub fn is_transcoded(&self) -> bool {
        self.layers.iter().any(|it| matches!(it, Layer::Utf16 { .. }))
    }

    /// The first line, before any rows, that has one of these lower-case texts in any case.
    #[doc(hidden)]
    pub fn first_mention(&self, texts: &[&str]) -> Option<usize> {
        let head = String::from_utf8_lossy(&self.head).to_lowercase();
        let has_no_rows = |line: &&str| !["insert ", "replace ", "copy "].iter().any(|it| line.starts_with(it));
        head.lines().take_while(has_no_rows).position(|line| texts.iter().any(|it| line.contains(it)))
    }

    /// What unpacking has left out, or can't vouch for.
    #[doc(hidden)]
    pub fn findings(&self) -> Vec<Finding> {
        let finding = |layer: &Layer| match layer {
            Layer::Compressed(_) => None,
            Layer::Tar(member) | Layer::Zip(member) => {
                Some(Caveat::NotCaptured.finding(format!("the files beside {}", member.name), member.others.as_ref()?))
            }
            Layer::Utf16 { .. } => Some(Caveat::Adapted.finding(
                "the text",
                "it was converted from UTF-16. PowerShell's > writes that, and may garble non-ASCII and binary values",
            )),
        };
        self.layers.iter().filter_map(finding).collect()
    }
}
