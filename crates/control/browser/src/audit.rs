//! The entries of the audit log for commands that users type.

use api::{ApiError, AuditEntry, CommandAnswer, Reply};
use base::text::shortened;
use planner::instances::settings::HIDDEN;

use crate::command::TypedCommand;

/// Longest word of a command (bytes).
const WORD_BYTES_MAX: usize = 200;

/// Completes `entry`, which names the caller, with a command and its outcome. `None`: the command only reads.
pub fn audit_entry(
    entry: AuditEntry,
    typed: &TypedCommand,
    outcome: &Result<CommandAnswer, ApiError>,
) -> Option<AuditEntry> {
    if !typed.is_change() {
        return None;
    }
    let result = match outcome {
        Ok(CommandAnswer { reply: Reply::Error(text), .. }) => text.clone(),
        Ok(_) => "ok".to_owned(),
        Err(error) => error.to_string(),
    };
    let words = readable(typed);
    // The command's name, followed by its first key or else its first argument.
    let has_script_keys = typed.spec.name == "eval" && words.len() > 3 && words[2] != "0";
    let what = match words.get(if has_script_keys { 3 } else { 1 }) {
        Some(word) => format!("{} {word}", words[0]),
        None => words[0].clone(),
    };
    Some(AuditEntry { what, details: words.join(" "), result, ..entry })
}

/// The words without passwords, each on one short line.
fn readable(typed: &TypedCommand) -> Vec<String> {
    let text = |word: &[u8]| {
        let text = String::from_utf8_lossy(word);
        let is_plain =
            !text.is_empty() && !text.contains(|it: char| it.is_whitespace() || it.is_control());
        shortened(&if is_plain { text.into_owned() } else { format!("{text:?}") }, WORD_BYTES_MAX)
    };
    let is_secret = |at: usize| match typed.spec.name {
        "acl|setuser" => {
            at > 2 && matches!(typed.words[at].first(), Some(b'>' | b'<' | b'#' | b'!'))
        }
        "config|set" if at > 2 && at % 2 == 1 => {
            !str::from_utf8(&typed.words[at - 1]).is_ok_and(protocol::parameters::is_public)
        }
        _ => false,
    };
    let shown = |(at, word): (usize, &Vec<u8>)| match is_secret(at) {
        true => HIDDEN.to_owned(),
        false => text(word),
    };
    typed.words.iter().enumerate().map(shown).collect()
}

#[cfg(test)]
mod tests {
    use api::{Bytes, CommandRequest};

    use super::*;

    #[test]
    fn commands_are_told_without_passwords_and_in_short() {
        let check = |words: &[&str], expect: &str| {
            let words = words.iter().map(|word| Bytes::Text((*word).to_owned())).collect();
            let typed = TypedCommand::new(&CommandRequest { db: 0, words, confirm: String::new() });
            assert_eq!(readable(&typed.unwrap()).join(" "), expect);
        };
        check(&["SET", "a b", "1\n2"], r#"SET "a b" "1\n2""#);
        check(
            &["CONFIG", "SET", "maxmemory", "1gb", "RequirePass", "x"],
            "CONFIG SET maxmemory 1gb RequirePass (hidden)",
        );
        check(&["CONFIG", "SET", "unknown", "x"], "CONFIG SET unknown (hidden)");
        check(&["ACL", "SETUSER", "bob", "on", ">pass", "~*"], "ACL SETUSER bob on (hidden) ~*");
        check(&["SET", "a", &"x".repeat(1000)], &format!("SET a {}...", "x".repeat(197)));
    }
}
