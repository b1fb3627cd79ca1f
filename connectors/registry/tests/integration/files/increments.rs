//! Increments that skip files by their metadata. Each step is compared with a full scan.

use std::fs;
use std::os::unix::fs::{FileExt as _, PermissionsExt as _};

use strongroom_connector_files::FilesSource;
use strongroom_testkit::noise::noise;
use strongroom_testkit::wait;

use strongroom_testkit::engine::differential::Differential;

#[test]
fn unchanged_files_are_skipped_and_every_kind_of_change_is_found() {
    let tree = tempfile::tempdir().unwrap();
    let path = |name: &str| tree.path().join(name);
    for directory in ["left", "right"] {
        fs::create_dir(path(directory)).unwrap();
    }
    for name in ["edited", "private", "gone", "left/file", "right/file", "link1"] {
        fs::write(path(name), name).unwrap();
    }
    for name in ["large", "untouched"] {
        fs::write(path(name), noise(400_000)).unwrap();
    }
    for name in ["link2", "left/link"] {
        fs::hard_link(path("link1"), path(name)).unwrap();
    }
    let source = FilesSource::from_url(&format!("file:{}", tree.path().display())).unwrap();
    let mut differential = Differential::new();
    let all = differential.step(&source).records_read;
    // The records of further hard links are always written.
    wait::until("the timestamps to be old enough", || differential.step(&source).records_read == 2);

    for name in ["edited", "large"] {
        let file = fs::File::options().write(true).open(path(name)).unwrap();
        let modified = file.metadata().unwrap().modified().unwrap();
        file.write_all_at(b"new", 1).unwrap();
        file.set_modified(modified).unwrap();
    }
    fs::set_permissions(path("private"), fs::Permissions::from_mode(0o400)).unwrap();
    fs::remove_file(path("gone")).unwrap();
    // The files inside keep their metadata, and another link becomes the first of its file.
    for (from, to) in [("left", "spare"), ("right", "left"), ("spare", "right")] {
        fs::rename(path(from), path(to)).unwrap();
    }
    let scan = differential.step(&source);
    assert!(scan.method == "file_metadata" && scan.records_read < all - 2, "{scan:?}");
    fs::rename(path("right"), path("first")).unwrap();
    differential.step(&source);
}
