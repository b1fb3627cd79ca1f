//! `demo`: the whole story on a sample CMDB, in a folder that is gone afterwards.
//!
//! ```text
//!   sample ─► init, backup ─► a day of changes ─► backup ─► diff, history
//!          ─► bad change ─► backup, alert ─► later edits ─► revert ─► damage ─► drift ─► restore ─► proof
//!          ─► Berlin, Paris and Ohio ─► snapshot ─► Berlin is lost ─► plan ─► failover, with a verified restore in Paris
//! ```
//!
//! Every step is an ordinary command, run as an operator would run it. The demonstration fails unless the restored
//! system is shown to be what was backed up: by the restore's verdict, by a comparison of the live system with the
//! snapshot, and by a backup of the restored system that has the roots of the one before the damage.

mod bad_change;
mod cluster;
mod cmdb;
mod console;
mod sites;
pub(crate) mod story;

use std::path::{Path, PathBuf};

use cmdb::{Cmdb, PostgresCmdb, SqliteCmdb};
use sites::{BERLIN, PARIS, Sites};
use story::{Summary, Teller};
use strongroom_core::error::Code;
use strongroom_model::failure::{Attempt as _, Failure};
use strongroom_sample::SampleCounts;

use crate::app::App;
use crate::args::Demo;
use crate::exit::Exit;

/// Everything in the sample is a function of this.
const SEED: u64 = 20_261_122;
/// The name of the source.
const NAME: &str = "cmdb";

/// A folder for the demonstration: gone at the end, unless it is to be kept.
enum Folder {
    Temporary(tempfile::TempDir),
    Kept(PathBuf),
}

impl Folder {
    fn new(keep: Option<&Path>) -> Result<Self, Failure> {
        let Some(path) = keep else {
            let made = tempfile::Builder::new().prefix("strongroom-demo-").tempdir();
            return made.map(Self::Temporary).attempt(|| "can't create a directory for the demo");
        };
        let path = std::path::absolute(path).attempt(|| format!("{} can't be used as a directory", path.display()))?;
        if path.exists() {
            return Err(Failure::new(Code::RoomExists, format!("{} already exists", path.display()))
                .advise("Choose a directory that does not exist yet."));
        }
        std::fs::create_dir_all(&path).attempt(|| format!("can't create the directory {}", path.display()))?;
        Ok(Self::Kept(path))
    }

    fn path(&self) -> &Path {
        match self {
            Self::Temporary(folder) => folder.path(),
            Self::Kept(path) => path,
        }
    }
}

/// Runs the demonstration.
pub(super) fn run(options: &Demo, app: &App) -> Result<Exit, Failure> {
    let folder = Folder::new(options.keep.as_deref())?;
    let mut cmdb: Box<dyn Cmdb> = if options.postgres {
        Box::new(PostgresCmdb::start(folder.path(), app)?)
    } else {
        Box::new(SqliteCmdb::new(folder.path()))
    };
    if options.console {
        return console::run(cmdb.as_mut(), folder.path(), app);
    }
    let mut teller = Teller::new(app, folder.path().join("room"));
    let summary = tell(&mut teller, cmdb.as_mut())?;
    let over_the_network = tell_of_sites(&mut teller, cmdb.as_ref(), &folder.path().join("sites"), app)?;
    let summary = Summary { proven: summary.proven && over_the_network, ..summary };
    teller.end(&summary, matches!(folder, Folder::Kept(_)).then_some(folder.path()));
    if summary.proven {
        return Ok(Exit::Done);
    }
    app.output.found(&Failure::new(Code::VerdictFailed, "the demo's verification failed"));
    Ok(Exit::Found(Code::VerdictFailed))
}

