//! A redis-server of our own to compare with: on a free port, in a directory of its own, ended with the test.

use std::fs;
use std::io;
use std::path::Path;
use std::process::{Child, Command, Stdio};

use tempfile::TempDir;

use crate::ports::free_address;
use crate::wait::listening;

/// Which program: a path, or a name on `PATH`.
const PROGRAM_VARIABLE: &str = "REDIS_SERVER";

/// It writes nothing to its disk, and lets tests look inside.
const OWN_WORDS: [&str; 6] =
    ["--save", "", "--appendonly", "no", "--enable-debug-command", "local"];

/// Killed when dropped.
#[derive(Debug)]
pub struct RedisServer {
    child: Child,
    port: u16,
    /// Where it leaves what it saves for a replica.
    _dir: TempDir,
}

impl RedisServer {
    /// Starts the program that `REDIS_SERVER` names, or else `redis-server`, and waits until it answers.
    pub fn start() -> io::Result<RedisServer> {
        RedisServer::start_with(&[])
    }

    /// As [`RedisServer::start`], with more words on its command line.
    pub fn start_with(words: &[String]) -> io::Result<RedisServer> {
        let own = OWN_WORDS.into_iter().map(str::to_owned);
        let words: Vec<String> = own.chain(words.iter().cloned()).collect();
        RedisServer::launch(tempfile::tempdir()?, &words)
    }

    /// Starts one that begins with the data of a dump.rdb. It may be loading that when this returns.
    pub fn start_from(image: &Path) -> io::Result<RedisServer> {
        let dir = tempfile::tempdir()?;
        fs::copy(image, dir.path().join("dump.rdb"))?;
        RedisServer::launch(dir, &OWN_WORDS.map(str::to_owned))
    }

    /// Starts a server with this configuration file.
    pub fn start_with_file(conf: &Path) -> io::Result<RedisServer> {
        RedisServer::launch(tempfile::tempdir()?, &[conf.to_string_lossy().into_owned()])
    }

    /// Starts a Redis Sentinel that watches the master at `ip:port` by this name.
    pub fn start_sentinel(name: &str, master: &str) -> io::Result<RedisServer> {
        let dir = tempfile::tempdir()?;
        let conf = dir.path().join("sentinel.conf");
        let master = master.replace(':', " ");
        fs::write(&conf, format!("sentinel monitor {name} {master} 1\n"))?;
        let words = [conf.to_string_lossy().into_owned(), "--sentinel".to_owned()];
        RedisServer::launch(dir, &words)
    }

    fn launch(dir: TempDir, words: &[String]) -> io::Result<RedisServer> {
        RedisServer::launch_program(&program(), dir, words)
    }

    /// As [`RedisServer::start`], with this program.
    pub(super) fn start_program(program: &str) -> io::Result<RedisServer> {
        RedisServer::launch_program(program, tempfile::tempdir()?, &OWN_WORDS.map(str::to_owned))
    }

    fn launch_program(program: &str, dir: TempDir, words: &[String]) -> io::Result<RedisServer> {
        RedisServer::launch_at(free_address().port(), program, dir, words)
    }

    /// Kills the server, and starts an empty redis-server at its address.
    pub fn restart_empty(self) -> io::Result<RedisServer> {
        let port = self.port;
        drop(self);
        RedisServer::launch_at(
            port,
            &program(),
            tempfile::tempdir()?,
            &OWN_WORDS.map(str::to_owned),
        )
    }

    fn launch_at(
        port: u16,
        program: &str,
        dir: TempDir,
        words: &[String],
    ) -> io::Result<RedisServer> {
        let child = Command::new(program)
            .args(words)
            .args(["--port", &port.to_string(), "--bind", "127.0.0.1"])
            .arg("--dir")
            .arg(dir.path())
            .stdin(Stdio::null())
            .stdout(Stdio::null())
            .stderr(Stdio::null())
            .spawn()?;
        let mut server = RedisServer { child, port, _dir: dir };
        listening(&mut server.child, port)?;
        Ok(server)
    }

    pub fn address(&self) -> String {
        format!("127.0.0.1:{}", self.port)
    }
}

fn program() -> String {
    std::env::var(PROGRAM_VARIABLE).unwrap_or_else(|_| "redis-server".to_owned())
}

impl Drop for RedisServer {
    fn drop(&mut self) {
        // One that is gone already is what is wanted.
        let _ = self.child.kill();
        let _ = self.child.wait();
    }
}
