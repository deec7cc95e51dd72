//! A wrong clock and a slow disk for the programs of one host, by a library that they load (`LD_PRELOAD`). For Linux on x86-64.
//!
//! ```text
//!   test --writes--> settings file <--maps-- library in each program of the host
//! ```
//!
//! The settings are two numbers of 64 bits: the seconds by which the wall clock is behind, and the microseconds by which each fsync
//! is delayed. A change takes effect at once, also in running programs.

use std::fs::{self, File};
use std::io;
use std::os::unix::fs::FileExt as _;
use std::path::{Path, PathBuf};
use std::process::Command;
use std::time::Duration;

const CLOCK_SOURCE: &str = include_str!("../../../tests/released/clock.c");
/// Follows [`CLOCK_SOURCE`], and points its `back` to the mapped settings file.
const DISK_SOURCE: &str = r#"
#include <fcntl.h>
#include <unistd.h>
__attribute__((constructor)) static void map(void) {
    int file = open(getenv("HANDICAP_FILE"), O_RDONLY);
    back = mmap(0, 16, PROT_READ, MAP_SHARED, file, 0);
    if (back == MAP_FAILED)
        abort();
    close(file);
}
static int delayed(long call, int file) {
    if (back[1] > 0)
        usleep(back[1]);
    return syscall(call, file);
}
int fsync(int file) { return delayed(SYS_fsync, file); }
int fdatasync(int file) { return delayed(SYS_fdatasync, file); }
"#;

/// Offsets in the settings file, bytes.
const WALL_CLOCK_AT: u64 = 0;
const FSYNC_DELAY_AT: u64 = 8;

/// The clock and the disk of one host. Both are sound at first.
#[derive(Debug)]
pub struct Handicap {
    library: PathBuf,
    path: PathBuf,
    settings: File,
}

impl Handicap {
    /// Makes the settings of a host in `dir`, and compiles the library there for the first host.
    pub fn new(dir: &Path, host: &str) -> io::Result<Handicap> {
        let library = dir.join("handicap.so");
        if !library.exists() {
            let source = dir.join("handicap.c");
            fs::write(&source, [CLOCK_SOURCE, DISK_SOURCE].concat())?;
            let mut cc = Command::new("cc");
            let output = cc.args(["-shared", "-fPIC", "-o"]).arg(&library).arg(source).output()?;
            if !output.status.success() {
                return Err(io::Error::other(String::from_utf8_lossy(&output.stderr)));
            }
        }
        let path = dir.join(format!("handicap-{host}"));
        let settings = File::create(&path)?;
        settings.set_len(FSYNC_DELAY_AT + 8)?;
        Ok(Handicap { library, path, settings })
    }

    /// Lets a program, and all programs that it starts, run on this host's clock and disk.
    pub fn apply(&self, command: &mut Command) {
        command.env("LD_PRELOAD", &self.library).env("HANDICAP_FILE", &self.path);
        command.env("RELEASED_CLOCK_BACK", "0");
    }

    /// Sets the wall clock ahead of the true time, or behind it if negative.
    pub fn set_clock(&self, offset_seconds: i64) {
        self.set(WALL_CLOCK_AT, -offset_seconds);
    }

    /// Makes each fsync take this much longer.
    pub fn delay_fsync(&self, delay: Duration) {
        self.set(FSYNC_DELAY_AT, i64::try_from(delay.as_micros()).expect("a short delay"));
    }

    fn set(&self, at: u64, number: i64) {
        self.settings.write_all_at(&number.to_ne_bytes(), at).expect("our own file");
    }
}

#[cfg(all(test, target_arch = "x86_64"))]
mod tests {
    use std::time::Instant;

    use super::*;

    #[test]
    fn a_program_gets_the_wrong_clock_and_the_slow_disk() {
        let dir = tempfile::tempdir().unwrap();
        let handicap = Handicap::new(dir.path(), "a").unwrap();
        let run = |words: &[&str]| {
            let mut command = Command::new(words[0]);
            handicap.apply(command.args(&words[1..]));
            let output = command.output().unwrap();
            assert!(output.status.success(), "{output:?}");
            String::from_utf8(output.stdout).unwrap()
        };
        let now = || run(&["date", "+%s"]).trim().parse::<i64>().unwrap();
        let before = now();
        handicap.set_clock(86_400);
        assert!(now() >= before + 86_400);

        let delay = Duration::from_millis(200);
        handicap.delay_fsync(delay);
        let begun = Instant::now();
        run(&["sync", &handicap.path.to_string_lossy()]);
        assert!(begun.elapsed() >= delay);
    }
}
