//! CLIENT TRACKING and CLIENT CACHING: what a client may ask for, and what it is told of that. Nodes and proxies keep the rest.

use std::collections::BTreeSet;

use base::number::parse_i64;
use wire::resp::reply::{ErrorReply, ReplyWriter};

/// Which of the keys that a client reads are remembered.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Mode {
    /// All of them.
    Default,
    /// Those of the command behind CLIENT CACHING YES.
    OptIn,
    /// All but those of the command behind CLIENT CACHING NO.
    OptOut,
    /// None: the client hears of every change under its prefixes.
    Broadcast,
}

/// CLIENT TRACKING ON: what the session of a client remembers.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Tracked {
    pub mode: Mode,
    /// The client does not hear of its own changes.
    pub no_loop: bool,
    /// CLIENT ID of who is told in the place of this client.
    pub redirect: Option<u64>,
    /// CLIENT CACHING was said for the command or transaction that comes next.
    pub is_caching_said: bool,
    /// The client that was to be told is gone.
    pub is_redirect_broken: bool,
    pub prefixes: BTreeSet<Box<[u8]>>,
    /// Memory that the prefixes take, about (bytes), as far as somebody counts it.
    pub prefix_bytes: usize,
}

const NOT_IN_MODE: ErrorReply = ErrorReply::new(
    "ERR CLIENT CACHING can be called only when the client is in tracking mode with OPTIN or \
     OPTOUT mode enabled",
);

/// Options of CLIENT TRACKING, behind ON or OFF.
#[derive(Default)]
struct Options<'a> {
    redirect: Option<u64>,
    is_broadcast: bool,
    is_opt_in: bool,
    is_opt_out: bool,
    no_loop: bool,
    prefixes: Vec<&'a [u8]>,
}

impl<'a> Options<'a> {
    fn parse(
        words: &[&'a [u8]],
        is_client: impl Fn(u64) -> bool,
    ) -> Result<Options<'a>, ErrorReply> {
        let mut options = Options::default();
        let mut words = words.iter();
        while let Some(word) = words.next() {
            let is = |name: &str| word.eq_ignore_ascii_case(name.as_bytes());
            let has_value = !words.as_slice().is_empty();
            if is("redirect") && has_value {
                if options.redirect.is_some() {
                    return Err(ErrorReply::new(
                        "ERR A client can only redirect to a single other client",
                    ));
                }
                let number = words.next().and_then(|word| parse_i64(word));
                let number = number.ok_or(ErrorReply::NOT_AN_INTEGER)?;
                let id = u64::try_from(number).ok().filter(|id| is_client(*id));
                options.redirect = Some(id.ok_or(ErrorReply::new(
                    "ERR The client ID you want redirect to does not exist",
                ))?);
            } else if is("bcast") {
                options.is_broadcast = true;
            } else if is("optin") {
                options.is_opt_in = true;
            } else if is("optout") {
                options.is_opt_out = true;
            } else if is("noloop") {
                options.no_loop = true;
            } else if is("prefix") && has_value {
                options.prefixes.extend(words.next());
            } else {
                return Err(ErrorReply::SYNTAX);
            }
        }
        Ok(options)
    }

    /// Whether the options fit each other, and what the client has said before.
    fn check(&self, old: Option<&Tracked>) -> Result<(), ErrorReply> {
        let refuse = |text: &'static str| Err(ErrorReply::new(text));
        if !self.is_broadcast && !self.prefixes.is_empty() {
            return refuse("ERR PREFIX option requires BCAST mode to be enabled");
        }
        let is_mode = |mode| old.is_some_and(|old| old.mode == mode);
        if old.is_some() && self.is_broadcast != is_mode(Mode::Broadcast) {
            return refuse(
                "ERR You can't switch BCAST mode on/off before disabling tracking for this client, \
                 and then re-enabling it with a different mode.",
            );
        }
        if self.is_broadcast && (self.is_opt_in || self.is_opt_out) {
            return refuse("ERR OPTIN and OPTOUT are not compatible with BCAST");
        }
        if self.is_opt_in && self.is_opt_out {
            return refuse("ERR You can't specify both OPTIN mode and OPTOUT mode");
        }
        if self.is_opt_in && is_mode(Mode::OptOut) || self.is_opt_out && is_mode(Mode::OptIn) {
            return refuse(
                "ERR You can't switch OPTIN/OPTOUT mode before disabling tracking for this client, \
                 and then re-enabling it with a different mode.",
            );
        }
        if self.is_broadcast { check_prefixes(&self.prefixes, old) } else { Ok(()) }
    }

