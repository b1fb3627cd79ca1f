//! The file of a policy key: one line with the format, and one with the seed of an ECDSA P-256 key in hexadecimal digits.

use std::io::{Read as _, Write as _};
use std::os::unix::fs::OpenOptionsExt as _;
use std::path::Path;

use strongroom_core::digest::CipherSuite;
use strongroom_core::entropy::random_array;
use strongroom_core::error::Code;
use strongroom_core::seal::SigningKey;
use strongroom_model::failure::{Attempt as _, Failure};
use zeroize::Zeroizing;

use crate::Client;

const HEADING: &str = "strongroom policy key 1";

const FILE_BYTES_MAX: u64 = 256;

/// The secret that signs policy locks.
pub(crate) struct PolicyKey(Zeroizing<[u8; 32]>);

impl PolicyKey {
    pub(crate) fn generate(client: &Client) -> Result<Self, Failure> {
        Ok(Self(Zeroizing::new(random_array(client.entropy.as_ref()).attempt(|| "can't generate a policy key")?)))
    }

    pub(crate) fn read(path: &Path) -> Result<Self, Failure> {
        let (mut text, mut seed) = (Zeroizing::new(String::new()), Zeroizing::new([0; 32]));
        let what = format!("can't read the policy key {}", path.display());
        let next = "Give the file that `strongroom policy lock --create-key` has created.";
        let read = std::fs::File::open(path).and_then(|file| file.take(FILE_BYTES_MAX).read_to_string(&mut text));
        read.map_err(|error| Failure::because(Code::WrongKey, &what, error).advise(next))?;
        let digits = text.strip_prefix(HEADING).map_or_default(str::trim);
        hex::decode_to_slice(digits, seed.as_mut_slice())
            .map_err(|_| Failure::because(Code::WrongKey, what, "it is not a policy key").advise(next))?;
        Ok(Self(seed))
    }

    /// Writes a new file that only its owner can read.
    pub(crate) fn write(&self, path: &Path) -> Result<(), Failure> {
        let text = Zeroizing::new(format!("{HEADING}\n{}\n", *Zeroizing::new(hex::encode(self.0.as_slice()))));
        let written =
            std::fs::OpenOptions::new().write(true).create_new(true).mode(0o600).open(path).and_then(|mut file| {
                file.write_all(text.as_bytes())?;
                file.sync_all()?;
                std::fs::File::open(std::path::absolute(path)?.parent().unwrap_or(Path::new("/")))?.sync_all()
            });
        written.attempt(|| format!("can't create the policy key {}", path.display()))
    }

    pub(crate) fn signer(&self) -> Result<SigningKey, Failure> {
        SigningKey::from_seed(CipherSuite::Fips, &self.0).attempt(|| "the policy key can't be used")
    }
}
