//! Checks `docs/spec/repository-format.md` against what the core writes and reads.

#[cfg(test)]
#[path = "repository_format/vectors.rs"]
mod vectors;
