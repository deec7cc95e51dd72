//! A small file system that only some processes see: a tmpfs in a mount namespace of its own.
//!
//! ```text
//!   test --> holder (unshare --mount): keeps the namespace and the tmpfs at `path`
//!        --> [`SmallDisk::command`] (nsenter): programs to which `path` is the small disk
//!        --> [`SmallDisk::inside`]: the same files, from here
//! ```

use std::fs::File;
use std::io::{BufRead as _, BufReader, Read as _};
use std::os::unix::fs::MetadataExt as _;
use std::path::{Path, PathBuf};
use std::process::{Child, Command, Stdio};
use std::sync::atomic::{AtomicU64, Ordering};

use binlog::{Disk as _, RealDisk};

use crate::needs::needs;

/// See the module. The disk is gone with this and with the last process that was started in it.
#[derive(Debug)]
pub struct SmallDisk {
    holder: Child,
    path: PathBuf,
    /// The size at which it was mounted.
    bytes: u64,
    /// The size without [`SmallDisk::shrink`].
    size: AtomicU64,
}

impl SmallDisk {
    /// Mounts `bytes` over the directory `path`. `None`, and a word about it, where this process may not mount.
    pub fn mount(path: &Path, bytes: u64) -> Option<SmallDisk> {
        let script =
            "mount -t tmpfs -o size=$0,mode=700 none \"$1\" && echo ready && exec sleep infinity";
        let mut holder = Command::new("unshare")
            .args(["--mount", "sh", "-c", script, &bytes.to_string()])
            .arg(path)
            .stdin(Stdio::null())
            .stdout(Stdio::piped())
            .stderr(Stdio::piped())
            .spawn()
            .expect("unshare is part of util-linux");
        let mut line = String::new();
        let stdout = holder.stdout.take().expect("it is piped");
        BufReader::new(stdout).read_line(&mut line).expect("a pipe can be read");
        if line == "ready\n" {
            return Some(SmallDisk { holder, path: path.to_owned(), bytes, size: bytes.into() });
        }
        let mut why = String::new();
        let mut stderr = holder.stderr.take().expect("it is piped");
        stderr.read_to_string(&mut why).expect("a pipe can be read");
        holder.wait().expect("our child");
        needs("the right to mount a small disk", Err(why.trim()))
    }

    /// How a program is started that sees the disk; it takes the program and its arguments.
    pub fn command(&self) -> Command {
        self.namespace().command()
    }

    /// The mount namespace that has the disk.
    pub(crate) fn namespace(&self) -> MountNamespace {
        MountNamespace(self.holder.id())
    }

    /// The files of the disk, for this process.
    pub fn inside(&self) -> PathBuf {
        let root = PathBuf::from(format!("/proc/{}/root", self.holder.id()));
        root.join(self.path.strip_prefix("/").expect("it is absolute"))
    }

    /// Shrinks the disk to its files plus 64 MiB, because filling gigabytes takes a minute. [`SmallDisk::grow`] restores the size.
    pub fn shrink(&self) {
        // Refused if the files have grown by more meanwhile: the disk is then filled the slow way.
        self.resize(self.size_with(64 << 20));
    }

    pub fn grow(&self) {
        assert!(self.resize(self.size.load(Ordering::Relaxed)), "a tmpfs can grow");
    }

    /// Makes the disk as large as its files plus `free` bytes. `None`: as large as it was mounted.
    pub fn leave(&self, free: Option<u64>) {
        self.size.store(free.map_or(self.bytes, |free| self.size_with(free)), Ordering::Relaxed);
        self.grow();
    }

    fn size_with(&self, free: u64) -> u64 {
        let size = self.size.load(Ordering::Relaxed);
        let used = size.saturating_sub(RealDisk.free_bytes(&self.inside()).expect("it has a size"));
        size.min(used + free)
    }

    /// Returns whether the files fit into the new size.
    pub fn resize(&self, bytes: u64) -> bool {
        let mut mount = self.command();
        mount.args(["mount", "-o", &format!("remount,size={bytes}")]).arg(&self.path);
        mount.output().expect("nsenter is part of util-linux").status.success()
    }

    /// Takes all but `free` bytes, until the file that is returned is removed.
    pub fn fill(&self, free: u64) -> PathBuf {
        let ballast = self.inside().join("ballast");
        let file = File::create(&ballast).expect("a file can be made");
        // Who lives there may write meanwhile.
        loop {
            let left = RealDisk.free_bytes(&self.inside()).expect("it has a size");
            // The disk may be full already, and fallocate(2) refuses a length of 0.
            if left <= free {
                break;
            }
            let taken = 512 * file.metadata().expect("it is there").blocks();
            match RealDisk.reserve(&file, (taken + left).saturating_sub(free)) {
                Err(error) if binlog::is_full(&error) => {}
                taken => break taken.expect("a file can be larger"),
            }
        }
        ballast
    }
}

/// A mount namespace, by the pid of the process that keeps it.
#[derive(Clone, Copy, Debug)]
pub(crate) struct MountNamespace(u32);

impl MountNamespace {
    /// A command that takes a program and its arguments, and runs the program in the namespace.
    pub(crate) fn command(self) -> Command {
        let mut command = Command::new("nsenter");
        command.arg(format!("--mount=/proc/{}/ns/mnt", self.0));
        command
    }
}

impl Drop for SmallDisk {
    fn drop(&mut self) {
        // It may have ended with the test's session.
        let _ = self.holder.kill();
        let _ = self.holder.wait();
    }
}
