//! The libFuzzer program, which `scripts/fuzz.sh` builds and runs.
//!
//! One program holds all targets, since each would be built with all that the core depends on; `STRONGROOM_FUZZ_TARGET`
//! names the one to run.
#![no_main]
#![expect(clippy::panic, reason = "libFuzzer owns `main`, so there is no other way to refuse an unknown target")]

use std::sync::LazyLock;

use strongroom_fuzz::{ALL, Target};

static CHOSEN: LazyLock<Target> = LazyLock::new(|| {
    let name = std::env::var("STRONGROOM_FUZZ_TARGET").unwrap_or_default();
    let names: Vec<&str> = ALL.iter().map(|(name, _)| *name).collect();
    let known = ALL.iter().find(|(known, _)| *known == name);
    known.map_or_else(|| panic!("STRONGROOM_FUZZ_TARGET is one of: {}", names.join(" ")), |(_, target)| *target)
});

libfuzzer_sys::fuzz_target!(|data: &[u8]| CHOSEN(data));
