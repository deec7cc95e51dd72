//! What a test needs of its machine: root, a tool, a feature of the kernel.
//!
//! On a developer's machine a test that lacks something is skipped. With the variable `CI` it fails, so that a green run means that
//! all tests have run.

use std::env;
use std::fmt::Display;
use std::path::PathBuf;

/// The value, or `None` if the test must be skipped. Panics instead of returning `None` when `CI` is set.
#[track_caller]
pub fn needs<T>(what: &str, found: Result<T, impl Display>) -> Option<T> {
    decide(what, found, env::var_os("CI").is_some_and(|value| !value.is_empty()))
}

#[track_caller]
fn decide<T>(what: &str, found: Result<T, impl Display>, is_ci: bool) -> Option<T> {
    match found {
        Ok(found) => Some(found),
        Err(why) if is_ci => panic!("this test needs {what}, and CI skips no test: {why}"),
        Err(why) => {
            eprintln!("skipped: this test needs {what}: {why}");
            None
        }
    }
}

/// The Python with redis-py and moto that `./test` installs.
#[track_caller]
pub fn python() -> Option<PathBuf> {
    let named = env::var_os("POLLUX_TEST_PYTHON").map(PathBuf::from);
    needs("Python with redis-py and moto", named.ok_or("POLLUX_TEST_PYTHON is not set"))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_missing_tool_skips_a_test_and_fails_it_in_ci() {
        assert_eq!(decide("root", Ok::<_, &str>(7), true), Some(7));
        assert_eq!(decide("root", Err::<u8, _>("uid 1000"), false), None);
        let in_ci = std::panic::catch_unwind(|| decide("root", Err::<u8, _>("uid 1000"), true));
        assert!(in_ci.is_err());
    }
}
