//! A PKCS#11 token in `SoftHSM`, created for one test.

use std::path::{Path, PathBuf};
use std::process::Command;

use crate::not_run::not_run;

/// The places of the module on Debian and on Fedora.
const MODULES: [&str; 2] = ["/usr/lib/softhsm/libsofthsm2.so", "/usr/lib64/pkcs11/libsofthsm2.so"];
const PIN: &str = "pin-2718";

/// A token with the label `backup`.
pub struct SoftHsm {
    module: &'static str,
    directory: tempfile::TempDir,
}

impl SoftHsm {
    /// Creates a token that has AES keys with these labels, or notes that the test could not run.
    pub fn create(test: &str, keys: &[&str]) -> Option<Self> {
        let Some(module) = MODULES.into_iter().find(|module| Path::new(module).exists()) else {
            not_run(test, "SoftHSM: install the package softhsm2");
            return None;
        };
        let token = Self { module, directory: tempfile::tempdir().unwrap() };
        let directory = token.directory.path();
        std::fs::create_dir(directory.join("tokens")).unwrap();
        std::fs::write(token.config(), format!("directories.tokendir = {}/tokens\n", directory.display())).unwrap();
        std::fs::write(directory.join("pin"), PIN).unwrap();
        token.util(&["--init-token", "--free", "--label", "backup", "--so-pin", "314159"]);
        for (number, label) in keys.iter().enumerate() {
            std::fs::write(directory.join("key"), format!("{number:032}")).unwrap();
            let id = format!("{number:02}");
            token.util(&["--import", "key", "--aes", "--token", "backup", "--label", label, "--id", &id]);
        }
        Some(token)
    }

    /// The value of `SOFTHSM2_CONF` with which a program finds the token.
    pub fn config(&self) -> PathBuf {
        self.directory.path().join("softhsm2.conf")
    }

    /// The URL of a key, with the file of the PIN as its last parameter.
    pub fn url(&self, key: &str) -> String {
        let (module, directory) = (self.module, self.directory.path().display());
        format!("pkcs11:token=backup;object={key}?module-path={module}&pin-source={directory}/pin")
    }

    fn util(&self, arguments: &[&str]) {
        let mut command = Command::new("softhsm2-util");
        command.current_dir(self.directory.path()).env("SOFTHSM2_CONF", self.config());
        let ran = command.args(arguments).args(["--pin", PIN]).output().unwrap();
        assert!(ran.status.success(), "{}", String::from_utf8_lossy(&ran.stderr));
    }
}
