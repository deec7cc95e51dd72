//! Which arguments are secrets, and what is shown instead: in the list of processes, and in messages about wrong arguments.
//!
//! | argument | shown |
//! |---|---|
//! | `--password s3cret`, `--password=s3cret` | `--password ***`, `--password=***` |
//! | `--password my s3cret`, where quotes were forgotten | `--password *** ***` |
//! | `requirepass=s3cret`, a parameter | `requirepass=***` |
//! | `>s3cret`, a rule of a user | `>***` |
//! | `redis://user:s3cret@host` | `redis://user:***@host` |
//! | `redis://s3cret@host`, `redis://host?password=s3cret` | `redis://***@host`, `redis://***` |

use std::ffi::OsString;

use clap::error::{ContextKind, ContextValue};
use protocol::parameters::{is_secret, known_name};

use super::is_secret_option;

const STARS: &str = "***";
const REMEDY: &str = "'***' hides what follows an option for a secret. A secret with spaces, or with a dash at its start, is \
                      written --OPTION='SECRET'";

/// What clap adds to a message: guesses at the word that it did not expect, and the word itself.
const GUESSES: [ContextKind; 5] = [
    ContextKind::Suggested,
    ContextKind::SuggestedArg,
    ContextKind::SuggestedCommand,
    ContextKind::SuggestedSubcommand,
    ContextKind::SuggestedValue,
];

/// What the next argument is.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
enum Next {
    /// To be judged by itself.
    Any,
    /// A secret, whatever it looks like.
    Secret,
    /// More of a secret, unless it is an option or a parameter.
    Rest,
}

/// The arguments with stars in the place of secrets.
pub(super) fn hidden(words: &[OsString]) -> Vec<OsString> {
    // URLs of chat services hold a token.
    let is_notify = words.get(1).is_some_and(|word| word == "notify");
    let mut next = Next::Any;
    let hide = |word: &OsString| -> OsString {
        let text = word.to_string_lossy();
        let (shown, after) = judged(&text, is_notify);
        match next {
            // An option in its place may be meant as one.
            Next::Secret if is_option(&text) => next = after,
            Next::Secret => next = Next::Rest,
            Next::Rest if !is_option(&text) && !is_parameter(&text) => {}
            Next::Rest | Next::Any => {
                next = after;
                return shown.map_or_else(|| word.clone(), OsString::from);
            }
        }
        STARS.into()
    };
    words.iter().map(hide).collect()
}

/// What is shown instead of an argument, if it holds a secret, and what the next one is.
fn judged(text: &str, is_notify: bool) -> (Option<String>, Next) {
    let (name, rest) = text.find(['=', ' ']).map_or((text, ""), |at| text.split_at(at));
    let option = name.strip_prefix("--");
    let is_about_secret = match option {
        Some(option) => is_about_secret(option),
        None => is_secret(name.as_bytes()),
    };
    match option {
        _ if is_about_secret && !rest.is_empty() => {
            (Some(format!("{name}{}{STARS}", &rest[..1])), Next::Rest)
        }
        Some(_) if is_about_secret => (None, Next::Secret),
        // The `=` of a parameter was forgotten.
        None if is_about_secret => (None, Next::Rest),
        // `--set=requirepass=...`
        Some("set") if is_secret_parameter(rest) => (Some(format!("--set={STARS}")), Next::Rest),
        None if is_notify && text.contains("://") => (Some(STARS.to_owned()), Next::Any),
        // The token of a global instance needs no option.
        None if text.trim_start().starts_with("global1.") => (Some(STARS.to_owned()), Next::Any),
        // Rules of users: passwords that are added or removed.
        None if text.len() > 1 && text.starts_with(['>', '<']) => {
            (Some(format!("{}{STARS}", &text[..1])), Next::Any)
        }
        _ => (without_password(text), Next::Any),
    }
}

/// Whether an option or a directive of this name is about a secret. There may be none of that name: people mistype them.
pub(crate) fn is_about_secret(name: &str) -> bool {
    let name = name.to_ascii_lowercase();
    let sounds_so = ["pass", "secret", "token"].iter().any(|word| name.contains(word));
    is_secret_option(&name) || ((sounds_so || name.ends_with("auth")) && !name.ends_with("-file"))
}

fn is_option(text: &str) -> bool {
    text.len() > 2 && text.starts_with("--")
}

fn is_parameter(text: &str) -> bool {
    text.split_once('=').is_some_and(|(name, _)| known_name(name).is_some())
}

fn is_secret_parameter(rest: &str) -> bool {
    let name = rest.strip_prefix('=').and_then(|rest| rest.split('=').next());
    name.is_some_and(|name| is_secret(name.as_bytes()))
}

/// An address such as `redis://user:password@host`, if the text is one with a password.
fn without_password(text: &str) -> Option<String> {
    let (scheme, rest) = text.split_once("://")?;
    if rest.to_ascii_lowercase().contains("password=") {
        return Some(format!("{scheme}://{STARS}"));
    }
    let (login, host) = rest.rsplit_once('@')?;
    let user = login.find(':').map_or("", |colon| &login[..=colon]);
    Some(format!("{scheme}://{user}{STARS}@{host}"))
}

