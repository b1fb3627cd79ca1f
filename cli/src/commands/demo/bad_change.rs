//! The demo's bad bulk change: a backup notices it, and `revert` takes it back without losing the edits made since.

use strongroom_model::failure::Failure;

use super::cmdb::Cmdb;
use super::story::Teller;
use super::{NAME, number};
use crate::exit::Exit;

const ACCIDENT: &str = "UPDATE device SET serial = '' WHERE id % 4 = 0";
const DAMAGED: &str = "SELECT count(*) FROM device WHERE serial = ''";
const LATER_EDITS: &str = "UPDATE device SET model = 'upgraded' WHERE id < 25 AND serial = ''";
const EDITED: &str = "SELECT count(*) FROM device WHERE model = 'upgraded'";

/// Returns whether the change was reported and reverted, the later edits were kept, and the finding was closed.
pub(super) fn tell(teller: &mut Teller<'_>, cmdb: &dyn Cmdb) -> Result<bool, Failure> {
    teller.chapter("A script goes wrong, and the next backup notices");
    cmdb.execute(ACCIDENT)?;
    teller.say(&format!("An import blanks the serial numbers of {} devices.", number(cmdb.count(DAMAGED)?)));
    teller.command(&["backup", NAME])?;
    let suspect = teller.newest()?;
    let is_reported = teller.command(&["status"])? != Exit::Done;

    teller.chapter("Revert it, and keep the later edits");
    cmdb.execute(LATER_EDITS)?;
    let edited = cmdb.count(EDITED)?;
    teller.say(&format!("Meanwhile, people have changed the model of {edited} of these devices."));
    let reverted = teller.command(&["revert", &suspect.id, "--suspect", "--to", NAME, "--yes"])?;
    let (damaged, kept) = (cmdb.count(DAMAGED)?, cmdb.count(EDITED)?);
    teller.say(&format!("  blank serial numbers: {}; later edits kept: {kept} of {edited}", number(damaged)));
    teller.command(&["backup", NAME, "--tag", "repaired"])?;
    let is_closed = teller.command(&["status"])? == Exit::Done;
    Ok(is_reported && reverted == Exit::Done && damaged == 0 && kept == edited && is_closed)
}
