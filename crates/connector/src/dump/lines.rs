//! Reads the lines of a file through a pipeline of programs and threads.

use std::fs::File;
use std::io::{self, BufRead as _, BufReader, PipeWriter, Read as _};
use std::os::fd::OwnedFd;
use std::os::unix::process::ExitStatusExt as _;
use std::process::{Child, Command, Stdio};
use std::thread::JoinHandle;

use rustix::process::Signal;

use super::unusable;
use crate::source::SourceError;

const BLOCK_BYTES: u64 = 64 << 10;
/// No server accepts a longer statement or row.
pub(super) const LINE_BYTES_MAX: usize = 1 << 30;
const BYTE_ORDER_MARK: &[u8] = b"\xef\xbb\xbf";

/// The error for a line or a statement past the limit.
pub(super) fn too_long(what: &str, line: u64) -> SourceError {
    unusable(format!("{what} {line} exceeds the limit of 1 GiB")).advise("Check that the file is a dump.")
}

/// Reserves memory. A buffer that grows by itself would double past the limit, and abort the process if that fails.
pub(super) fn reserve(buffer: &mut Vec<u8>, more: usize, line: u64) -> Result<(), SourceError> {
    if buffer.capacity() - buffer.len() >= more {
        return Ok(());
    }
    let reserved = buffer.try_reserve_exact(more.max(buffer.len().min(64 << 20)));
    reserved.map_err(|_| unusable(format!("line {line} is too long for this host's memory")))
}

#[derive(Debug)]
enum Worker {
    Program(Child),
    Thread(JoinHandle<io::Result<()>>),
}

impl Worker {
    /// Waits for its end, and returns the reason if it has failed. The next stage need not have read all its output.
    fn failure(self) -> Option<String> {
        let output = match self {
            Self::Program(child) => child.wait_with_output(),
            Self::Thread(thread) => {
                let result = thread.join().unwrap_or_else(|panic| std::panic::resume_unwind(panic));
                return result.err().filter(|it| it.kind() != io::ErrorKind::BrokenPipe).map(|it| it.to_string());
            }
        };
        match output {
            Ok(it) if it.status.success() || it.status.signal() == Some(Signal::PIPE.as_raw()) => None,
            Ok(it) => Some(String::from_utf8_lossy(&it.stderr).split_whitespace().collect::<Vec<_>>().join(" ")),
            Err(error) => Some(error.to_string()),
        }
    }
}

/// The stages of a pipeline, with their names. They end early if their output is not read to its end.
#[derive(Debug, Default)]
struct Workers(Vec<(String, Worker)>);

impl Drop for Workers {
    fn drop(&mut self) {
        for (_, worker) in &mut self.0 {
            if let Worker::Program(child) = worker {
                drop(child.kill().and_then(|()| child.wait()));
            }
        }
    }
}

/// The lines of a dump.
#[derive(Debug)]
pub struct Lines {
    pub(super) reader: BufReader<File>,
    workers: Workers,
    number: u64,
    /// Whether the file was written in the text mode of Windows, which also changes line ends inside values.
    has_crlf: bool,
}

impl Lines {
    pub(super) fn new(file: File) -> Self {
        Self { reader: BufReader::new(file), workers: Workers::default(), number: 0, has_crlf: false }
    }

    /// Pipes a stream from which nothing has been read through a program.
    pub fn through(mut self, command: &mut Command) -> Result<Self, SourceError> {
        let name = command.get_program().to_string_lossy().into_owned();
        let kept = ["PATH", "LD_LIBRARY_PATH", "TZ"].into_iter().filter_map(|it| Some((it, std::env::var_os(it)?)));
        command.env_clear().envs(kept).stdin(self.reader.into_inner()).stdout(Stdio::piped()).stderr(Stdio::piped());
        let spawned = command.spawn();
        // This closes the parent's end of the input, so that the previous stage notices when the program has ended.
        command.stdin(Stdio::null());
        let mut child = spawned.map_err(|error| {
            unusable(format!("it needs {name}, which can't be started: {error}")).advise(format!("Install {name}."))
        })?;
        let output = child.stdout.take().ok_or_else(|| unusable(format!("{name} has no output")));
        self.workers.0.push((name, Worker::Program(child)));
        self.reader = BufReader::new(OwnedFd::from(output?).into());
        Ok(self)
    }

    /// The same through a function, which runs in a thread.
    pub(super) fn filtered(
        mut self,
        name: &str,
        filter: impl FnOnce(File, &mut PipeWriter) -> io::Result<()> + Send + 'static,
    ) -> Result<Self, SourceError> {
        let (input, (reader, mut writer)) = (self.reader.into_inner(), io::pipe().map_err(unusable)?);
        let thread = std::thread::Builder::new().spawn(move || filter(input, &mut writer)).map_err(unusable)?;
        self.workers.0.push((name.to_owned(), Worker::Thread(thread)));
        self.reader = BufReader::new(OwnedFd::from(reader).into());
        Ok(self)
    }

    /// The number of the last line that was read.
    pub const fn number(&self) -> u64 {
        self.number
    }

    /// The next line, with its line feed.
    pub fn read(&mut self) -> Result<Option<Vec<u8>>, SourceError> {
        let mut line = Vec::new();
        while !line.ends_with(b"\n") {
            let more = line.len().clamp(256, 64 << 20).min(LINE_BYTES_MAX - line.len());
            if more == 0 {
                return Err(too_long("line", self.number + 1));
            }
            reserve(&mut line, more, self.number + 1)?;
            if self.reader.by_ref().take(more as u64).read_until(b'\n', &mut line).map_err(unusable)? == 0 {
                break;
            }
        }
        if line.is_empty() {
            return self.finish().map(|()| None);
        }
        self.number += 1;
        if line.contains(&0) {
            return Err(unusable(format!("line {} has zero bytes, which SQL text can't have", self.number)));
        }
        if self.number == 1 {
            self.has_crlf = line.ends_with(b"\r\n");
            line.drain(..if line.starts_with(BYTE_ORDER_MARK) { BYTE_ORDER_MARK.len() } else { 0 });
        }
        if self.has_crlf && line.ends_with(b"\r\n") {
            line.remove(line.len() - 2);
        }
        Ok(Some(line))
    }

    /// The next bytes; none at the end of a stream whose stages have all succeeded.
    pub(super) fn block(&mut self) -> Result<Vec<u8>, SourceError> {
        let mut block = Vec::new();
        self.reader.by_ref().take(BLOCK_BYTES).read_to_end(&mut block).map_err(unusable)?;
        if (block.len() as u64) < BLOCK_BYTES {
            self.finish()?;
        }
        Ok(block)
    }

    /// Reports the failure of the earliest stage, which is the cause of any later one.
    fn finish(&mut self) -> Result<(), SourceError> {
        let failures = self.workers.0.drain(..).rev().filter_map(|(name, worker)| Some((name, worker.failure()?)));
        let Some((name, reason)) = failures.collect::<Vec<_>>().pop() else { return Ok(()) };
        let error = unusable(format!("{name} can't read it: {reason}"));
        Err(if reason.contains("unsupported version") {
            error.advise("Install the version of PostgreSQL that wrote the archive, or a newer one.")
        } else {
            error
        })
    }
}