/// A message about wrong arguments without the secrets among them: it repeats the word that was not expected, or a part of it.
pub(crate) fn without_secrets(mut error: clap::Error, words: &[OsString]) -> clap::Error {
    let shown = hidden(words);
    let instead = |text: &str| {
        let mut pairs = words.iter().zip(&shown);
        pairs.find_map(|(word, shown)| {
            stars_for(text, &word.to_string_lossy(), &shown.to_string_lossy())
        })
    };
    let told = error.context().filter_map(|(kind, value)| match value {
        ContextValue::String(text) => Some((kind, instead(text)?)),
        _ => None,
    });
    let told: Vec<(ContextKind, String)> = told.collect();
    if told.is_empty() {
        return error;
    }
    for kind in GUESSES {
        error.remove(kind);
    }
    for (kind, text) in told {
        error.insert(kind, ContextValue::String(text));
    }
    error.insert(ContextKind::Suggested, ContextValue::StyledStrs(vec![REMEDY.into()]));
    error
}

/// What stands for `text` in a message, if it is an argument that is shown in another way, or lies within its secret.
fn stars_for(text: &str, word: &str, shown: &str) -> Option<String> {
    if text.is_empty() || word == shown {
        return None;
    }
    if text == word {
        return Some(shown.to_owned());
    }
    let secret = word.strip_prefix(shown.strip_suffix(STARS)?)?;
    secret.contains(text).then(|| STARS.to_owned())
}

#[cfg(test)]
mod tests {
    use clap::Parser as _;

    use super::*;
    use crate::args::Cli;

    fn words(line: &str) -> Vec<OsString> {
        line.split(' ').map(OsString::from).collect()
    }

    #[test]
    fn secrets_become_stars() {
        for (line, want) in [
            ("pollux up --requirepass s --port 7", "pollux up --requirepass *** --port 7"),
            ("pollux up --requirepass s t --port 7", "pollux up --requirepass *** *** --port 7"),
            ("pollux up --sentinel-password=s", "pollux up --sentinel-password=***"),
            ("pollux up --set requirepass=s", "pollux up --set requirepass=***"),
            ("pollux up --set requirepass s", "pollux up --set requirepass ***"),
            ("pollux up --set=requirepass=s --set=hz=5", "pollux up --set=*** --set=hz=5"),
            ("pollux agent --join a:1 --token s", "pollux agent --join a:1 --token ***"),
            (
                "pollux server --Auth s --tls-auth-clients no",
                "pollux server --Auth *** --tls-auth-clients no",
            ),
            ("pollux migrate --from=redis://s@h", "pollux migrate --from=redis://***@h"),
            ("pollux migrate --from redis://h?password=s", "pollux migrate --from redis://***"),
            ("pollux user token create s", "pollux user token create s"),
            (
                "pollux instance set d masterauth=s hz=5",
                "pollux instance set d masterauth=*** hz=5",
            ),
            (
                "pollux instance user set d alice on >s +get",
                "pollux instance user set d alice on >*** +get",
            ),
            (
                "pollux instance create d --from redis://u:s@h:1",
                "pollux instance create d --from redis://u:***@h:1",
            ),
            (
                "pollux notify add webhook https://chat.example/T0KEN?a=b",
                "pollux notify add webhook ***",
            ),
            (
                "pollux server a.conf --port 7 --masteruser u",
                "pollux server a.conf --port 7 --masteruser u",
            ),
        ] {
            assert_eq!(hidden(&words(line)), words(want), "{line}");
        }
        assert_eq!(hidden(&["--requirepass s".into()]), [OsString::from("--requirepass ***")]);
    }

    #[test]
    fn messages_show_stars_for_a_secret_or_a_part_of_it() {
        for (line, want) in [
            ("user add bob --password s3cret phrase", "unexpected argument '***' found"),
            ("user add bob --password -s3cret", "unexpected argument '***' found"),
            ("user add bob --password --s3cret=x", "unexpected argument '***' found"),
            ("user add bob --no-password s3cret", "unexpected argument '***' found"),
            ("up requirepass=s3cret", "unexpected argument 'requirepass=***' found"),
            ("agent --token=s3cret", "invalid value '***' for '--token <TOKEN>': a token is"),
            // What is no secret is named.
            (
                "agent --token 01234567.0123456789abcdef0123456789abcdef --zone A",
                "invalid value 'A' for '--zone <ZONE>'",
            ),
            ("drill process x --password s3cret --fro y", "unexpected argument '--fro' found"),
            ("status --token s3cret", "unexpected argument '--token' found"),
        ] {
            let words = words(&format!("pollux {line}"));
            let error = Cli::try_parse_from(&words).expect_err(line);
            let text = without_secrets(error, &words).render().to_string();
            assert!(text.contains(want) && !text.contains("s3c"), "{line}: {text}");
        }
    }
}
