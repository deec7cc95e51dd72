//! Runs a script or a function in the coordinator. Each `redis.call` runs at the shard of its key.
//!
//! A node checks the call and supplies the code, so errors in a script's text and flags are the same as at one shard.

use std::collections::HashMap;
use std::sync::Arc;

use catalog::scripts::{self, NO_SCRIPT};
use catalog::versions::{self, ReplyChange};
use catalog::{CommandSpec, Flag, Property};
use lua::{Dialect, FunctionRef, Host, LogLevel, Purpose, Refused, Registration, Sandbox, Words};
use transactions::message::Failure;
use wire::resp::reply::{ErrorReply, Protocol, ReplyWriter};

use super::run::{Replied, Run, command_of, error_reply};
use crate::busy_scripts::BusyScript;
use crate::request::Command;
use crate::scripts::{Sha, parse_sha};
use crate::settings::Settings;
use crate::split::Raw;

/// An interpreter that takes more memory after a script is discarded, with its compiled scripts (bytes).
const KEPT_BYTES_MAX: usize = 16 << 20;
/// A script that runs longer is undone, ms.
const SCRIPT_MS_MAX: u64 = 30_000;
pub(super) const TOO_SLOW: &str =
    "ERR A script over several shards may run for 30 s. Nothing was changed";
/// SCRIPT KILL spares a script that has run for a shorter time, ms.
const BUSY_MS: u64 = 1_000;
pub(super) const KILLED: &str = "ERR Script killed by user with SCRIPT KILL... Nothing was changed";
const ABORTED: &str = "The transaction was aborted";

#[derive(Clone, Debug)]
struct Compiled {
    name: String,
    function: FunctionRef,
    is_read_only: bool,
    allows_oom: bool,
}

struct Interpreter {
    sandbox: Sandbox,
    /// The version of the settings that the sandbox was made with.
    settings: u64,
    /// By the hash of the script or of the function's description, and by whether the command is a read-only form.
    compiled: HashMap<(Sha, bool), Compiled>,
}

/// One interpreter for scripts, and one for functions.
#[derive(Default)]
pub(super) struct Interpreters([Option<Interpreter>; 2]);

impl Interpreters {
    pub(super) fn run(
        &mut self,
        run: &mut Run<'_>,
        spec: &CommandSpec,
        command: &Command,
    ) -> Replied {
        let (args, is_function) = (command.args(), spec.name.starts_with("fcall"));
        let count = args.int(2).ok().and_then(|count| usize::try_from(count).ok());
        let Some(count) = count.filter(|count| *count <= args.len() - 3) else {
            return run.attempt.links.block_on(run.send_to(run.home, command));
        };
        let place = &mut self.0[usize::from(is_function)];
        place.take_if(|it| it.settings != run.settings.version);
        let interpreter = place.get_or_insert_with(|| Interpreter::new(run.settings, is_function));
        let Compiled { name, function, is_read_only, allows_oom } =
            match interpreter.find(run, spec, args.key(1))? {
                Ok(compiled) => compiled,
                Err(error) => return Ok(error_reply(&error)),
            };
        let (db, protocol, mut reply) = (run.db, run.protocol, Vec::new());
        (run.protocol, run.allows_oom) = (Protocol::Resp2, allows_oom);
        let mut host = ScriptHost::new(run, is_function, is_read_only);
        let (keys, others) = (args.iter_from(3).take(count), args.iter_from(3 + count));
        let result = interpreter.sandbox.run(function, keys, others, &mut host, |answer| {
            answer.write(&mut ReplyWriter::new(&mut reply, protocol));
        });
        place.take_if(|it| it.sandbox.memory_bytes() > KEPT_BYTES_MAX);
        host.state?;
        (run.db, run.protocol, run.allows_oom) = (db, protocol, false);
        // As in Redis, the writes before an error stay.
        let has_place_last = ReplyChange::ScriptErrors.is_in(run.settings.redis_version);
        Ok(result.map_or_else(
            |failure| error_reply(&failure.into_reply(&name, has_place_last)),
            |()| reply,
        ))
    }
}

