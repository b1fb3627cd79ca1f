//! The layers around a dump: compression, an archive, and UTF-16.

use std::fs::File;
use std::io::{self, BufRead as _, BufReader, Read, Write};
use std::process::Command;

use rawzip::{CompressionMethod, RECOMMENDED_BUFFER_SIZE, ZipArchive};

use super::lines::Lines;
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
/// The start of a tar archive of `pg_dump`, which `pg_restore` reads itself.
const PG_DUMP_TAR: &[u8] = b"toc.dat\0";
const DUMP_EXTENSIONS: [&str; 6] = ["sql", "dump", "dmp", "backup", "pgsql", "mysql"];
const NAMED_MAX: usize = 10;

/// The file of an archive that is the dump.
#[derive(Clone, Debug)]
pub(super) struct Member {
    /// Its position among the archive's files.
    index: usize,
    pub(super) name: String,
    /// The names of the other files, as text.
    pub(super) others: Option<String>,
}

/// One layer.
#[derive(Clone, Debug)]
pub(super) enum Layer {
    Compressed(&'static str),
    Tar(Member),
    Zip(Member),
    Utf16 { is_big_endian: bool },
}

impl Layer {
    /// The outermost layer of the stream that `open` returns. `database` selects among several dumps in an archive.
    pub(super) fn detect(
        open: &dyn Fn() -> Result<Lines, SourceError>,
        database: Option<&str>,
    ) -> Result<Option<Self>, SourceError> {
        let start = open()?.block()?;
        if let Some((_, program)) = DECOMPRESSORS.iter().find(|(magic, _)| start.starts_with(magic)) {
            return Ok(Some(Self::Compressed(program)));
        }
        Ok(match start.as_slice() {
            [b'P', b'K', 3, 4, ..] => {
                let names = zip_names(open()?.reader.into_inner()).map_err(|error| {
                    unusable(format!("the zip archive can't be read: {error}"))
                        .advise("Test it with `unzip -t`. If it is inside another archive, unpack that first.")
                });
                Some(Self::Zip(Member::choose(&names?, database)?))
            }
            _ if start.get(257..262) == Some(b"ustar") && !start.starts_with(PG_DUMP_TAR) => {
                let mut lines = open()?;
                let names = tar_names(&mut lines.reader);
                while !lines.block()?.is_empty() {}
                let names = names.map_err(|error| unusable(format!("the tar archive can't be read: {error}")))?;
                Some(Self::Tar(Member::choose(&names, database)?))
            }
            [0xff, 0xfe, ..] | [1..=0x7f, 0, 1..=0x7f, 0, ..] => Some(Self::Utf16 { is_big_endian: false }),
            [0xfe, 0xff, ..] | [0, 1..=0x7f, 0, 1..=0x7f, ..] => Some(Self::Utf16 { is_big_endian: true }),
            _ => None,
        })
    }

