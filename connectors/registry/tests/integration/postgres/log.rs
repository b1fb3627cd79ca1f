//! The log reader, against servers with logical decoding.

pub(super) mod follower;
mod gaps;
mod records;
mod slots;
