//! The login with which restores write into a source, whose own login usually may only read.

use serde::{Deserialize, Serialize};
use zeroize::{Zeroize, ZeroizeOnDrop};

use crate::folder::{AgentFolder, FolderError};

const WRITE_LOGINS: &str = "write-logins";
const READ_ONLY: &str = "read-only";

/// A source's login for writing.
#[derive(Clone, PartialEq, Eq, Serialize, Deserialize, Zeroize, ZeroizeOnDrop)]
pub struct WriteLogin {
    /// Its URL.
    pub url: String,
    /// Its password, unless that is in the URL or in Vault.
    pub password: Option<String>,
    /// The file that the password was read from, or its URL in Vault.
    pub password_file: Option<String>,
    /// The address of the source's database when the login was saved. The login is not used once that has changed.
    pub source_address: String,
}

impl AgentFolder {
    /// The login for writing of the source with a name.
    #[doc(hidden)]
    pub fn write_login(&self, source: &str) -> Result<Option<WriteLogin>, FolderError> {
        self.source_setting(WRITE_LOGINS, source)
    }

    /// Saves or removes that login.
    #[doc(hidden)]
    pub fn set_write_login(&self, source: &str, login: Option<&WriteLogin>) -> Result<(), FolderError> {
        self.set_source_setting(WRITE_LOGINS, source, login)
    }

    /// Whether the latest check found that the source's own login may only read.
    #[doc(hidden)]
    pub fn is_read_only(&self, source: &str) -> bool {
        matches!(self.source_setting(READ_ONLY, source), Ok(Some(true)))
    }

    /// Saves the result of such a check.
    #[doc(hidden)]
    pub fn set_read_only(&self, source: &str, is_read_only: bool) -> Result<(), FolderError> {
        self.set_source_setting(READ_ONLY, source, is_read_only.then_some(true))
    }
}
