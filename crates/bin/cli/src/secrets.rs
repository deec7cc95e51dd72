//! Keeps secrets out of the process list: everybody on the machine can read the arguments of a process.
//!
//! ```text
//!   pollux up --requirepass s3cret --> the same process, started again as: pollux up --requirepass ***
//!                                      whole arguments: in a pipe, read once
//!   --requirepass-file FILE, POLLUX_REQUIREPASS --> as if --requirepass had been given, and never in the list
//! ```
//!
//! The process keeps its id, so its parent notices nothing. Until it has started again the arguments can be seen, as
//! with redis-server, which overwrites them.

mod hidden;

use std::ffi::{OsStr, OsString};
use std::io::{self, Read as _, Write as _};
use std::os::fd::AsRawFd as _;
use std::os::unix::ffi::{OsStrExt as _, OsStringExt as _};
use std::os::unix::process::CommandExt as _;
use std::path::{Path, PathBuf};
use std::process::Command;
use std::sync::{Mutex, OnceLock, PoisonError};
use std::{env, fs};

use base::text_file;
use hidden::hidden;
pub(crate) use hidden::{is_about_secret, without_secrets};
use protocol::parameters::is_secret;
use rustix::io::{FdFlags, fcntl_setfd};

use crate::args::default_dir;
use crate::config_server;
use crate::layout::{Found, Layout};
use crate::membership::Membership;
use crate::out::{Trouble, say_error};

/// Tells the process with this id which of its descriptors has its arguments: `<pid>:<descriptor>`.
const HANDED_OVER: &str = "POLLUX_ARGUMENTS";
/// What a pipe takes without a reader, bytes.
const PIPE_BYTES: usize = 64 << 10;

/// Options whose value is a secret, beside the parameters of redis.conf that are.
const OPTIONS: [&str; 4] = ["sentinel-password", "token", "password", "header"];

/// The arguments as they were given, the program's name first.
pub(crate) fn arguments() -> &'static [OsString] {
    static ARGUMENTS: OnceLock<Vec<OsString>> = OnceLock::new();
    ARGUMENTS.get_or_init(|| handed_over().unwrap_or_else(|| env::args_os().collect()))
}

/// All that was read of standard input.
static INPUT: Mutex<Vec<u8>> = Mutex::new(Vec::new());

/// Reads standard input up to its end.
pub(crate) fn read_input() -> io::Result<Vec<u8>> {
    let text = text_file::read_raw(io::stdin())?;
    INPUT.lock().unwrap_or_else(PoisonError::into_inner).extend_from_slice(&text);
    Ok(text)
}

/// What was read of it so far, for a process that takes this one's place.
pub(crate) fn input_so_far() -> Vec<u8> {
    INPUT.lock().unwrap_or_else(PoisonError::into_inner).clone()
}

/// Starts this program again without secrets in its arguments, if there are any. Returns where that is not possible: what was
/// asked for is done all the same.
pub(crate) fn leave_process_list() {
    let words = arguments();
    let shown: Vec<OsString> = hidden(words);
    if shown != words && !env::args_os().eq(shown.iter().cloned()) {
        let Err(error) = start_again(words, &shown);
        tracing::debug!(%error, "secrets stay in the process list");
    }
}

fn start_again(words: &[OsString], shown: &[OsString]) -> io::Result<std::convert::Infallible> {
    let text = words.join(OsStr::new("\0"));
    if text.len() > PIPE_BYTES {
        return Err(io::ErrorKind::ArgumentListTooLong.into());
    }
    let (reader, mut writer) = io::pipe()?;
    writer.write_all(text.as_bytes())?;
    drop(writer);
    fcntl_setfd(&reader, FdFlags::empty())?;
    // Without /proc the arguments could not be read again.
    fs::File::open(format!("/proc/self/fd/{}", reader.as_raw_fd()))?;
    let program = env::current_exe()?;
    let error = Command::new(program)
        .arg0(&shown[0])
        .args(&shown[1..])
        .env(HANDED_OVER, format!("{}:{}", std::process::id(), reader.as_raw_fd()))
        .exec();
    Err(error)
}

/// What the process left for itself before it started again.
fn handed_over() -> Option<Vec<OsString>> {
    let place = env::var(HANDED_OVER).ok()?;
    let (pid, descriptor) = place.split_once(':')?;
    if pid.parse() != Ok(std::process::id()) {
        // Its parent's.
        return None;
    }
    let descriptor: u32 = descriptor.parse().ok()?;
    let mut text = Vec::new();
    fs::File::open(format!("/proc/self/fd/{descriptor}")).ok()?.read_to_end(&mut text).ok()?;
    let words = text.split(|byte| *byte == 0).map(|word| OsString::from_vec(word.to_vec()));
    (!text.is_empty()).then(|| words.collect())
}

