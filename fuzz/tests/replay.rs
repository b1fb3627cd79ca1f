//! Replays the fuzz corpus through every target, without instrumentation and without new inputs.

use std::path::Path;
use std::process::Command;

#[test]
fn no_input_of_the_corpus_breaks_a_target() {
    let script = Path::new(env!("CARGO_MANIFEST_DIR")).join("corpus.py");
    let corpus = tempfile::tempdir().unwrap();
    assert!(Command::new("python3").arg("-B").arg(script).arg(corpus.path()).status().unwrap().success());
    let inputs = |directory: &str| {
        let entries = std::fs::read_dir(corpus.path().join(directory)).into_iter().flatten();
        entries.map(|entry| entry.unwrap().path()).collect::<Vec<_>>()
    };
    let seeds = inputs("seeds");
    assert!(seeds.len() > 50, "only {} seeds were found", seeds.len());
    let mut broken = Vec::new();
    for (name, target) in strongroom_fuzz::ALL {
        for path in seeds.iter().chain(&inputs(name)) {
            let input = std::fs::read(path).unwrap();
            if std::panic::catch_unwind(|| target(&input)).is_err() {
                broken.push(format!("{name}: {}", path.strip_prefix(corpus.path()).unwrap().display()));
            }
        }
    }
    assert!(broken.is_empty(), "write these inputs out with `python3 fuzz/corpus.py DIRECTORY`: {broken:#?}");
}
