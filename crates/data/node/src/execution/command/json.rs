//! The commands on JSON documents, and what these commands share.
//!
//! A path with `$` has a list as its reply, with null for each match of a wrong type. An older path, without `$`, has one value as
//! its reply, or an error. The default path is the older path `.`.
//!
//! Invariant: a command makes one effect for each key, and has checked that effect.

mod array;
mod read;
mod scalar;
mod write;

use json::{Document, Edit, Json, Path};
use store::{Typed, Value};
use wire::data_type::DataType;
use wire::effect::Effect;
use wire::resp::reply::{ErrorReply, ReplyWriter};

use super::{Args, Binding, CmdResult, CommandContext, Handler, Stop};
use crate::data::keyspace::{Class, Keyspace};

pub(crate) const COMMANDS: &[Binding] = &[
    ("json.arrappend", Handler::Data(array::append)),
    ("json.arrindex", Handler::Data(array::index)),
    ("json.arrinsert", Handler::Data(array::insert)),
    ("json.arrlen", Handler::Data(array::length)),
    ("json.arrpop", Handler::Data(array::pop)),
    ("json.arrtrim", Handler::Data(array::trim)),
    ("json.clear", Handler::Data(write::clear)),
    ("json.debug|memory", Handler::Data(read::memory)),
    ("json.del", Handler::Data(write::delete)),
    ("json.forget", Handler::Data(write::delete)),
    ("json.get", Handler::Data(read::get)),
    ("json.merge", Handler::Data(write::merge)),
    ("json.mget", Handler::Data(read::mget)),
    ("json.mset", Handler::Data(write::mset)),
    ("json.numincrby", Handler::Data(scalar::increment)),
    ("json.nummultby", Handler::Data(scalar::multiply)),
    ("json.numpowby", Handler::Data(scalar::raise)),
    ("json.objkeys", Handler::Data(read::object_keys)),
    ("json.objlen", Handler::Data(read::object_length)),
    ("json.resp", Handler::Data(read::resp)),
    ("json.set", Handler::Data(write::set)),
    ("json.strappend", Handler::Data(scalar::append)),
    ("json.strlen", Handler::Data(scalar::length)),
    ("json.toggle", Handler::Data(scalar::toggle)),
    ("json.type", Handler::Data(read::type_name)),
];

const NO_KEY: ErrorReply =
    ErrorReply::new("ERR could not perform this operation on a key that doesn't exist");
const NOT_ENABLED: ErrorReply = ErrorReply::new(
    "ERR this instance takes no JSON documents yet. Finish an open upgrade, or use: pollux instance set NAME enable-json=yes",
);

impl From<json::Error> for Stop {
    #[cold]
    fn from(error: json::Error) -> Stop {
        Stop::Error(format!("ERR {error}").into())
    }
}

/// Refuses a new document while a process of the instance might not be able to read that document.
pub(super) fn check_enabled(cx: &CommandContext<'_>) -> CmdResult {
    if cx.keys.takes_json { Ok(()) } else { Err(NOT_ENABLED.into()) }
}

#[inline]
fn document_of(value: Option<Value<'_>>) -> Result<Option<&Document>, Stop> {
    match value {
        None => Ok(None),
        Some(Value::Typed(Typed::Json(document))) => Ok(Some(document)),
        Some(_) => Err(ErrorReply::WRONG_TYPE.into()),
    }
}

/// A path with its text, for errors.
struct Target<'a> {
    text: &'a [u8],
    path: Path<'a>,
}