fn is_secret_option(name: &str) -> bool {
    OPTIONS.contains(&name) || (is_secret(name.as_bytes()) && name != "masteruser")
}

/// The arguments with secrets that are named in other ways: `--requirepass-file FILE`, where `-` is standard input, stands for
/// `--requirepass` and the first line of the file, as does a variable, say `POLLUX_TOKEN`, where the option is missing.
pub(crate) fn completed(all: &[OsString]) -> Result<Vec<OsString>, Trouble> {
    let mut complete = Vec::with_capacity(all.len() + 2);
    let mut words = all.iter();
    while let Some(word) = words.next() {
        let option = word.to_str().and_then(|word| word.strip_prefix("--"));
        let named = option.and_then(|option| {
            let (option, file) =
                option.split_once('=').map_or((option, None), |(a, b)| (a, Some(b)));
            Some((option.strip_suffix("-file").filter(|name| is_secret_option(name))?, file))
        });
        let Some((name, file)) = named else {
            complete.push(word.clone());
            continue;
        };
        let file = match file {
            Some(file) => OsString::from(file),
            None => words.next().cloned().ok_or_else(|| {
                Trouble::usage(
                    format!("--{name}-file needs the name of a file"),
                    "`-` is standard input",
                )
            })?,
        };
        match first_line(name, Path::new(&file)) {
            Ok(secret) => add(&mut complete, name, secret),
            // It has done its work, and nobody keeps a token for ever.
            Err(_) if has_started_before(all) => {}
            Err(trouble) => return Err(trouble),
        }
    }
    add_from_environment(&mut complete);
    Ok(complete)
}

/// Whether these are the arguments of a service that has been set up in its directory: it needs no password or token any more.
fn has_started_before(words: &[OsString]) -> bool {
    let after_option = words.iter().skip_while(|word| *word != "--dir").nth(1).map(PathBuf::from);
    let in_option = || {
        let mut words = words.iter().filter_map(|word| word.to_str());
        words.find_map(|word| word.strip_prefix("--dir=")).map(PathBuf::from)
    };
    let dir = after_option.or_else(in_option).unwrap_or_else(default_dir);
    match words.get(1).and_then(|word| word.to_str()) {
        Some("up") => {
            matches!(Layout::find(&dir), Ok(Found::Ours(layout)) if layout.instance_created)
        }
        Some("agent") => matches!(Membership::find(&dir), Ok(Some(_))),
        Some("config") => config_server::is_there(&dir),
        _ => false,
    }
}

/// Instances take their password among parameters, and a user's is one of its rules.
fn add(words: &mut Vec<OsString>, name: &str, secret: OsString) {
    let verb: Vec<&str> = words.iter().skip(1).take(3).filter_map(|word| word.to_str()).collect();
    let joined = |before: &str| [OsStr::new(before), &secret].concat_text();
    match (verb.as_slice(), name) {
        (["instance", "user", "set"], "password") => words.push(joined(">")),
        // In one word: a secret may begin with a dash, and `--password` alone has a person asked.
        (["up" | "user" | "notify" | "login", ..], _) | (["migrate", ..], "sentinel-password") => {
            words.push(joined(&format!("--{name}=")))
        }
        (["instance", "set", ..], "requirepass") => words.push(joined("requirepass=")),
        (["instance", "create", ..] | ["migrate", "start", ..], "requirepass") => {
            words.extend(["--set".into(), joined("requirepass=")]);
        }
        _ => words.extend([format!("--{name}").into(), secret]),
    }
}

trait ConcatText {
    fn concat_text(&self) -> OsString;
}

impl ConcatText for [&OsStr; 2] {
    fn concat_text(&self) -> OsString {
        let mut text = self[0].to_owned();
        text.push(self[1]);
        text
    }
}

/// Whether an option is there, with its value in the same word or in the next one.
fn has(words: &[OsString], option: &str) -> bool {
    let mut rests = words.iter().filter_map(|word| word.as_bytes().strip_prefix(option.as_bytes()));
    rests.any(|rest| rest.is_empty() || rest.starts_with(b"="))
}

