//! The data of a file, served by a `pollux server` of its own for as long as an instance copies it.
//!
//! ```text
//!   dump.rdb, AOF, appendonlydir --Copier--> Scratch --pollux server--> instance
//! ```
//!
//! Invariants
//! - The files are only read.
//! - A part of the data is not taken for all of it: neither one file of several, nor a file that is still being written. An AOF that
//!   is cut off at its end is loaded as Redis does it, and a warning says so.

use std::collections::BTreeMap;
use std::fs::File;
use std::io::{self, Read as _, Write as _};
use std::net::{IpAddr, SocketAddr, TcpListener};
use std::os::unix::fs::OpenOptionsExt as _;
use std::path::{Path, PathBuf};
use std::process::{Child, Command, Stdio};
use std::time::{Duration, Instant, SystemTime};

use anyhow::{Context as _, Result, anyhow, bail, ensure};
use api::{CreateInstance, Ending, Source, Status};
use node::basics::config::Config;
use node::modes::standalone::import::{manifests, parts, whole_of};
use protocol::parameters::capability_of;
use remote::Info;
use transfer::Gates;

use super::origin::open;
use super::scratch::{Copier, Scratch, Wanted};
use crate::out::{Trouble, say};
use crate::server::OWNER_VARIABLE;

const LOOK_EVERY: Duration = Duration::from_millis(100);
/// Between two lines of progress.
const TELL_EVERY: Duration = Duration::from_secs(2);
const ANSWER: Duration = Duration::from_secs(5);
const AOF_SETTINGS: &str = "appendonly yes\nappendfilename appendonly.aof\n";
const IMAGE_SETTINGS: &str = "appendonly no\ndbfilename dump.rdb\n";
const GZIP: [u8; 2] = [0x1f, 0x8b];

/// A `pollux server` with the data of a file.
pub(super) struct FileServer {
    process: Child,
    /// After the process, which reads there.
    directory: Scratch,
    address: SocketAddr,
    password: String,
    /// What the person named.
    path: PathBuf,
    provided: Provided,
}

impl Drop for FileServer {
    fn drop(&mut self) {
        // It may have ended by itself.
        let _ = self.process.kill();
        let _ = self.process.wait();
    }
}

impl FileServer {
    /// Returns when the file is loaded. With `sieve`, the keys that an instance with these gates cannot hold are left out.
    pub(super) async fn start(path: &Path, ip: IpAddr, sieve: Option<Gates>) -> Result<FileServer> {
        let password = base::random::token::<32>()?;
        let parent = std::env::temp_dir();
        let directory = Scratch::create(&parent, &password[..16]).with_context(|| {
            format!("cannot use {}; TMPDIR may name another directory", parent.display())
        })?;
        let (wanted, from) = (Wanted::default(), path.to_owned());
        let copier = wanted.copier();
        // Signals are heard meanwhile. A copy that is not completed goes with its directory.
        let copied = tokio::task::spawn_blocking(move || {
            let provided = provide(&from, directory.path(), &copier, sieve)?;
            Ok::<_, anyhow::Error>((directory, provided))
        });
        let (directory, provided) =
            copied.await?.with_context(|| format!("cannot use {}", path.display()))?;
        let address = TcpListener::bind((ip, 0))?.local_addr()?;
        let conf = format!(
            "bind {ip}\nport {}\ndir \"{}\"\nrequirepass {password}\nsave \"\"\ndatabases 256\n{}",
            address.port(),
            directory.path().display(),
            provided.settings,
        );
        let file = directory.path().join("server.conf");
        let mut options = std::fs::OpenOptions::new();
        options.write(true).create_new(true).mode(0o600).open(&file)?.write_all(conf.as_bytes())?;
        let log = File::create(directory.path().join("log"))?;
        let program = std::env::current_exe().context("cannot find the program's own file")?;
        let process = Command::new(program)
            .arg("server")
            .arg(&file)
            .env(OWNER_VARIABLE, std::process::id().to_string())
            .stdin(Stdio::null())
            .stdout(log.try_clone()?)
            .stderr(log)
            .spawn()
            .context("cannot start `pollux server`")?;
        let path = path.to_owned();
        let mut server = FileServer { process, directory, address, password, path, provided };
        server.wait().await?;
        server.check_unchanged()?;
        for warning in warnings(&server.log()) {
            say(format_args!("warning: {warning}"));
        }
        Ok(server)
    }

