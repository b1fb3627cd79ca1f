//! Writes the commands that bring records back into a product that has no write API, but an upload wizard.

use strongroom_core::error::Code;
use strongroom_core::id::SnapshotId;
use strongroom_model::failure::Failure;
use strongroom_model::text;
use strongroom_repository::decryptor::OpenSnapshot;

use crate::Client;

/// The export format for an engine's upload wizard.
#[derive(Clone, Copy, Debug)]
pub struct UploadRoute(&'static str);

impl UploadRoute {
    /// `None` if the engine is restored directly.
    pub fn of(client: &Client, engine: &str) -> Option<Self> {
        let connector = client.connectors.for_engine(engine)?;
        connector.upload_writer().map(|_| Self(connector.engine()))
    }

    /// The shell command that exports what `selection` chooses into `NAME.csv`.
    pub fn command(self, snapshot: SnapshotId, selection: &[&str], name: &str) -> String {
        let file = format!("{name}.csv");
        let words: Vec<String> = selection.iter().copied().chain(["-o", &file]).map(text::quoted).collect();
        format!("strongroom export {} --format {} {}", text::short(snapshot), self.0, words.join(" "))
    }

    /// Refuses to `action` a snapshot that can only be uploaded, and gives the command that exports `selection`.
    pub fn refuse(client: &Client, snapshot: &OpenSnapshot, action: &str, selection: &[&str]) -> Result<(), Failure> {
        let (source, engine) = (&snapshot.body.source_name, &snapshot.body.engine);
        let Some(route) = Self::of(client, engine) else { return Ok(()) };
        let has_class = selection.iter().any(|word| ["--class", "--record"].contains(word));
        let class: &[&str] = if has_class { &[] } else { &["--class", "CLASS"] };
        let command = route.command(snapshot.manifest.head().snapshot, &[class, selection].concat(), "upload");
        let what = format!("can't {action} {source}: {engine} has no write API that Strongroom can use");
        Err(Failure::new(Code::Usage, what).advise(format!(
            "Write each class as CSV with `{command}`, and load it with the product's bulk upload wizard. Add --template \
             create for objects that no longer exist. docs/sources/{engine}.md has the steps."
        )))
    }
}
