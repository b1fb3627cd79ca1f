//! Maps this crate's errors to their stable codes.

use strongroom_host::program::ExitError as _;

use crate::daemon::DaemonError;

strongroom_model::coded!(DaemonError);