fn tell(teller: &mut Teller<'_>, cmdb: &mut dyn Cmdb) -> Result<Summary, Failure> {
    teller.chapter("A CMDB to protect");
    let counts = cmdb.make()?;
    let database_bytes = cmdb.bytes()?;
    teller.say(&format!(
        "{}: {} configuration items, {} relations, {} history entries; {}.",
        cmdb.describe(),
        number(counts.items),
        number(counts.relations),
        number(counts.history),
        crate::render::text::size(database_bytes)
    ));

    teller.chapter("Create a room and take the first backup");
    teller.command(&["init"])?;
    teller.command(&["source", "add", NAME, &cmdb.url()])?;
    teller.command(&["backup", NAME, "--tag", "first"])?;
    let first = teller.newest()?;

    teller.chapter("Simulate a day of changes");
    let changed = cmdb.day(0, counts.items / 100)?;
    teller.say(&format!("{} items were changed, chosen at random; triggers wrote their history.", number(changed)));
    teller.command(&["backup", NAME, "--tag", "evening"])?;
    let second = teller.newest()?;
    teller.say("Only the changes were stored. A dump would have been written again in full.");

    teller.chapter("What changed, and the history of one item");
    teller.command(&["diff", &first.id, &second.id])?;
    let item = teller.changed_item(&first.id, &second.id)?;
    teller.command(&["find", &format!("{NAME}@latest"), &item, "--history"])?;

    let reverted = bad_change::tell(teller, cmdb)?;
    let repaired = teller.newest()?;

    teller.chapter("A second accident, for a full restore");
    let damage = cmdb.damage()?;
    teller.say(&damage);
    teller.command(&["drift", NAME])?;
    let damaged = !teller.drift_is_equal(NAME)?;

    teller.chapter("Restore over the damaged database");
    let restored = teller.command(&["restore", &repaired.id, "--to", &cmdb.url(), "--replace", "--yes"])?;

    teller.chapter("Proof");
    teller.command(&["drift", NAME])?;
    let equal = teller.drift_is_equal(NAME)?;
    teller.command(&["backup", NAME, "--tag", "after-restore"])?;
    let roots_equal = teller.newest()?.class_roots == repaired.class_roots;
    let verified = teller.command(&["verify"])?;
    teller.say(&format!(
        "  class root hashes before the accident and after the restore: {}",
        if roots_equal { "equal" } else { "DIFFERENT" }
    ));

    Ok(Summary {
        items: counts.items,
        relations: counts.relations,
        history: counts.history,
        database_bytes,
        first_backup_bytes: first.bytes_stored,
        changed_items: changed,
        day_backup_bytes: second.bytes_stored,
        damaged,
        root_equal: roots_equal,
        reverted,
        proven: reverted && damaged && restored == Exit::Done && equal && roots_equal && verified == Exit::Done,
        duration_ms: 0,
    })
}

/// The same system in a cluster that loses a region. Returns whether it was restored in another one, within its policy.
fn tell_of_sites(teller: &mut Teller<'_>, cmdb: &dyn Cmdb, folder: &Path, app: &App) -> Result<bool, Failure> {
    teller.chapter("Three sites, and a source that must stay in Europe");
    teller.say("Berlin (DE), Paris (FR) and Ohio (US) now run as processes, each with a coordinator and a depot.");
    let mut sites = Sites::create(folder, app)?;
    sites.register(NAME, &cmdb.url(), &cmdb.standby_url())?;
    teller.enter(sites.directory(BERLIN));
    teller.command(&[
        "source",
        "set",
        NAME,
        "--jurisdictions",
        "DE,FR",
        "--copies",
        "2",
        "--standby",
        PARIS,
        "--yes",
    ])?;
    sites.back_up(NAME)?;
    teller.command(&["snapshots", NAME])?;

    teller.chapter("Berlin is lost");
    sites.kill(BERLIN)?;
    teller.say("Berlin's coordinator, depot and agent were killed. Paris and Ohio elect a leader. In Paris:");
    let region = sites::region(BERLIN);
    sites.wait_until_ready(region)?;
    teller.enter(sites.directory(PARIS));
    let (identity, key) = sites.credentials();
    teller.command(&["failover", "plan", "--region", region])?;

    teller.chapter("Fail over to Paris");
    let run = ["failover", "run", "--region", region, "--yes", "--identity", &identity, "--key", &key];
    let is_restored = teller.command(&run)? == Exit::Done;
    teller.command(&["snapshots", NAME])?;
    let is_compliant = !sites.has_packs_in_ohio();
    teller.say(if is_compliant {
        "Ohio's depot is up and holds no pack: the second copy waits for a depot that the policy allows."
    } else {
        "OHIO HOLDS PACKS, which the policy forbids."
    });
    Ok(is_restored && is_compliant)
}

fn number(count: u64) -> String {
    crate::render::text::count(count)
}

/// Says whether the sample is as large as it is said to be.
fn check_counts(counts: SampleCounts) -> Result<SampleCounts, Failure> {
    if counts.items == 0 {
        return Err(Failure::new(Code::Internal, "the sample CMDB is empty"));
    }
    Ok(counts)
}
