//! Enrolment, as far as it needs no coordinator.

use strongroom_core::error::Code;
use strongroom_host::program::Ending as _;
use strongroom_platform::clock::SystemClock;
use strongroom_platform::rng::SimEntropy;

use super::*;

fn machine() -> Machine {
    Machine { clock: Arc::new(SystemClock), entropy: Arc::new(SimEntropy::from_seed(1)) }
}

/// Settings that name no coordinator.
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
