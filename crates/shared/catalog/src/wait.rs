//! How long a command waits for an event, as its arguments say.

use base::UnixMs;

use crate::{Args, CommandSpec, Flag};

/// Where XREAD and XREADGROUP have the time behind BLOCK; `None`: they do not wait. The names of groups and consumers may be the
/// words of options.
pub fn block_at(args: &Args<'_>) -> Option<usize> {
    let mut at = 1;
    while at + 1 < args.len() {
        at += match () {
            () if args.is(at, "BLOCK") => return Some(at + 1),
            () if args.is(at, "COUNT") || args.is(at, "CLAIM") => 2,
            () if args.is(at, "GROUP") => 3,
            () if args.is(at, "NOACK") => 1,
            () => return None,
        };
    }
    None
}

/// Where a command has its timeout, and whether the unit is seconds instead of milliseconds.
pub fn timeout_at(spec: &CommandSpec, args: &Args<'_>) -> Option<(usize, bool)> {
    match spec.name {
        "wait" => Some((2, false)),
        "waitaof" => Some((3, false)),
        "xread" | "xreadgroup" => Some((block_at(args)?, false)),
        "blmpop" | "bzmpop" => Some((1, true)),
        _ => spec.has(Flag::Blocking).then(|| (args.len() - 1, true)),
    }
}

/// The longest time that the command waits, ms. `None`: for ever, or not at all, or the time is no number.
pub fn wait_ms(spec: &CommandSpec, args: &Args<'_>) -> Option<u64> {
    let ms = match timeout_at(spec, args)? {
        (at, true) => args.deadline(at, UnixMs(0)).ok().flatten().map(|end| end.0),
        (at, false) => args.int(at).ok().and_then(|ms| u64::try_from(ms).ok()),
    };
    ms.filter(|ms| *ms > 0)
}

#[cfg(test)]
mod tests {
    use wire::resp::request::split_line;

    use super::*;

    #[test]
    fn times_to_wait() {
        let check = |line: &str, expect: Option<u64>| {
            let (mut text, mut spans) = (line.as_bytes().to_vec(), Vec::new());
            split_line(&mut text, &mut spans).unwrap();
            let args = Args::new(&text, &spans);
            assert_eq!(wait_ms(crate::find(args.key(0)).unwrap(), &args), expect, "{line}");
        };
        check("BLPOP a b 1.5", Some(1500));
        check("BLPOP a 0", None);
        check("BLPOP a x", None);
        check("BLMOVE a b LEFT LEFT 2", Some(2000));
        check("BRPOPLPUSH a b 0.001", Some(1));
        check("BLMPOP 3 1 a LEFT", Some(3000));
        check("WAIT 1 250", Some(250));
        check("WAITAOF 1 0 7", Some(7));
        check("XREAD COUNT 1 BLOCK 40 STREAMS a $", Some(40));
        check("XREAD STREAMS block 5", None);
        check("XREADGROUP GROUP streams block BLOCK 5 STREAMS a >", Some(5));
        check("XREADGROUP GROUP block 5 NOACK STREAMS a >", None);
        check("XREADGROUP GROUP g c CLAIM 9 BLOCK 5 STREAMS a >", Some(5));
        check("GET a", None);
    }
}
