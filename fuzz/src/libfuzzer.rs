//! Runs the target named by `PHALANX_FUZZ_TARGET` under libFuzzer. See `tests/scripts/fuzz.sh`.

#![no_main]

use std::env;
use std::sync::LazyLock;

use phalanx_fuzz::TARGETS;

static RUN: LazyLock<fn(&[u8])> = LazyLock::new(|| {
    let name = env::var("PHALANX_FUZZ_TARGET").unwrap_or_default();
    let target = TARGETS.iter().find(|target| target.name == name);
    target
        .expect("PHALANX_FUZZ_TARGET should name a target")
        .run
});

libfuzzer_sys::fuzz_target!(|bytes: &[u8]| RUN(bytes));
