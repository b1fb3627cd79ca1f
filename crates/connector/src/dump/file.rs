//! Reads a dump as a stream, through its decompressor if it has one.

use std::fs::File;
use std::io::{BufRead as _, BufReader, Read as _};
use std::os::fd::OwnedFd;
use std::path::{Path, PathBuf};
use std::process::{Child, Command, Stdio};

use strongroom_core::digest::CipherSuite;
use strongroom_core::merkle::MerkleHasher;

use super::unusable;
use crate::source::SourceError;

/// Magic numbers, and the programs that decompress with `-dc`. `pzstd` starts with a skippable frame.
const DECOMPRESSORS: [(&[u8], &str); 6] = [
    (b"\x1f\x8b", "gzip"),
    (b"\x28\xb5\x2f\xfd", "zstd"),
    (b"\x50\x2a\x4d\x18", "zstd"),
    (b"\xfd7zXZ\0", "xz"),
    (b"BZh", "bzip2"),
    (b"\x04\x22\x4d\x18", "lz4"),
];
const BLOCK_BYTES: u64 = 64 << 10;
/// No server accepts a longer statement or row.
const LINE_BYTES_MAX: u64 = 1 << 30;
const BYTE_ORDER_MARK: &[u8] = b"\xef\xbb\xbf";

/// A file whose compression, if any, is intact.
#[derive(Clone, Debug)]
pub struct DumpFile {
    /// The file; for a directory archive, its table of contents.
    pub path: PathBuf,
    /// The first decompressed bytes.
    pub head: Vec<u8>,
    /// The hash of all decompressed bytes.
    pub digest: String,
    decompressor: Option<&'static str>,
}

impl DumpFile {
    /// Reads a file to its end.
    pub fn open(path: &Path) -> Result<Self, SourceError> {
        let contents = if path.is_dir() { path.join("toc.dat") } else { path.to_owned() };
        if !contents.is_file() {
            let error = path.metadata().map_or_else(unusable, |_| unusable("it is not a file or a directory archive"));
            return Err(error.advise("Name the dump files themselves, such as dumps/*.sql.gz."));
        }
        let mut file = Self { path: contents, head: Vec::new(), digest: String::new(), decompressor: None };
        let start = file.lines()?.block()?;
        file.decompressor = DECOMPRESSORS.iter().find(|(magic, _)| start.starts_with(magic)).map(|it| it.1);
        let (mut lines, mut hasher) = (file.lines()?, MerkleHasher::new(CipherSuite::Fips));
        file.head = lines.block()?;
        let mut block = file.head.clone();
        while !block.is_empty() {
            hasher.update(&block);
            block = lines.block()?;
        }
        lines.finish()?;
        file.digest = hasher.finish().to_string();
        match file.head.as_slice() {
            [] => Err(unusable("it is empty")),
            [0xff, 0xfe, ..] | [0xfe, 0xff, ..] => Err(unusable("it was converted to UTF-16, as PowerShell's > does")
                .advise("Convert it with `iconv -f UTF-16 -t UTF-8`, and check its non-ASCII text.")),
            _ => Ok(file),
        }
    }

    /// The decompressed lines.
    pub fn lines(&self) -> Result<Lines, SourceError> {
        let denied = |error| unusable(error).advise("Make the file readable for this user.");
        let reader = BufReader::new(File::open(&self.path).map_err(denied)?);
        let lines = Lines { reader, programs: Programs::default(), number: 0, has_crlf: false };
        match self.decompressor {
            Some(program) => lines.through(Command::new(program).arg("-dc")),
            None => Ok(lines),
        }
    }
}

/// The processes of a pipeline, with their names. They are killed if their output is not read to its end.
#[derive(Debug, Default)]
struct Programs(Vec<(String, Child)>);

impl Drop for Programs {
    fn drop(&mut self) {
        for (_, child) in &mut self.0 {
            drop(child.kill().and_then(|()| child.wait()));
        }
    }
}

/// The lines of a dump.
#[derive(Debug)]
pub struct Lines {
    reader: BufReader<File>,
    programs: Programs,
    number: u64,
    /// Whether the file was written in the text mode of Windows, which also changes line ends inside values.
    has_crlf: bool,
}

impl Lines {
    /// Pipes a stream from which nothing has been read through a program.
    pub fn through(mut self, command: &mut Command) -> Result<Self, SourceError> {
        let name = command.get_program().to_string_lossy().into_owned();
        let kept = ["PATH", "LD_LIBRARY_PATH", "TZ"].into_iter().filter_map(|it| Some((it, std::env::var_os(it)?)));
        command.env_clear().envs(kept).stdin(self.reader.into_inner()).stdout(Stdio::piped()).stderr(Stdio::piped());
        let mut child = command.spawn().map_err(|error| {
            unusable(format!("it needs {name}, which can't be started: {error}")).advise(format!("Install {name}."))
        })?;
        let output = child.stdout.take().ok_or_else(|| unusable(format!("{name} has no output")));
        self.programs.0.push((name, child));
        self.reader = BufReader::new(OwnedFd::from(output?).into());
        Ok(self)
    }

    /// The number of the last line that was read.
    pub const fn number(&self) -> u64 {
        self.number
    }

    /// The next line, with its line feed.
    pub fn read(&mut self) -> Result<Option<Vec<u8>>, SourceError> {
        let mut line = Vec::new();
        while !line.ends_with(b"\n") && (line.len() as u64) < LINE_BYTES_MAX {
            // Left to itself, the buffer would double past the limit, and a failed allocation would abort the process.
            let more = line.len().clamp(256, 64 << 20);
            line.try_reserve_exact(more)
                .map_err(|_| unusable(format!("line {} is too long for this host's memory", self.number + 1)))?;
            let limit = (more as u64).min(LINE_BYTES_MAX - line.len() as u64);
            if self.reader.by_ref().take(limit).read_until(b'\n', &mut line).map_err(unusable)? == 0 {
                break;
            }
        }
        if line.is_empty() {
            return self.finish().map(|()| None);
        }
        self.number += 1;
        if line.contains(&0) || line.len() as u64 == LINE_BYTES_MAX {
            return Err(unusable(format!("it is damaged: line {} has zero bytes or exceeds 1 GiB", self.number)));
        }
        if self.number == 1 {
            self.has_crlf = line.ends_with(b"\r\n");
            line = line.strip_prefix(BYTE_ORDER_MARK).unwrap_or(&line).to_vec();
        }
        if self.has_crlf && line.ends_with(b"\r\n") {
            line.remove(line.len() - 2);
        }
        Ok(Some(line))
    }

    fn block(&mut self) -> Result<Vec<u8>, SourceError> {
        let mut block = Vec::new();
        self.reader.by_ref().take(BLOCK_BYTES).read_to_end(&mut block).map_err(unusable)?;
        Ok(block)
    }

    /// Checks the last program's result. It need not have read all output of the one before it.
    fn finish(&mut self) -> Result<(), SourceError> {
        let mut programs = std::mem::take(&mut self.programs);
        let Some((name, child)) = programs.0.pop() else { return Ok(()) };
        let output = child.wait_with_output().map_err(unusable)?;
        if output.status.success() {
            return Ok(());
        }
        let reason = String::from_utf8_lossy(&output.stderr).split_whitespace().collect::<Vec<_>>().join(" ");
        let error = unusable(format!("{name} can't read it: {reason}"));
        Err(if reason.contains("unsupported version") {
            error.advise("Install the version of PostgreSQL that wrote the archive, or a newer one.")
        } else {
            error
        })
    }
}