    pub(super) fn source(&self) -> Source {
        Source {
            host: self.address.ip().to_string(),
            port: self.address.port(),
            user: String::new(),
            password: self.password.clone(),
            ending: Ending::No,
        }
    }

    /// Refuses data for which the instance would lack a database, before there is an instance.
    pub(super) fn check_databases(&self, request: &CreateInstance) -> Result<()> {
        let default = Config::default();
        let said = request.params.iter().find(|(name, _)| name.eq_ignore_ascii_case("databases"));
        let wanted = said.map(|(_, count)| count.as_str()).or(default.get("databases"));
        let count: Option<u64> = wanted.and_then(|count| count.parse().ok());
        match (self.info()?.databases().map(|it| u64::from(it.db)).max(), count) {
            (Some(highest), Some(count)) if highest >= count => bail!(Trouble::new(
                format!(
                    "{} has keys in database {highest}, and the instance would have {count} databases",
                    self.path.display()
                ),
                format!("no instance was created; say --set databases={}", highest + 1),
            )),
            _ => Ok(()),
        }
    }

    /// Waits until the file is loaded.
    async fn wait(&mut self) -> Result<()> {
        let path = self.path.display().to_string();
        say(format_args!("loading {path}"));
        let mut told_at = Instant::now();
        loop {
            if let Some(status) = self.process.try_wait()? {
                let log = self.log();
                let why = log.rsplit_once("pollux: ").map(|(_, why)| why.trim().to_owned());
                // Killed, as by a system without memory.
                let why = why.unwrap_or_else(|| format!("`pollux server` has ended: {status}"));
                bail!(Trouble::new(
                    format!("{path} cannot be loaded: {why}"),
                    match why.contains("cannot be loaded: it is") {
                        true =>
                            "no instance was created or changed; --skip-unknown-types leaves such keys out of an RDB file",
                        false => "no instance was created or changed",
                    }
                ));
            }
            // Until it listens there is nobody to ask.
            let info = self.info().unwrap_or_default();
            match info.field("loading") {
                Some("0") => return Ok(()),
                Some(_) if told_at.elapsed() >= TELL_EVERY => {
                    told_at = Instant::now();
                    say(format_args!(
                        "loading {path}: {} %",
                        info.field("loading_loaded_perc").unwrap_or("?")
                    ));
                }
                _ => {}
            }
            tokio::time::sleep(LOOK_EVERY).await;
        }
    }

    fn check_unchanged(&self) -> Result<()> {
        match self.provided.taken.iter().find(|taken| taken.has_changed()) {
            None => Ok(()),
            Some(taken) => bail!(Trouble::new(
                format!(
                    "{} was written to while it was loaded, so data may be missing",
                    taken.path.display()
                ),
                "no instance was created or changed; wait until the file is complete, or follow the server that writes it: \
                 --from redis://HOST:PORT",
            )),
        }
    }

    /// What the server has said, with the names that the person knows.
    fn log(&self) -> String {
        let log = std::fs::read(self.directory.path().join("log")).unwrap_or_default();
        let copy = self.provided.copy.canonicalize().unwrap_or_default().display().to_string();
        let log = String::from_utf8_lossy(&log).into_owned();
        if copy.is_empty() { log } else { log.replace(&copy, &self.path.display().to_string()) }
    }

    fn info(&self) -> Result<Info> {
        open(self.source(), ANSWER).and_then(|mut it| it.info()).map_err(|why| anyhow!(why))
    }
}

