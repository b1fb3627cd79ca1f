//! Re-exports the sending side of an upload from `strongroom_proto`.

pub use strongroom_proto::uploads::{Contents, LaneOver, Shipping};
