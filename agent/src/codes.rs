//! Gives the errors of this crate their stable codes.

use strongroom_host::program::ExitError as _;

use crate::daemon::DaemonError;
use crate::daemon::job::JobError;
use crate::spool::SpoolError;

strongroom_model::coded!(DaemonError, JobError, SpoolError);
