//! The connector for file trees, as a source and as a target.
//!
//! It is meant for the files that a CMDB needs besides its database: configuration, media and plugins. All code that
//! reads a source tree or writes a restored one is here.
//!
//! ```text
//!  source   root ─► walk, without following symlinks ─► stable content ─► entry, and pieces if the file is large
//!  target   PATH.strongroom-TOKEN: entries and pieces in key order ─► directory times ─► sync ─► rename
//! ```
//!
//! **One class.** `files` has one record per entry, keyed by its relative path (as bytes) and piece 0. A file of up to
//! 256 KiB is stored inline. A larger one is split by content-defined chunking under the source's key, and each
//! distinct piece is a record keyed by the file's path and the piece's digest. An inserted line therefore shifts no
//! other piece, and a large file is never held in memory.
//!
//! **Consistency.** File systems have no portable snapshots, so only each single file is consistent. It is read at most
//! twice, until it does not change during the read; a large file is copied to the spool. An unstable or unreadable file
//! gets no record, and a finding that makes the snapshot incomplete. Of a file's hard links, the first readable one
//! carries the content and the others refer to it, so none refers to a path without a record.
//!
//! **Confinement.** Directories are opened one component at a time from the root, and symbolic links are never
//! followed, when reading or writing. A record whose path would escape the root makes the restore fail.

mod build;
mod changes;
mod connector;
mod content;
mod consistent_view;
mod entry;
mod findings;
mod in_place;
mod links;
mod load;
mod location;
mod owners;
mod path;
mod directories;
mod pieces;
mod read;
mod record;
mod reopened;
mod sandbox;
mod source;
mod target;
mod walk;
mod xattrs;

pub use connector::FilesConnector;
pub use location::FilesLocation;
pub use pieces::{Digest, Piece, parse as parse_pieces, put as put_piece};
pub use record::path_of_record;
pub use source::FilesSource;
pub use target::FilesTarget;
pub use xattrs::{Attribute, parse as parse_xattrs};
