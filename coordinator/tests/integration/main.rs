//! Integration tests of the coordinator, in one binary so that they are linked once.

mod agents;
mod crowd;
mod daemon;
