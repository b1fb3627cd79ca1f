//! Gives the errors of this crate their stable codes.

use strongroom_host::program::Ending as _;

use crate::daemon::DaemonError;
use crate::daemon::job::JobError;
use crate::spool::SpoolError;

strongroom_model::coded!(DaemonError, JobError, SpoolError);
