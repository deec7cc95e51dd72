//! The patterns of SORT: keys that it reads, and that stand in no argument.

use wire::resp::reply::ErrorReply;

use crate::Args;

const BY_DENIED: ErrorReply = ErrorReply::new(
    "ERR BY option of SORT denied in Cluster mode when keys formed by the pattern may be in different slots.",
);
const GET_DENIED: ErrorReply = ErrorReply::new(
    "ERR GET option of SORT denied in Cluster mode when keys formed by the pattern may be in different slots.",
);

/// Calls `found` with each pattern that has the slot of all of its keys, in `SORT key [BY pattern] [LIMIT offset count] [GET pattern ...] ...`.
/// Returns the refusal of the first pattern whose keys may have different slots.
pub fn tagged_patterns(args: &Args<'_>, mut found: impl FnMut(&[u8])) -> Option<ErrorReply> {
    let mut denied = None;
    let mut at = 2;
    while at + 1 < args.len() {
        let is_by = args.is(at, "BY");
        if is_by || args.is(at, "GET") {
            let pattern = args.key(at + 1);
            // Without a star it names no key.
            if pattern.contains(&b'*') {
                match tag_of(pattern) {
                    Some(_) => found(pattern),
                    None if is_by => denied = denied.or(Some(BY_DENIED)),
                    None => denied = denied.or(Some(GET_DENIED)),
                }
            }
            at += 2;
        } else if args.is(at, "LIMIT") {
            at += 3;
        } else if args.is(at, "STORE") {
            at += 2;
        } else {
            at += 1;
        }
    }
    denied
}

/// The hash tag of all keys that a pattern forms. The tag must stand before the first star.
fn tag_of(pattern: &[u8]) -> Option<&[u8]> {
    let star = pattern.iter().position(|byte| *byte == b'*')?;
    let open = pattern[..star].iter().position(|byte| *byte == b'{')?;
    let length = pattern[open + 1..star].iter().position(|byte| *byte == b'}')?;
    (length > 0).then(|| &pattern[open + 1..][..length])
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_a_tag_before_the_star_says_the_slot() {
        let tagged = Some(b"tag".as_slice());
        for (pattern, tag) in [
            ("{tag}:*", tagged),
            ("a{tag}*->field", tagged),
            ("weight_*", None),
            ("*{tag}", None),
            ("{t*g}", None),
            ("{}{tag}*", None),
        ] {
            assert_eq!(tag_of(pattern.as_bytes()), tag, "{pattern}");
        }
    }
}