    fn tracked(&self) -> Tracked {
        let mode = match (self.is_broadcast, self.is_opt_in, self.is_opt_out) {
            (true, _, _) => Mode::Broadcast,
            (false, true, _) => Mode::OptIn,
            (false, false, true) => Mode::OptOut,
            (false, false, false) => Mode::Default,
        };
        let mut prefixes: BTreeSet<Box<[u8]>> =
            self.prefixes.iter().map(|prefix| Box::from(*prefix)).collect();
        if self.is_broadcast && prefixes.is_empty() {
            prefixes.insert(Box::default());
        }
        Tracked {
            mode,
            no_loop: self.no_loop,
            redirect: self.redirect,
            is_caching_said: false,
            is_redirect_broken: false,
            prefixes,
            prefix_bytes: 0,
        }
    }
}

/// No prefix may begin with another one: a key would be told twice.
fn check_prefixes(prefixes: &[&[u8]], old: Option<&Tracked>) -> Result<(), ErrorReply> {
    let overlap = |a: &[u8], b: &[u8]| a.starts_with(b) || b.starts_with(a);
    let refuse = |prefix: &[u8], what: &str, other: &[u8]| {
        let (prefix, other) = (String::from_utf8_lossy(prefix), String::from_utf8_lossy(other));
        Err(ErrorReply::from(format!(
            "ERR Prefix '{prefix}' overlaps with {what} prefix '{other}'. Prefixes for a single client \
             must not overlap."
        )))
    };
    for (at, prefix) in prefixes.iter().enumerate() {
        let mut existing = old.iter().flat_map(|old| &old.prefixes);
        if let Some(other) = existing.find(|other| overlap(prefix, other)) {
            return refuse(prefix, "an existing", other);
        }
        if let Some(other) = prefixes[at + 1..].iter().find(|other| overlap(prefix, other)) {
            return refuse(prefix, "another provided", other);
        }
    }
    Ok(())
}

impl Tracked {
    /// What stands behind CLIENT TRACKING: `ON | OFF [REDIRECT id] [PREFIX prefix ...] [BCAST] [OPTIN] [OPTOUT] [NOLOOP]`. `old`: how
    /// the client tracks so far; its prefixes stay. `is_client`: whether somebody has this number. `None`: it tracks no more.
    pub fn parse(
        words: &[&[u8]],
        old: Option<&Tracked>,
        is_client: impl Fn(u64) -> bool,
    ) -> Result<Option<Tracked>, ErrorReply> {
        let (switch, options) = words.split_first().ok_or(ErrorReply::SYNTAX)?;
        let options = Options::parse(options, is_client)?;
        if switch.eq_ignore_ascii_case(b"on") {
            options.check(old)?;
            Ok(Some(options.tracked()))
        } else if switch.eq_ignore_ascii_case(b"off") {
            Ok(None)
        } else {
            Err(ErrorReply::SYNTAX)
        }
    }

    /// `CLIENT CACHING YES | NO`: about the next command or transaction.
    pub fn say_caching(tracked: Option<&mut Tracked>, word: &[u8]) -> Result<(), ErrorReply> {
        let tracked = tracked.ok_or(NOT_IN_MODE)?;
        let (mode, text) = if word.eq_ignore_ascii_case(b"yes") {
            let text =
                "ERR CLIENT CACHING YES is only valid when tracking is enabled in OPTIN mode.";
            (Mode::OptIn, text)
        } else if word.eq_ignore_ascii_case(b"no") {
            let text =
                "ERR CLIENT CACHING NO is only valid when tracking is enabled in OPTOUT mode.";
            (Mode::OptOut, text)
        } else {
            return Err(ErrorReply::SYNTAX);
        };
        if tracked.mode != mode {
            return Err(ErrorReply::new(text));
        }
        tracked.is_caching_said = true;
        Ok(())
    }

    /// Whether the keys that the client reads now are to be remembered.
    pub fn remembers(&self) -> bool {
        match self.mode {
            Mode::Default => true,
            Mode::OptIn => self.is_caching_said,
            Mode::OptOut => !self.is_caching_said,
            Mode::Broadcast => false,
        }
    }