fn add_from_environment(words: &mut Vec<OsString>) {
    let options: &[&str] = match words.get(1).and_then(|word| word.to_str()) {
        // `up` reads POLLUX_REQUIREPASS itself.
        Some("up") => &["sentinel-password"],
        Some("agent" | "config") if has(words, "--join") => &["token"],
        _ => &[],
    };
    for name in options {
        let variable = format!("POLLUX_{}", name.to_ascii_uppercase().replace('-', "_"));
        if let Some(secret) = env::var_os(variable)
            && !has(words, &format!("--{name}"))
        {
            add(words, name, secret);
        }
    }
    let is_mail = words.get(1).is_some_and(|word| word == "notify") && has(words, "--user");
    if is_mail
        && !has(words, "--password")
        && let Some(secret) = env::var_os("POLLUX_MAIL_PASSWORD")
    {
        add(words, "password", secret);
    }
}

/// The secret for the option `name`. No message repeats the name of the file: it may be the secret itself, by mistake.
fn first_line(name: &str, file: &Path) -> Result<OsString, Trouble> {
    let read = match file == Path::new("-") {
        true => read_input(),
        false => fs::File::open(file).and_then(text_file::read_raw),
    };
    let text = read.map_err(|error| {
        let text = format!("--{name}-file: the file cannot be read: {error}");
        Trouble::usage(text, "give the path of a file whose first line is the secret")
    })?;
    let line = text_file::first_line(&text).map_err(|error| {
        Trouble::usage(format!("--{name}-file: {error}"), "nothing was changed")
    })?;
    if line.is_empty() {
        let text = format!("--{name}-file: the first line of the file is empty");
        return Err(Trouble::usage(text, "write the secret there"));
    }
    if line.trim() != line {
        // `echo secret > file` of cmd.exe writes one. It may be meant, so it stays.
        say_error(format_args!(
            "warning: --{name}-file: the line begins or ends with a blank, which is part of the secret"
        ));
    }
    Ok(line.into())
}

#[cfg(test)]
mod tests {
    use super::*;

    fn words(line: &str) -> Vec<OsString> {
        line.split(' ').map(OsString::from).collect()
    }

    #[test]
    fn an_option_is_found_with_its_value_in_the_same_word() {
        let is_found = |line: &str| has(&words(line), "--user");
        assert!(is_found("pollux notify mail --user u") && is_found("pollux notify mail --user=u"));
        assert!(!is_found("pollux notify mail --username=u"));
    }

    #[test]
    fn a_secret_is_what_the_editor_shows() {
        let dir = tempfile::tempdir().unwrap();
        let file = dir.path().join("secret");
        let read = |bytes: &[u8]| {
            fs::write(&file, bytes).unwrap();
            first_line("token", &file).map_err(|trouble| trouble.what)
        };
        assert_eq!(read(b"\xef\xbb\xbfs 1 \r\n").unwrap(), "s 1 ");
        assert_eq!(read(b"\xff\xfe\xe4\0s\0\r\0\n\0").unwrap(), "\u{e4}s");
        assert!(read(b"\xe4s\n").unwrap_err().contains("not UTF-8"));
        assert!(read(b"\xef\xbb\xbf\r\n").unwrap_err().contains("is empty"));
    }

    #[test]
    fn a_secret_may_be_in_a_file() {
        let dir = tempfile::tempdir().unwrap();
        let file = dir.path().join("secret");
        fs::write(&file, "s 1\r\nmore").unwrap();
        let file = file.to_str().unwrap();
        for (line, want) in [
            ("pollux up --requirepass-file F --port 7", ["up", "--requirepass=s 1", "--port", "7"]),
            ("pollux instance set d --requirepass-file=F", ["set", "d", "requirepass=s 1", ""]),
            ("pollux instance user set d a --password-file F on", ["d", "a", ">s 1", "on"]),
            ("pollux agent --join a --token-file F", ["--join", "a", "--token", "s 1"]),
            ("pollux user set a --password-file F", ["user", "set", "a", "--password=s 1"]),
            ("pollux notify mail --password-file F", ["notify", "mail", "--password=s 1", ""]),
        ] {
            let complete = completed(&words(&line.replace('F', file))).unwrap();
            let want: Vec<OsString> =
                want.iter().filter(|word| !word.is_empty()).map(OsString::from).collect();
            assert!(complete.ends_with(&want), "{line}: {complete:?}");
        }
        let empty = dir.path().join("empty");
        fs::write(&empty, "").unwrap();
        let line = format!(
            "pollux config --token-file {} --dir {}",
            empty.display(),
            dir.path().display()
        );
        assert!(completed(&words(&line)).is_err());
        fs::write(dir.path().join("config.json"), "{}").unwrap();
        let later = completed(&words(&line)).expect("a later start needs no token");
        assert_eq!(later.len(), 4, "{later:?}");
    }
}