/// The gates of an instance with these parameters. A gate is closed until all processes have its capability.
pub(super) fn gates(status: &Status, params: &BTreeMap<String, String>) -> Gates {
    Gates::of(|name| {
        let said = params.iter().find(|(said, _)| said.eq_ignore_ascii_case(name));
        said.is_none_or(|(_, value)| value.trim().eq_ignore_ascii_case("yes"))
            && capability_of(name, "yes").is_none_or(|it| status.capabilities.common.has(it))
    })
}

/// What a log of `pollux server` warns of from the beginning of the import on.
fn warnings(log: &str) -> Vec<&str> {
    let lines = log.lines().skip_while(|line| !line.contains(" * importing "));
    lines.filter_map(|line| line.split_once(" # ")).map(|(_, warning)| warning).collect()
}

/// What the server finds in its directory.
#[derive(Debug)]
struct Provided {
    /// By which it finds it.
    settings: &'static str,
    /// Stands there for the file or directory that the person named.
    copy: PathBuf,
    taken: Vec<Taken>,
}

/// A file that is imported, as it was at the beginning.
#[derive(Debug)]
struct Taken {
    path: PathBuf,
    bytes: u64,
    written: SystemTime,
}

impl Taken {
    fn of(path: &Path) -> io::Result<Taken> {
        let file = path.metadata()?;
        Ok(Taken { path: path.to_owned(), bytes: file.len(), written: file.modified()? })
    }

    /// One that was removed has not changed: the copy is complete.
    fn has_changed(&self) -> bool {
        let now = Taken::of(&self.path);
        now.is_ok_and(|now| (now.bytes, now.written) != (self.bytes, self.written))
    }
}

/// Puts the data where the server looks for it. The files themselves are only read.
fn provide(
    path: &Path,
    directory: &Path,
    copier: &Copier,
    sieve: Option<Gates>,
) -> Result<Provided> {
    let mut taken = Vec::new();
    let mut take = |from: &Path, to: &Path| -> Result<()> {
        taken.push(Taken::of(from)?);
        if let Some(gates) = sieve {
            ensure!(
                to.ends_with("dump.rdb"),
                "--skip-unknown-types needs an RDB file: the commands of an AOF may depend on the keys that are left out"
            );
            return copier.copy_known_types(from, to, gates);
        }
        copier.copy(from, to).with_context(|| {
            format!("cannot copy {} to the directory for temporary files", from.display())
        })
    };
    if path.is_dir() {
        let manifest = manifest_in(path)?;
        let copy = directory.join("appendonlydir");
        std::fs::create_dir(&copy)?;
        take(&manifest, &copy.join("appendonly.aof.manifest"))?;
        for part in parts(&manifest).map_err(|error| anyhow!("{error}"))? {
            take(&part, &copy.join(part.file_name().unwrap_or_default()))?;
        }
        return Ok(Provided { settings: AOF_SETTINGS, copy, taken });
    }
    if let Some(whole) = whole_of(path) {
        bail!("it is only a part of an AOF; for all of it say --from {}", whole.display());
    }
    let mut head = Vec::new();
    File::open(path)?.take(GZIP.len() as u64).read_to_end(&mut head)?;
    if head == GZIP {
        bail!("it is compressed: unpack it first, with gunzip");
    }
    // An AOF may begin with an image, and then with a note of the time.
    let is_named_log = path.file_name().is_some_and(|name| name.to_string_lossy().contains(".aof"));
    let is_log = is_named_log || matches!(head.first(), Some(b'*' | b'#'));
    let (name, settings) = match is_log {
        true => ("appendonly.aof", AOF_SETTINGS),
        false => ("dump.rdb", IMAGE_SETTINGS),
    };
    let copy = directory.join(name);
    take(path, &copy)?;
    Ok(Provided { settings, copy, taken })
}

