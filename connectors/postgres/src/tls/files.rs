//! Loads the files that a URL names: CA certificates, and the client certificate with its key.

use std::fs::File;
use std::io::Read as _;
use std::os::unix::fs::MetadataExt as _;
use std::path::Path;

use strongroom_platform::tls::{Authorities, ClientCertificate};
use zeroize::Zeroizing;

use super::TlsError;

/// No file is longer: a system's authorities take a quarter of a megabyte.
const FILE_BYTES_MAX: u64 = 4 << 20;

/// Reads the authorities of a file.
pub(super) fn authorities(path: &Path) -> Result<Authorities, TlsError> {
    let pem = read(path)?;
    Authorities::read(&pem).map_err(|source| TlsError::Authorities { path: path.to_owned(), source })
}

/// Reads the client's own certificate and its key. As for PostgreSQL's own clients, a key that others on this machine may
/// read is none: root's may be shared with a group.
pub(super) fn own_certificate(certificate: &Path, key: &Path) -> Result<ClientCertificate, TlsError> {
    let metadata = key.metadata().map_err(|source| TlsError::File { path: key.to_owned(), source })?;
    let shared = if metadata.uid() == 0 { 0o037 } else { 0o077 };
    if metadata.mode() & shared != 0 {
        return Err(TlsError::SharedKey { path: key.to_owned() });
    }
    let read = ClientCertificate::read(&read(certificate)?, &read(key)?);
    read.map_err(|source| TlsError::Own { certificate: certificate.to_owned(), key: key.to_owned(), source })
}

fn read(path: &Path) -> Result<Zeroizing<Vec<u8>>, TlsError> {
    let mut bytes = Zeroizing::new(Vec::new());
    let read = File::open(path).and_then(|file| file.take(FILE_BYTES_MAX).read_to_end(&mut bytes));
    read.map_err(|source| TlsError::File { path: path.to_owned(), source })?;
    Ok(bytes)
}
