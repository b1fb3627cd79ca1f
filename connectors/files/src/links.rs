//! Tracks hard links, and which path of a file carries its content.
//!
//! The record of a further link refers to that of the first, and may only be written after it. One part therefore reads
//! all links of a file, in path order, after its other entries; the first link that gets a record is the one that the
//! others refer to. Paths are assigned to parts from the initial survey alone, so no path is missed between two parts
//! if the tree changes meanwhile.

use std::collections::{HashMap, HashSet};

use super::path::TreePath;

/// A file's device and number.
pub(super) type Inode = (u64, u64);

/// The paths that shared a file when the tree was surveyed.
#[derive(Default)]
pub(super) struct SharedNames {
    groups: Vec<Vec<TreePath>>,
    paths: HashSet<TreePath>,
}

impl SharedNames {
    /// Groups of paths. What has one name in the tree is a file like others.
    pub(super) fn new(groups: impl Iterator<Item = Vec<TreePath>>) -> Self {
        let mut groups: Vec<Vec<TreePath>> = groups.filter(|names| names.len() > 1).collect();
        for names in &mut groups {
            names.sort_unstable();
        }
        let paths = groups.iter().flatten().cloned().collect();
        Self { groups, paths }
    }

    /// Whether a path is read with others.
    pub(super) fn has(&self, path: &TreePath) -> bool {
        self.paths.contains(path)
    }

    /// The groups that start with a selected path.
    pub(super) fn selected(&self, is_selected: impl Fn(&TreePath) -> bool) -> impl Iterator<Item = &[TreePath]> {
        self.groups.iter().filter(move |names| names.first().is_some_and(&is_selected)).map(Vec::as_slice)
    }
}

/// What became of a file under the first of its names that could be read.
#[derive(Clone, Debug)]
pub(super) enum Claim {
    /// The path of its record.
    Recorded(TreePath),
    /// It has none, and why.
    LeftOut(String),
}

/// The files of one group so far: more than one if somebody replaced a name since the survey.
pub(super) type Claims = HashMap<Inode, Claim>;