impl Interpreter {
    fn new(settings: &Settings, is_function: bool) -> Interpreter {
        let purpose = if is_function { Purpose::Functions } else { Purpose::Scripts };
        let sandbox = Sandbox::new(purpose, settings.lua_bytes_max);
        let mut sandbox =
            if settings.lua_offers_deprecated { sandbox } else { sandbox.without_deprecated() };
        let version = settings.redis_version;
        sandbox.set_dialect(Dialect {
            version,
            has_short_numbers: ReplyChange::ShortScriptNumbers.is_in(version),
            adds_error_code: ReplyChange::ScriptErrors.is_in(version),
        });
        Interpreter { sandbox, settings: settings.version, compiled: HashMap::new() }
    }

    /// `word` is the text of a script, its hash, or the name of a function.
    fn find(
        &mut self,
        run: &mut Run<'_>,
        spec: &CommandSpec,
        word: &[u8],
    ) -> Result<Result<Compiled, ErrorReply>, Failure> {
        let (sha, text) = match spec.name.trim_end_matches("_ro") {
            "eval" => (Some(lua::sha1_hex(word)), None),
            "evalsha" => {
                let mut scripts = run.attempt.links.hub.scripts();
                let found =
                    parse_sha(word).and_then(|sha| Some((sha, scripts.find(&sha)?.clone())));
                let Some((sha, script)) = found else { return Ok(Err(NO_SCRIPT)) };
                (Some(sha), Some(script.text))
            }
            // A function may have been replaced, so a node is asked each time.
            _ => (None, None),
        };
        let is_read_only = spec.name.ends_with("_ro");
        if let Some(compiled) = sha.and_then(|sha| self.compiled.get(&(sha, is_read_only))) {
            return Ok(Ok(compiled.clone()));
        }
        let name = spec.name.replace("sha", "");
        let question = command_of(&[name.as_bytes(), text.as_deref().unwrap_or(word), b"0"]);
        let description = run.attempt.links.block_on(run.send_to(run.home, &question))?;
        let key = (sha.unwrap_or_else(|| lua::sha1_hex(&description)), is_read_only);
        if let Some(compiled) = self.compiled.get(&key) {
            return Ok(Ok(compiled.clone()));
        }
        let mut host = ScriptHost::new(run, sha.is_none(), true);
        let compiled = self.compile(&mut host, &description, sha.is_none());
        self.compiled.extend(compiled.iter().map(|compiled| (key, compiled.clone())));
        host.state.map(|()| compiled)
    }

    /// Compiles the code in a node's description: name, code, whether the script may only read, and `allow-oom`.
    fn compile(
        &mut self,
        host: &mut ScriptHost<'_, '_>,
        description: &[u8],
        is_function: bool,
    ) -> Result<Compiled, ErrorReply> {
        const FAILED: ErrorReply = ErrorReply::new("ERR The proxy cannot load this script");
        let mut raw = Raw(description);
        raw.group()?;
        let (name, mut code, is_read_only) = (raw.text()?, raw.text()?, raw.integer()? == 1);
        // 0.4.0 does not send this flag.
        let allows_oom = raw.integer() == Ok(1);
        if code.starts_with(b"#!") {
            code = &code[code.iter().take_while(|byte| **byte != b'\n').count()..];
        }
        let chunk = if is_function { "@user_function" } else { "@user_script" };
        let mut function = self.sandbox.compile(chunk, code).map_err(|_| FAILED)?;
        if is_function {
            self.sandbox.load(function, host).map_err(|_| FAILED)?;
            function = host.registered.iter().find(|it| it.name == name).ok_or(FAILED)?.function;
        }
        Ok(Compiled {
            name: String::from_utf8_lossy(name).into_owned(),
            function,
            is_read_only,
            allows_oom,
        })
    }
}

struct ScriptHost<'h, 'r> {
    run: &'h mut Run<'r>,
    is_read_only: bool,
    is_function: bool,
    has_written: bool,
    /// The time of the first check, which comes after the wait for the declared keys.
    began_ms: Option<u64>,
    busy: Option<Arc<BusyScript>>,
    /// A failure ends the script, and the attempt.
    state: Result<(), Failure>,
    registered: Vec<Registration>,
}

fn parse(words: &Words) -> Command {
    let words: Vec<&[u8]> =
        words.places().map(|(start, length)| &words.bytes()[start..start + length]).collect();
    command_of(&words)
}

