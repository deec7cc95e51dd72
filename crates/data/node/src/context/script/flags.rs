//! What a script declares in its first line: `#!lua flags=no-writes,allow-oom`.

use wire::resp::reply::ErrorReply;
use wire::shebang::split_words;

/// A flag and its bit.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) enum ScriptFlag {
    NoWrites = 1,
    AllowOom = 2,
    AllowStale = 4,
    NoCluster = 8,
    AllowCrossSlotKeys = 16,
}

/// In the order in which FUNCTION LIST shows them.
const FLAGS: [(ScriptFlag, &str); 5] = [
    (ScriptFlag::NoWrites, "no-writes"),
    (ScriptFlag::AllowOom, "allow-oom"),
    (ScriptFlag::AllowStale, "allow-stale"),
    (ScriptFlag::NoCluster, "no-cluster"),
    (ScriptFlag::AllowCrossSlotKeys, "allow-cross-slot-keys"),
];

/// The flags of a script.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
pub(crate) struct ScriptFlags(u8);

impl ScriptFlags {
    pub(crate) fn has(self, flag: ScriptFlag) -> bool {
        self.0 & flag as u8 != 0
    }

    /// `false`: there is no such flag.
    pub(crate) fn add(&mut self, name: &[u8]) -> bool {
        let known = FLAGS.iter().find(|(_, known)| known.as_bytes() == name);
        if let Some((flag, _)) = known {
            self.0 |= *flag as u8;
        }
        known.is_some()
    }

    pub(crate) fn names(self) -> impl Iterator<Item = &'static str> {
        FLAGS.into_iter().filter(move |(flag, _)| self.has(*flag)).map(|(_, name)| name)
    }
}

/// The first line of a script.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) struct Shebang {
    /// `None`: the script is of the old kind and declares nothing.
    pub(crate) flags: Option<ScriptFlags>,
    /// Bytes in front of the code; the end of the line stays, so that lines are counted right.
    pub(crate) length: usize,
}

impl Shebang {
    /// Of a script for EVAL.
    pub(crate) fn of(code: &[u8]) -> Result<Shebang, ErrorReply> {
        if !code.starts_with(b"#!") {
            return Ok(Shebang { flags: None, length: 0 });
        }
        let Some(length) = code.iter().position(|byte| *byte == b'\n') else {
            return Err(ErrorReply::new("ERR Invalid script shebang"));
        };
        let words = split_words(&code[..length]).filter(|words| !words.is_empty());
        let Some(words) = words else {
            return Err(ErrorReply::new("ERR Invalid engine in script shebang"));
        };
        let text = |bytes: &[u8]| String::from_utf8_lossy(bytes).into_owned();
        if words[0] != b"#!lua" {
            let engine = text(&words[0]);
            return Err(format!("ERR Unexpected engine in script shebang: {engine}").into());
        }
        let mut flags = ScriptFlags::default();
        for word in &words[1..] {
            let Some(list) = word.strip_prefix(b"flags=") else {
                return Err(format!("ERR Unknown lua shebang option: {}", text(word)).into());
            };
            // An empty list has no flag, not an empty one.
            for name in list.split(|byte| *byte == b',').filter(|_| !list.is_empty()) {
                if !flags.add(name) {
                    let name = text(name);
                    return Err(format!("ERR Unexpected flag in script shebang: {name}").into());
                }
            }
        }
        Ok(Shebang { flags: Some(flags), length })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn first_lines() {
        let check = |code: &str, expect: Result<(&[&str], usize), &str>| {
            let found = Shebang::of(code.as_bytes());
            let found = found.as_ref().map(|shebang| {
                (shebang.flags.unwrap_or_default().names().collect::<Vec<_>>(), shebang.length)
            });
            match (found, expect) {
                (Ok(found), Ok((names, length))) => assert_eq!(found, (names.to_vec(), length)),
                (Err(error), Err(text)) => assert_eq!(error.text(), text),
                (found, expect) => panic!("{code}: {found:?}, not {expect:?}"),
            }
        };
        check("return 1", Ok((&[], 0)));
        check("#!lua\nreturn 1", Ok((&[], 5)));
        check("#!lua flags=\nreturn 1", Ok((&[], 12)));
        check("#!lua flags=allow-oom,no-writes\n", Ok((&["no-writes", "allow-oom"], 31)));
        check("#!lua", Err("ERR Invalid script shebang"));
        check("#!js\n", Err("ERR Unexpected engine in script shebang: #!js"));
        check("#!lua 'x\n", Err("ERR Invalid engine in script shebang"));
        check("#!lua flags=x\n", Err("ERR Unexpected flag in script shebang: x"));
        check("#!lua name=x\n", Err("ERR Unknown lua shebang option: name=x"));
    }
}
