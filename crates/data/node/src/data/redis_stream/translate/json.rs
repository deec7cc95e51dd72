//! Edits of JSON documents, as commands of the module in Redis.

use json::{Change, Changes, Json};

use super::long;

/// Returns the number of commands.
pub(super) fn edit(out: &mut Vec<u8>, key: &[u8], edit: &[u8]) -> usize {
    let mut commands = 0;
    let mut say = |name: &[u8], rest: &[&[u8]]| {
        long(out, name, key, rest);
        commands += 1;
    };
    for (location, change) in Changes::of(edit).expect("the edit was applied") {
        let path = &location.to_path(None);
        match change {
            // A member that comes back in an undo is the last member there.
            Change::Set(_) | Change::Add { .. } => {
                for (name, value) in change.values() {
                    say(b"JSON.SET", &[&location.to_path(name), &value.text()]);
                }
            }
            Change::Remove => say(b"JSON.DEL", &[path]),
            Change::Insert { at, .. } => {
                let texts = Vec::from_iter(change.values().map(|(_, value)| value.text()));
                let at = at.to_string();
                let head = [path, at.as_bytes()].into_iter();
                say(
                    b"JSON.ARRINSERT",
                    &Vec::from_iter(head.chain(texts.iter().map(Vec::as_slice))),
                );
            }
            Change::Keep { count: 0, .. } => say(b"JSON.SET", &[path, b"[]"]),
            Change::Keep { start, count } => {
                let (first, last) = (start.to_string(), (start + count - 1).to_string());
                say(b"JSON.ARRTRIM", &[path, first.as_bytes(), last.as_bytes()]);
            }
            Change::Append(text) => say(b"JSON.STRAPPEND", &[path, &Json::String(text).text()]),
        }
    }
    commands
}
