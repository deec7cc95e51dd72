//! Runs the target that `FUZZ_TARGET` names under libFuzzer, which takes all arguments for itself.

#![no_main]

use std::env;
use std::sync::LazyLock;

static NAME: LazyLock<String> =
    LazyLock::new(|| env::var("FUZZ_TARGET").expect("FUZZ_TARGET names the target"));

libfuzzer_sys::fuzz_target!(|data: &[u8]| fuzz::run(&NAME, data));