    /// Removes the layer from a stream.
    pub(super) fn remove(&self, lines: Lines) -> Result<Lines, SourceError> {
        match *self {
            Self::Compressed(program) => lines.through(Command::new(program).arg("-dc")),
            Self::Tar(Member { index, .. }) => lines.filtered("tar", move |input, out| untar(input, index, out)),
            Self::Zip(Member { index, .. }) => lines.filtered("unzip", move |input, out| unzip(input, index, out)),
            Self::Utf16 { is_big_endian } => {
                lines.filtered("the UTF-16 decoder", move |input, out| decode_utf16(input, is_big_endian, out))
            }
        }
    }
}

impl Member {
    /// The only file, the only one with the extension of a dump, or the one that is named after the database.
    fn choose(names: &[String], database: Option<&str>) -> Result<Self, SourceError> {
        let base = |name: &str| name.rsplit('/').next().unwrap_or_default().to_lowercase();
        // macOS adds a file with this prefix for the attributes of each file.
        let files: Vec<_> = names.iter().enumerate().filter(|(_, name)| !base(name).starts_with("._")).collect();
        let is_dump = |name: &str| base(name).split('.').skip(1).any(|it| DUMP_EXTENSIONS.contains(&it));
        let is_named = |name: &str| database.is_some_and(|it| base(name).starts_with(&(it.to_lowercase() + ".")));
        let only = |is_wanted: &dyn Fn(&str) -> bool| {
            let mut found = files.iter().filter(|(_, name)| is_wanted(name));
            found.next().filter(|_| found.next().is_none()).copied()
        };
        let list = |except: Option<usize>| {
            let mut names = files.iter().filter(|(at, _)| Some(*at) != except).map(|(_, name)| (*name).clone());
            let mut shown: Vec<String> = names.by_ref().take(NAMED_MAX).collect();
            shown.extend(Some(names.count()).filter(|more| *more > 0).map(|more| format!("and {more} more")));
            Some(shown.join(", ")).filter(|it| !it.is_empty())
        };
        let found = only(&|_| true).or_else(|| only(&is_dump)).or_else(|| only(&|it| is_dump(it) && is_named(it)));
        let (index, name) = found.ok_or_else(|| {
            unusable(format!("the archive has no single dump. Its files: {}", list(None).as_deref().unwrap_or("none")))
                .advise("Select a file NAME.sql with --database NAME, or unpack the archive and import the dump.")
        })?;
        Ok(Self { index, name: name.clone(), others: list(Some(index)) })
    }
}

fn is_file<R: Read>(entry: &io::Result<tar::Entry<'_, R>>) -> bool {
    !entry.as_ref().is_ok_and(|it| !it.header().entry_type().is_file())
}

fn tar_names(input: impl Read) -> io::Result<Vec<String>> {
    let mut archive = tar::Archive::new(input);
    archive.entries()?.filter(is_file).map(|it| Ok(String::from_utf8_lossy(&it?.path_bytes()).into_owned())).collect()
}

fn untar(input: File, index: usize, out: &mut impl Write) -> io::Result<()> {
    let mut archive = tar::Archive::new(BufReader::new(input));
    let mut entry = archive.entries()?.filter(is_file).nth(index).ok_or(io::ErrorKind::UnexpectedEof)??;
    io::copy(&mut entry, out).map(drop)
}

fn zip_names(file: File) -> Result<Vec<String>, rawzip::Error> {
    let (mut buffer, mut names) = (vec![0; RECOMMENDED_BUFFER_SIZE], Vec::new());
    let archive = ZipArchive::from_file(file, &mut buffer)?;
    let mut entries = archive.entries(&mut buffer);
    while let Some(entry) = entries.next_entry()? {
        names.extend((!entry.is_dir()).then(|| String::from_utf8_lossy(entry.file_path().as_ref()).into_owned()));
    }
    Ok(names)
}

fn unzip(file: File, index: usize, out: &mut impl Write) -> io::Result<()> {
    let (mut buffer, mut files) = (vec![0; RECOMMENDED_BUFFER_SIZE], 0..);
    let archive = ZipArchive::from_file(file, &mut buffer).map_err(io::Error::other)?;
    let mut entries = archive.entries(&mut buffer);
    while let Some(header) = entries.next_entry().map_err(io::Error::other)? {
        if header.is_dir() || files.next() != Some(index) {
            continue;
        }
        let entry = archive.get_entry(header.wayfinder()).map_err(io::Error::other)?;
        let unpacked: Box<dyn Read> = match header.compression_method() {
            _ if header.flags().is_encrypted() => return Err(io::Error::other("it is encrypted; unpack it first")),
            CompressionMethod::STORE => Box::new(entry.reader()),
            CompressionMethod::DEFLATE => Box::new(flate2::read::DeflateDecoder::new(entry.reader())),
            other => return Err(io::Error::other(format!("it is compressed with {other}; unpack it first"))),
        };
        return io::copy(&mut entry.verifying_reader(unpacked), out).map(drop);
    }
    Err(io::ErrorKind::UnexpectedEof.into())
}

fn decode_utf16(input: impl Read, is_big_endian: bool, out: &mut impl Write) -> io::Result<()> {
    let (mut input, mut out, mut failure) = (BufReader::new(input), io::BufWriter::new(out), Ok(()));
    let mut next_unit = || -> io::Result<Option<u16>> {
        let mut bytes = [0; 2];
        if input.fill_buf()?.is_empty() {
            return Ok(None);
        }
        input.read_exact(&mut bytes).map_err(|_| io::Error::other("it ends inside a character"))?;
        Ok(Some(if is_big_endian { u16::from_be_bytes(bytes) } else { u16::from_le_bytes(bytes) }))
    };
    let units = std::iter::from_fn(|| next_unit().map_err(|error| failure = Err(error)).ok()?);
    for character in char::decode_utf16(units) {
        out.write_all(character.map_err(io::Error::other)?.encode_utf8(&mut [0; 4]).as_bytes())?;
    }
    failure.and_then(|()| out.flush())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_dump_of_an_archive_is_chosen_only_if_it_is_clear() {
        for (names, database, expected) in [
            ("export", None, Some("export")),
            ("config-itop.php a/itop-dump.sql __MACOSX/a/._itop-dump.sql", None, Some("a/itop-dump.sql")),
            ("cmdb.sql.gz cmdb.txt wiki.sql.gz", Some("cmdb"), Some("cmdb.sql.gz")),
            ("cmdb.sql wiki.sql", None, None),
            ("d/toc.dat d/3001.dat.gz", None, None),
        ] {
            let chosen = Member::choose(&names.split(' ').map(str::to_owned).collect::<Vec<_>>(), database);
            assert_eq!(chosen.ok().map(|it| it.name).as_deref(), expected, "{names}");
        }
    }
}