impl<'h, 'r> ScriptHost<'h, 'r> {
    fn new(run: &'h mut Run<'r>, is_function: bool, is_read_only: bool) -> Self {
        let (has_written, began_ms, busy, registered) = Default::default();
        ScriptHost {
            run,
            is_read_only,
            is_function,
            has_written,
            began_ms,
            busy,
            state: Ok(()),
            registered,
        }
    }

    /// Does `work` unless the attempt has failed. Returns why the script must end.
    fn advance(
        &mut self,
        work: impl AsyncFnOnce(&mut Run<'r>) -> Result<(), Failure>,
    ) -> Option<&'static str> {
        if self.state.is_ok() {
            let links = self.run.attempt.links;
            self.state = links.block_on(work(self.run)).and_then(|()| self.check_time());
        }
        self.state.is_err().then_some(ABORTED)
    }

    fn check_time(&mut self) -> Result<(), Failure> {
        let links = self.run.attempt.links;
        let now_ms = links.hub.now_ms();
        let age_ms = now_ms - *self.began_ms.get_or_insert(now_ms);
        let list = || links.hub.busy_scripts.add(self.is_function);
        if age_ms >= BUSY_MS && self.busy.get_or_insert_with(list).is_killed() {
            return Err(Failure::Refused(KILLED.to_owned()));
        }
        if age_ms >= SCRIPT_MS_MAX {
            return Err(Failure::Refused(TOO_SLOW.to_owned()));
        }
        links.block_on(self.run.attempt.keep_alive())
    }

    fn refuse(&self, command: &Command) -> Option<ErrorReply> {
        let (args, Run { user, db, settings, .. }) = (command.args(), &*self.run);
        let Some(spec) = command.spec.filter(|spec| versions::exists(spec, settings.redis_version))
        else {
            let has_wrong_arity =
                catalog::find(args.key(0)).is_some_and(|it| !it.accepts(args.len()));
            return Some(if has_wrong_arity { scripts::WRONG_ARITY } else { scripts::UNKNOWN });
        };
        if let Some(refusal) = scripts::refuse(spec, &args, false) {
            return Some(refusal);
        }
        if let Err(denial) = acl::check(user, Some(*db), spec, &args) {
            return Some(format!("ERR ACL failure in script: {}", denial.text(user, spec)).into());
        }
        (self.is_read_only && (spec.has(Flag::Write) || spec.is(Property::MayReplicate)))
            .then_some(scripts::READ_ONLY)
    }
}

impl Host for ScriptHost<'_, '_> {
    fn look(&mut self) -> Option<&'static str> {
        // A wrong assumption may have led the script into an endless loop.
        self.advance(async |run| run.flush().await)
    }

    fn call(&mut self, words: &Words, reply: &mut Vec<u8>) -> Result<(), Refused> {
        let command = parse(words);
        if let Some(refusal) = self.refuse(&command) {
            return Err(Refused::Error(format!("-{refusal}")));
        }
        if let Some(spec) = command.spec.filter(|spec| spec.has(Flag::Write) && !self.has_written) {
            // A full server checks only the first write of a script.
            self.has_written = true;
            self.run.allows_oom |= !spec.has(Flag::Denyoom);
        }
        let ended = self.advance(async |run| {
            run.scripted(&command, words.is_reply_used).await.map(|text| reply.extend(text))
        });
        ended.map_or(Ok(()), |why| Err(Refused::Killed(why)))
    }

    fn may_call(&mut self, words: &Words) -> Option<bool> {
        let command = parse(words);
        let spec = command.spec.or_else(|| catalog::find(command.args().key(0)))?;
        Some(acl::check(self.run.user, Some(self.run.db), spec, &command.args()).is_ok())
    }

    fn set_resp3(&mut self, is_resp3: bool) {
        self.run.protocol = if is_resp3 { Protocol::Resp3 } else { Protocol::Resp2 };
    }

    fn is_resp3(&self) -> bool {
        self.run.protocol == Protocol::Resp3
    }

    fn log(&mut self, level: LogLevel, text: &[u8]) {
        if level >= LogLevel::Notice {
            tracing::info!(text = &*String::from_utf8_lossy(text), "script");
        }
    }

    fn register(&mut self, function: Registration) -> Result<(), String> {
        self.registered.push(function);
        Ok(())
    }
}
