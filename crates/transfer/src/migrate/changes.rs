//! Finds the keys that a replicated command or a keyspace event has changed.

use api::KeyFilter;
use catalog::Args;

use super::backlog::KeySet;

/// Commands in a stream that change no key.
const WITHOUT_KEYS: [&str; 8] =
    ["ping", "replconf", "multi", "exec", "publish", "spublish", "script", "cluster"];

#[derive(Debug, Default)]
pub(super) struct Changes {
    pub(super) keys: KeySet,
    /// Keys whose database is not known. They are stored under database 0.
    pub(super) keys_of_any_db: KeySet,
    /// Keys have changed that are not in the sets.
    pub(super) needs_scan: bool,
    /// A script was sent as text, and may write keys that it does not declare.
    pub(super) has_scripts: bool,
    pub(super) has_libraries: bool,
}

impl Changes {
    /// `db`: the database that the stream has selected. A stream that was joined in its middle has not named that yet.
    pub(super) fn add_command(
        &mut self,
        filter: &KeyFilter,
        db: &mut Option<u16>,
        args: &Args<'_>,
    ) {
        let spec = catalog::find(args.key(0));
        let name = spec.map_or("", |spec| spec.name);
        match name {
            _ if WITHOUT_KEYS.contains(&name) => return,
            "select" => return *db = args.get(1).and_then(number),
            "flushall" | "flushdb" | "swapdb" => return self.needs_scan = true,
            "function" => return self.has_libraries = true,
            "eval" | "evalsha" => self.has_scripts = true,
            _ => {}
        }
        let spec = spec.and_then(|spec| match spec.is_container() {
            true => catalog::find_subcommand(spec, args.get(1)?),
            false => Some(spec),
        });
        let spec = spec.filter(|spec| spec.accepts(args.len()));
        let db = db.filter(|_| !matches!(name, "move" | "copy"));
        let mut add = |at: usize| self.add(filter, db, args.key(at));
        // Any argument of an unknown command may be a key. Copying a key that does not exist is harmless.
        if spec.is_none_or(|spec| catalog::keys(spec, args, |at, _| add(at)).is_err()) {
            (1..args.len()).for_each(add);
        }
    }

    /// `channel`: `__keyevent@<db>__:<event>`.
    pub(super) fn add_event(&mut self, filter: &KeyFilter, channel: &[u8], key: &[u8]) {
        let parts =
            str::from_utf8(channel).ok().and_then(|it| it.split_once('@')?.1.split_once("__:"));
        // The reads of the migration itself cause misses.
        if let Some((db, _)) = parts.filter(|(_, event)| *event != "keymiss") {
            self.add(filter, db.parse().ok(), key);
        }
    }

    fn add(&mut self, filter: &KeyFilter, db: Option<u16>, key: &[u8]) {
        if db.is_none_or(|db| filter.has_db(db)) && filter.has_name(key) {
            let set = if db.is_some() { &mut self.keys } else { &mut self.keys_of_any_db };
            self.needs_scan |= !set.insert((db.unwrap_or(0), key.to_vec()));
        }
    }
}

fn number(text: &[u8]) -> Option<u16> {
    str::from_utf8(text).ok()?.parse().ok()
}

#[cfg(test)]
mod tests {
    use wire::resp::request::split_line;

    use super::*;

    fn changes(filter: &KeyFilter, stream: &str) -> String {
        let (mut changes, mut db) = (Changes::default(), None);
        for line in stream.split(';') {
            let (mut line, mut spans) = (line.as_bytes().to_vec(), Vec::new());
            split_line(&mut line, &mut spans).unwrap();
            changes.add_command(filter, &mut db, &Args::new(&line, &spans));
        }
        let known =
            changes.keys.into_keys().map(|(db, key)| format!("{db}:{}", key.escape_ascii()));
        let any =
            changes.keys_of_any_db.into_keys().map(|(_, key)| format!("?:{}", key.escape_ascii()));
        let flags = [(changes.needs_scan, "scan"), (changes.has_scripts, "scripts")];
        let flags = flags.iter().filter(|it| it.0).map(|it| it.1.to_owned());
        Vec::from_iter(known.chain(any).chain(flags)).join(" ")
    }

    #[test]
    fn a_stream_names_every_key_that_may_have_changed() {
        for (stream, expect) in [
            ("SET a 1;SELECT 3;MULTI;MSET b 1 c 2;EXEC;PING;PUBLISH d e", "3:b 3:c ?:a"),
            ("SELECT 0;RENAME a b;XGROUP CREATE s g 0;SORT l STORE m", "0:a 0:b 0:l 0:m 0:s"),
            ("SELECT 0;MOVE a 1;COPY b c DB 2", "?:a ?:b ?:c"),
            ("SELECT 0;NEW.COMMAND a b;XGROUP;SET c", "0:a 0:b 0:c"),
            ("SELECT 0;EVAL text 1 a b", "0:a scripts"),
            ("SWAPDB 0 1", "scan"),
        ] {
            assert_eq!(changes(&KeyFilter::default(), stream), expect, "{stream}");
        }
        let filter =
            KeyFilter { dbs: vec![1], keys: vec!["a*".into()], exclude: vec!["*x".into()] };
        assert_eq!(changes(&filter, "SELECT 0;DEL a;SELECT 1;DEL ab ax b"), "1:ab");
    }
}
