//! Bad bulk changes: noticing, inspecting and reverting them.

mod detection;
mod events;
mod inspection;
mod property;
mod readme;
mod revert;
mod suspects;
