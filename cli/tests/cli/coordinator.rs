//! The coordinator: embedded in a room, as a cluster of processes, and after the loss of its members.

mod cluster;
mod embedded;
mod recovery;
mod room_commands;
