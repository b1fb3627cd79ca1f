//! Discovery in directories. Buckets are covered by the tests of the server on an object store.

use std::fs;

use super::*;

const DOMAIN: &str = "03030303030303030303030303030303";
const SOURCES: [&str; 2] = ["01010101010101010101010101010101", "02020202020202020202020202020202"];

fn write(root: &Path, path: &str, text: &str) {
    let path = root.join(path);
    fs::create_dir_all(path.parent().unwrap()).unwrap();
    fs::write(path, text).unwrap();
}

/// The `format` files of the repositories at a path.
fn formats(root: &Path, path: &str) -> Vec<String> {
    let found = repositories(root.join(path).to_str().unwrap()).unwrap();
    found.iter().map(|it| String::from_utf8(it.backend.read_format().unwrap().unwrap()).unwrap()).collect()
}

#[test]
fn a_room_and_every_level_of_its_daemon_are_accepted() {
    let room = tempfile::tempdir().unwrap();
    let room = room.path();
    write(room, "keys/room.key", "");
    write(room, "depot/format", "room");
    assert_eq!(formats(room, ""), ["room"]);

    write(room, "up/depot/config.toml", "damaged [");
    for source in SOURCES {
        write(room, &format!("up/depot/data/{DOMAIN}/{source}/format"), source);
    }
    for path in ["", "up", "up/depot", "up/depot/data", &format!("up/depot/data/{DOMAIN}")] {
        assert_eq!(formats(room, path), SOURCES, "{path}");
    }
    assert_eq!(formats(room, &format!("up/depot/data/{DOMAIN}/{}", SOURCES[1])), [SOURCES[1]]);
    assert_eq!(formats(room, "depot"), ["room"]);
    write(room, "state/room.toml", &format!("domain = \"{DOMAIN}\""));
    assert_eq!(formats(room, "depot"), SOURCES, "the room's own depot is out of date");

    write(room, "up/depot/config.toml", "directory = \"../../depot\"");
    assert_eq!(formats(room, ""), ["room"]);
}

#[test]
fn a_repository_without_its_format_file_is_found_by_its_keyring() {
    let directory = tempfile::tempdir().unwrap();
    write(directory.path(), &format!("keys/{DOMAIN}.keyring"), "");
    let found = repositories(directory.path().to_str().unwrap()).unwrap();
    assert_eq!(found[0].keyring_domains, [DOMAIN.parse().unwrap()]);
    assert_eq!(found[0].directory.as_deref(), Some(directory.path()));
}

#[test]
fn other_locations_are_refused_and_nothing_is_created() {
    let directory = tempfile::tempdir().unwrap();
    write(directory.path(), "file", "");
    for path in ["", "missing", "file"] {
        let error = repositories(directory.path().join(path).to_str().unwrap()).err().unwrap();
        assert!(matches!(error, DiscoverError::NotFound { .. }), "{path}: {error}");
    }
    assert_eq!(fs::read_dir(directory.path()).unwrap().count(), 1);
    assert_eq!(repositories("ftp://127.0.0.1/depot").err().unwrap().code(), Code::Usage);
}