/// The manifest of the AOF in a directory.
fn manifest_in(directory: &Path) -> Result<PathBuf> {
    let found = manifests(directory)?;
    let known = ["appendonlydir", "appendonly.aof", "dump.rdb"].map(|name| directory.join(name));
    let there: Vec<String> =
        known.iter().filter(|path| path.exists()).map(|path| path.display().to_string()).collect();
    match &found[..] {
        [manifest] => Ok(manifest.clone()),
        [] if there.is_empty() => {
            bail!("it holds no manifest, as the appendonlydir of Redis 7 does")
        }
        [] => bail!("it is no appendonlydir; name what is to be imported: {}", there.join(" or ")),
        several => {
            let names: Vec<String> =
                several.iter().map(|name| name.display().to_string()).collect();
            bail!(
                "it holds several AOFs: {}; copy the files of one to a directory",
                names.join(", ")
            )
        }
    }
}

#[cfg(test)]
mod tests {
    use std::fs;

    use super::*;

    fn provided(path: &Path) -> Result<(tempfile::TempDir, Provided)> {
        let scratch = tempfile::tempdir()?;
        let provided = provide(path, scratch.path(), &Wanted::default().copier(), None)?;
        Ok((scratch, provided))
    }

    /// Why a path is refused.
    fn refusal(path: &Path) -> String {
        format!("{:#}", provided(path).unwrap_err())
    }

    #[test]
    fn an_aof_is_taken_as_a_whole() {
        let dir = tempfile::tempdir().unwrap();
        let parts = dir.path().join("with a space");
        fs::create_dir(&parts).unwrap();
        assert!(refusal(&parts).contains("no manifest"));
        let (base, manifest) =
            (parts.join("my \"log\".1.base.rdb"), parts.join("my \"log\".manifest"));
        fs::write(&manifest, "file \"my \\\"log\\\".1.base.rdb\" seq 1 type b\n").unwrap();
        assert!(refusal(&parts).contains("1.base.rdb, which cannot be read"));
        fs::write(&base, "data").unwrap();
        fs::write(parts.join("temp-x.manifest"), "").unwrap();
        fs::write(parts.join("unrelated"), "").unwrap();
        let (_scratch, taken) = provided(&parts).unwrap();
        let copied = taken.copy.read_dir().unwrap().count();
        assert_eq!((copied, taken.taken.len()), (2, 2), "{taken:?}");
        for part in [&base, &manifest] {
            let refusal = refusal(part);
            assert!(refusal.ends_with(&format!("say --from {}", parts.display())), "{refusal}");
        }
        fs::write(parts.join("other.manifest"), "").unwrap();
        assert!(refusal(&parts).contains("several AOFs"));
    }

    #[test]
    fn one_file_is_known_by_what_it_holds() {
        let dir = tempfile::tempdir().unwrap();
        let path = |name: &str| dir.path().join(name);
        let check = |name: &str, content: &[u8], expect: &str| {
            fs::write(path(name), content).unwrap();
            let (_scratch, provided) = provided(&path(name)).unwrap();
            assert_eq!(provided.settings, expect, "{name}");
        };
        check("dump.rdb", b"REDIS0011", IMAGE_SETTINGS);
        check("backup", b"*1\r\n", AOF_SETTINGS);
        check("timed", b"#TS:1\r\n", AOF_SETTINGS);
        check("appendonly.aof.old", b"REDIS0009", AOF_SETTINGS);
        fs::write(path("dump.rdb.gz"), b"\x1f\x8b\x08").unwrap();
        assert!(refusal(&path("dump.rdb.gz")).contains("compressed"));
        assert!(refusal(dir.path()).contains("dump.rdb"), "the directory of Redis");
    }

    #[test]
    fn a_file_that_grows_has_changed() {
        let dir = tempfile::tempdir().unwrap();
        let file = dir.path().join("dump.rdb");
        fs::write(&file, "a").unwrap();
        let taken = Taken::of(&file).unwrap();
        assert!(!taken.has_changed());
        fs::write(&file, "ab").unwrap();
        assert!(taken.has_changed());
    }

    #[test]
    fn the_warnings_of_the_import_are_found_in_the_log() {
        let log = "1:C 21 Dec # no limit\n1:C 21 Dec * importing file=a\n1:C 21 Dec # cut off\n1:M 21 Dec * ready\n";
        assert_eq!(warnings(log), ["cut off"]);
    }
}