impl<'a> Target<'a> {
    #[inline]
    fn parse(text: Option<&'a [u8]>) -> Result<Target<'a>, Stop> {
        let text = text.unwrap_or(b".");
        Ok(Target { text, path: Path::parse(text)? })
    }

    /// The path in argument `at`. `count_max`: the most arguments of the command.
    fn of(args: &Args<'a>, at: usize, count_max: usize) -> Result<Target<'a>, Stop> {
        if args.len() > count_max {
            let name = String::from_utf8_lossy(args.key(0)).to_lowercase();
            return Err(ErrorReply::wrong_arity(&name).into());
        }
        Target::parse(args.get(at))
    }

    #[cold]
    fn missing(&self) -> Stop {
        let text = String::from_utf8_lossy(&self.text[..self.text.len().min(128)]);
        Stop::Error(format!("ERR Path '{text}' does not exist").into())
    }

    /// The error of an older path that has no match of the wanted type.
    #[cold]
    fn mismatch(&self, wanted: &str, found: Option<Json<'_>>) -> Stop {
        let Some(found) = found.map(Json::type_name) else { return self.missing() };
        let text =
            format!("WRONGTYPE wrong type of path value - expected {wanted} but found {found}");
        Stop::Error(text.into())
    }

    /// Writes the results of all matches. For an older path, the last result is the reply.
    fn reply<T>(
        &self,
        reply: &mut ReplyWriter<'_>,
        results: Vec<Option<T>>,
        mut write: impl FnMut(&mut ReplyWriter<'_>, T),
    ) {
        let mut write = |reply: &mut ReplyWriter<'_>, result| match result {
            Some(result) => write(reply, result),
            None => reply.null(),
        };
        if self.path.is_legacy {
            return write(reply, results.into_iter().flatten().next_back());
        }
        reply.array(results.len());
        results.into_iter().for_each(|result| write(reply, result));
    }
}

/// Reads a fact of each match. `read` returns `None` for a value that is not of the `wanted` type.
fn read_each<T>(
    cx: &mut CommandContext<'_>,
    (key, target): (&[u8], &Target<'_>),
    wanted: &str,
    read: impl Fn(Json<'_>) -> Option<T>,
    write: impl FnMut(&mut ReplyWriter<'_>, T),
) -> CmdResult {
    let is_legacy = target.path.is_legacy;
    let mut values = match document_of(cx.keys.value(key))? {
        Some(document) => target.path.values(document)?,
        None if is_legacy => {
            cx.reply.null();
            return Ok(());
        }
        None => return Err(NO_KEY.into()),
    };
    values.truncate(if is_legacy { 1 } else { usize::MAX });
    let results = Vec::from_iter(values.iter().copied().map(read));
    // Redis answers null if an older path finds no object.
    if is_legacy
        && results.iter().all(Option::is_none)
        && (wanted != "object" || !values.is_empty())
    {
        return Err(target.mismatch(wanted, values.first().copied()));
    }
    target.reply(&mut cx.reply, results, write);
    Ok(())
}

/// Changes each match, and returns the results. `change` returns `None` for a value that is not of the `wanted` type.
fn change_each<T>(
    keys: &mut Keyspace,
    (key, target): (&[u8], &Target<'_>),
    (wanted, event): (&str, &'static str),
    mut change: impl FnMut(&mut Edit, &json::Found<'_>) -> Result<Option<T>, Stop>,
) -> Result<Vec<Option<T>>, Stop> {
    let document = document_of(keys.peek_value(key))?.ok_or(NO_KEY)?;
    let (found, mut edit) = (target.path.find(document)?, Edit::default());
    let results: Vec<_> = found.iter().map(|it| change(&mut edit, it)).collect::<Result<_, _>>()?;
    if target.path.is_legacy && results.iter().all(Option::is_none) {
        return Err(target.mismatch(wanted, found.first().map(|it| it.value)));
    }
    let edit = edit.finish(Some(document))?;
    commit(keys, key, &edit, event)?;
    Ok(results)
}

/// Applies a finished edit, which may be empty.
#[inline]
fn commit(keys: &mut Keyspace, key: &[u8], edit: &[u8], event: &'static str) -> CmdResult {
    if !edit.is_empty() {
        keys.check_room([edit.len()].into_iter())?;
        keys.apply(Effect::Typed { key, kind: DataType::Json, edit })?;
        keys.notify(Class::Module, event, key);
    }
    Ok(())
}

fn write_count(reply: &mut ReplyWriter<'_>, count: usize) {
    reply.count(count);
}
