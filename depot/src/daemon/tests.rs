//! Tests of enrolment and startup that need no coordinator.

use clap::Parser as _;
use strongroom_core::error::Code;
use strongroom_host::program::ExitError as _;
use strongroom_platform::clock::SystemClock;
use strongroom_platform::disk::RealDisk;
use strongroom_platform::rng::SimEntropy;
use strongroom_platform::tls::{PendingIdentity, RootAuthority};

use super::*;
use crate::testing::Domain;

fn machine() -> Machine {
    Machine { clock: Arc::new(SystemClock), entropy: Arc::new(SimEntropy::from_seed(1)) }
}

/// Returns settings without any coordinator address.
fn settings() -> Settings {
    let address = "127.0.0.1:0".to_owned();
    Settings::new("vault".into(), (address.clone(), address), 1 << 40, Vec::new())
}

async fn try_enrol(path: &Path, settings: Settings) -> Result<(), DaemonError> {
    let machine = machine();
    enrol(path, JoinToken::draw(b"root", machine.entropy.as_ref()).unwrap(), settings, &machine).await
}

#[tokio::test]
async fn an_unusable_store_is_refused_before_anything_is_created() {
    let parent = tempfile::tempdir().unwrap();
    let path = parent.path().join("depot");
    let missing = format!("s3://b/p?endpoint=http://127.0.0.1:1&credentials_file={}", path.display());
    let cases = [("backups", "s3://BUCKET"), ("s3://id:hunter2@b/p", "credentials_file="), (&missing, "absolute path")];
    for (url, next_step) in cases {
        let mut settings = settings();
        settings.store = Some(url.to_owned());
        let error = try_enrol(&path, settings).await.unwrap_err();
        assert!(error.code() == Code::Usage && error.next_step().contains(next_step), "{url}: {error}");
        assert!(!strongroom_host::chain_of(&error).contains("hunter2") && !path.exists());
    }
}

#[tokio::test]
async fn fips_selects_the_receipt_key_and_cannot_change() {
    let command =
        "depot enrol dir --name vault --token-file - --endpoint 127.0.0.1:1 --listen 127.0.0.1:0 --capacity 1 --fips";
    let Verb::Enrol(options) = Arguments::parse_from(command.split(' ')).verb else { panic!("not `enrol`") };
    let key = signing_key(options.settings().profile(), &Zeroizing::new([9; 32])).unwrap();
    assert_eq!(VerifyingKey::read(key.verifying_key().as_bytes()).unwrap().profile(), CipherSuite::Fips);

    let directory = tempfile::tempdir().unwrap();
    Home::open(directory.path()).unwrap().write_settings(&options.settings()).unwrap();
    let error = try_enrol(directory.path(), settings()).await.unwrap_err();
    assert!(matches!(error, DaemonError::ProfileChanged { fips: true }), "{error}");
}

#[test]
fn the_shared_layout_needs_an_existing_repository() {
    let directory = tempfile::tempdir().unwrap();
    let (home, mut settings) = (Home::open(directory.path()).unwrap(), settings());
    settings.layout = Layout::Shared;
    for name in ["missing", "data"] {
        settings.directory = Some(name.into());
        let error = Repositories::open(&home, &settings, Arc::new(SystemClock)).err().unwrap();
        assert!(error.to_string().ends_with(name) && error.next_step().contains("config.toml"), "{error}");
    }
}

/// A depot's identity, and the root certificate in PEM.
fn identity(machine: &Machine) -> (Identity, String) {
    let (now, entropy) = (machine.clock.wall(), machine.entropy.as_ref());
    let root = RootAuthority::found(&"acme.example".parse().unwrap(), now, entropy).unwrap();
    let [issuer, depot] = [Role::Issuer, Role::Depot].map(|role| {
        PendingIdentity::new(format!("spiffe://acme.example/here/{role}/{:032x}", 1).parse().unwrap()).unwrap()
    });
    let certificate = root.sign_issuer(&issuer.request().check(issuer.id()).unwrap(), now, entropy).unwrap();
    let (issuer, request) = (issuer.into_issuer(&certificate).unwrap(), depot.request().check(depot.id()).unwrap());
    let chain = issuer.issue(&request, Role::Depot.certificate_ttl(), now, entropy).unwrap();
    (depot.into_identity(chain).unwrap(), root.certificate_pem())
}

#[tokio::test(flavor = "multi_thread")]
async fn a_fips_rooms_depot_is_set_up_without_copying_and_starts_after_a_rename() {
    let (room, machine) = (tempfile::tempdir().unwrap(), machine());
    let packs = room.path().join("depot");
    Domain::new(CipherSuite::Fips, 1).depot(Arc::new(RealDisk::create(&packs).unwrap())).unwrap();
    let (identity, roots) = identity(&machine);
    let furnish_with = |settings: &Settings| {
        let known =
            RegisteredDepot { settings, identity: &identity, roots: &roots, receipt_seed: &[9; 32], packs: &packs };
        furnish(&room.path().join("up.new/depot"), &known)
    };
    let mut settings = settings();
    settings.store = Some("s3://b?endpoint=http://127.0.0.1:1".to_owned());
    assert!(furnish_with(&settings).unwrap_err().to_string().contains("layout"));

    (settings.store, settings.directory) = (None, Some("../../depot".into()));
    (settings.layout, settings.fips) = (Layout::Shared, true);
    furnish_with(&settings).unwrap();
    std::fs::rename(room.path().join("up.new"), room.path().join("up")).unwrap();
    let path = room.path().join("up/depot");
    Box::pin(run(&path, &machine, &Notify::default(), async {})).await.unwrap();
    assert_eq!(Home::open(&path).unwrap().settings().unwrap(), Some(settings));
    assert_eq!(std::fs::read_dir(path.join("data")).unwrap().count(), 0);
}
