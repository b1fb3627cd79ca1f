//! Gives the errors of this crate their stable codes.

use crate::folder::FolderError;
use crate::host_key::HostKeyError;
use crate::registered::RegisteredError;

strongroom_model::coded!(FolderError, HostKeyError, RegisteredError);
