//! Gives the errors of this crate their stable codes.

use crate::backend::BackendError;
use crate::backend::object::StoreError;
use crate::depot::DepotError;
use crate::discover::DiscoverError;
use crate::format::FormatError;
use crate::index::IndexError;
use crate::reader::ReadError;

strongroom_model::coded!(BackendError, StoreError, DepotError, DiscoverError, FormatError, IndexError, ReadError);