    /// What CLIENT GETREDIR tells. -1: the client does not track; 0: it hears itself.
    pub fn redirect_number(tracked: Option<&Tracked>) -> i64 {
        tracked.map_or(-1, |tracked| {
            tracked.redirect.map_or(0, |id| i64::try_from(id).unwrap_or(i64::MAX))
        })
    }

    /// The reply to CLIENT TRACKINGINFO.
    pub fn describe(tracked: Option<&Tracked>, reply: &mut ReplyWriter<'_>) {
        let mut flags = vec![if tracked.is_some() { "on" } else { "off" }];
        if let Some(tracked) = tracked {
            flags.extend(
                match (tracked.mode, tracked.is_caching_said) {
                    (Mode::Default, _) => [None, None],
                    (Mode::Broadcast, _) => [Some("bcast"), None],
                    (Mode::OptIn, false) => [Some("optin"), None],
                    (Mode::OptIn, true) => [Some("optin"), Some("caching-yes")],
                    (Mode::OptOut, false) => [Some("optout"), None],
                    (Mode::OptOut, true) => [Some("optout"), Some("caching-no")],
                }
                .into_iter()
                .flatten(),
            );
            flags.extend(tracked.no_loop.then_some("noloop"));
            flags.extend(tracked.is_redirect_broken.then_some("broken_redirect"));
        }
        reply.map(3);
        reply.bulk(b"flags");
        reply.set(flags.len());
        flags.iter().for_each(|flag| reply.bulk(flag.as_bytes()));
        reply.bulk(b"redirect");
        reply.integer(Tracked::redirect_number(tracked));
        reply.bulk(b"prefixes");
        reply.array(tracked.map_or(0, |tracked| tracked.prefixes.len()));
        let prefixes = tracked.into_iter().flat_map(|tracked| &tracked.prefixes);
        prefixes.for_each(|prefix| reply.bulk(prefix));
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn parse(line: &str, old: Option<&Tracked>) -> Result<Option<Tracked>, String> {
        let words: Vec<&[u8]> = line.split(' ').map(str::as_bytes).collect();
        Tracked::parse(&words, old, |id| id == 7).map_err(|error| error.to_string())
    }

    #[test]
    fn options_fit_each_other() {
        let modes = [("ON", Mode::Default), ("on optin", Mode::OptIn), ("ON OPTOUT", Mode::OptOut)];
        for (line, mode) in modes {
            assert_eq!(parse(line, None).unwrap().unwrap().mode, mode, "{line}");
        }
        let broadcast = parse("ON BCAST PREFIX a PREFIX b NOLOOP REDIRECT 7", None);
        let broadcast = broadcast.unwrap().unwrap();
        assert_eq!((broadcast.mode, broadcast.redirect), (Mode::Broadcast, Some(7)));
        assert!(broadcast.no_loop && broadcast.prefixes.len() == 2);
        assert_eq!(parse("OFF", None), Ok(None));
        for (line, old, why) in [
            ("ON PREFIX a", None, "ERR PREFIX option requires"),
            ("ON OPTIN OPTOUT", None, "ERR You can't specify both"),
            ("ON REDIRECT 8", None, "ERR The client ID"),
            ("ON REDIRECT x", None, "ERR value is not an integer"),
            ("ON PREFIX", None, "ERR syntax"),
            ("perhaps", None, "ERR syntax"),
            ("ON", Some(&broadcast), "ERR You can't switch BCAST"),
            ("ON BCAST PREFIX ab", Some(&broadcast), "ERR Prefix 'ab' overlaps with an existing"),
        ] {
            let error = parse(line, old).unwrap_err();
            assert!(error.starts_with(why), "{line}: {error}");
        }
    }

    #[test]
    fn caching_is_said_in_the_mode_for_it() {
        let mut tracked = parse("ON OPTIN", None).unwrap().unwrap();
        assert!(!tracked.remembers());
        assert!(Tracked::say_caching(Some(&mut tracked), b"no").is_err());
        assert_eq!(Tracked::say_caching(Some(&mut tracked), b"YES"), Ok(()));
        assert!(tracked.remembers());
        assert_eq!(Tracked::say_caching(None, b"yes"), Err(NOT_IN_MODE));
    }
}
