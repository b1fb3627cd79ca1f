//! A temporary `SimpleSAMLphp` identity provider under PHP's built-in server.

use std::net::TcpStream;
use std::process::{Child, Command, Stdio};

use tempfile::TempDir;

use crate::certificates::Pair;
use crate::not_run::{cache, not_run};
use crate::{port, wait};

/// A running identity provider.
pub struct IdentityProvider {
    process: Child,
    directory: TempDir,
    port: u16,
}

impl IdentityProvider {
    /// Starts one without an entity. Without an installation, the test is noted as not run.
    pub fn start(test: &str) -> Option<Self> {
        let site = cache().join("simplesamlphp/usr/share/simplesamlphp/www");
        if !site.is_dir() || Command::new("php").arg("--version").output().is_err() {
            not_run(test, "SimpleSAMLphp and PHP, which scripts/check.sh installs");
            return None;
        }
        let (directory, port) = (tempfile::tempdir().unwrap(), port::hold().unwrap().local_addr().unwrap().port());
        let configuration = format!(
            "<?php $config = ['baseurlpath' => 'http://127.0.0.1:{port}/', 'certdir' => __DIR__, 'metadatadir' => __DIR__,
            'tempdir' => __DIR__, 'session.phpsession.savepath' => __DIR__, 'session.cookie.secure' => false,
            'secretsalt' => 'test', 'admin.checkforupdates' => false, 'logging.handler' => 'errorlog',
            'enable.saml20-idp' => true];"
        );
        std::fs::write(directory.path().join("config.php"), configuration).unwrap();
        let mut command = Command::new("php");
        // Without the cache, each request reads the current configuration.
        command.args(["-d", "opcache.enable=0", "-S", &format!("127.0.0.1:{port}"), "-t"]).arg(site);
        let process = command.env("SIMPLESAMLPHP_CONFIG_DIR", directory.path()).stdin(Stdio::null()).spawn().unwrap();
        let mut server = Self { process, directory, port };
        wait::until("SimpleSAMLphp", || {
            assert!(server.process.try_wait().unwrap().is_none(), "PHP ended before it listened");
            TcpStream::connect(("127.0.0.1", port)).is_ok()
        });
        Some(server)
    }

    /// Sets its entity id and signing key. With `next`, a key rollover is under way.
    pub fn configure(&self, entity_id: &str, current: &Pair, next: Option<&Pair>) {
        current.write(self.directory.path(), "current");
        let rollover = next.map_or("", |next| {
            next.write(self.directory.path(), "next");
            "'new_privatekey' => 'next.key', 'new_certificate' => 'next.pem'"
        });
        let entity = format!(
            "<?php $metadata['{entity_id}'] = ['host' => '__DEFAULT__', 'auth' => 'users',
            'privatekey' => 'current.key', 'certificate' => 'current.pem', {rollover}];"
        );
        std::fs::write(self.directory.path().join("saml20-idp-hosted.php"), entity).unwrap();
    }

    /// The URL of its metadata.
    pub fn metadata_url(&self) -> String {
        format!("http://127.0.0.1:{}/saml2/idp/metadata.php", self.port)
    }
}

impl Drop for IdentityProvider {
    fn drop(&mut self) {
        drop(self.process.kill());
        drop(self.process.wait());
    }
}
