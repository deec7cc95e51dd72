//! Sizes as users type them. Options, parameters and the console share this grammar; `size.tsv` has the examples for their tests.
//!
//! | unit, in any case | factor |
//! |---|---|
//! | none, `b`, `bytes` | 1 |
//! | `k`, `m`, `g`, `t`, `p` | powers of 1000, as in redis.conf |
//! | `kb` ... `pb`, as in redis.conf; `Ki` ... `Pi`; `KiB` ... `PiB` | powers of 1024 |

/// Letters of the units, the smallest first.
const PREFIXES: &str = "kmgtp";
/// Digits after the point: enough for a byte of the largest unit.
const DECIMALS_MAX: usize = 18;

/// Bytes of `1024`, `2gb`, `1.5 GiB`, `512Mi`, ..., rounded to the nearest byte. `None` for other text, and above 64 bits.
pub fn parse(text: &str) -> Option<u64> {
    let text = text.trim();
    let (number, unit) = text.split_at(text.find(char::is_alphabetic).unwrap_or(text.len()));
    let factor = u128::from(factor(&unit.to_ascii_lowercase())?);
    let number = number.trim_end();
    let (whole, decimals) = match number.split_once('.') {
        // `1.000` is one to some users and a thousand to others.
        Some(_) if factor == 1 => return None,
        Some(parts) => parts,
        None => (number, "0"),
    };
    // Blanks may separate thousands: `1 000 000`.
    let groups: Vec<&str> = whole.split(char::is_whitespace).collect();
    if decimals.len() > DECIMALS_MAX || groups[1..].iter().any(|group| group.len() != 3) {
        return None;
    }
    let scale = 10u128.pow(u32::try_from(decimals.len()).ok()?);
    let fraction = (digits(decimals)? * factor + scale / 2) / scale;
    u64::try_from(digits(&groups.concat())? * factor + fraction).ok()
}

/// The same number of bytes as redis.conf takes it, in the largest unit that divides it: `1536mb`.
pub fn for_redis(bytes: u64) -> String {
    let units = [(1 << 30, "gb"), (1 << 20, "mb"), (1 << 10, "kb")];
    let unit = units.into_iter().find(|(factor, _)| bytes > 0 && bytes.is_multiple_of(*factor));
    let (factor, name) = unit.unwrap_or((1, ""));
    format!("{}{name}", bytes / factor)
}

fn factor(unit: &str) -> Option<u64> {
    if matches!(unit, "" | "b" | "byte" | "bytes") {
        return Some(1);
    }
    let (prefix, rest) = unit.split_at_checked(1)?;
    let power = u32::try_from(PREFIXES.find(prefix)? + 1).ok()?;
    match rest {
        "" => Some(1000u64.pow(power)),
        "b" | "i" | "ib" => Some(1024u64.pow(power)),
        _ => None,
    }
}

/// At most 64 bits, without a sign.
fn digits(text: &str) -> Option<u128> {
    let is_plain = text.bytes().all(|byte| byte.is_ascii_digit());
    text.parse::<u64>().ok().filter(|_| is_plain).map(u128::from)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::number::parse_memory;

    #[test]
    fn sizes_are_read_as_users_type_them() {
        for row in include_str!("size.tsv").lines().skip(1) {
            let (text, bytes) = row.split_once('\t').unwrap();
            assert_eq!(parse(text), bytes.parse().ok(), "{text:?}");
        }
        assert_eq!(parse("18446744073709551615"), Some(u64::MAX));
    }

    #[test]
    fn a_size_that_is_shown_can_be_typed() {
        for bytes in [0, 1023, 1 << 10, 1536 << 20, 3 << 40, 5 << 50] {
            assert_eq!(parse(&crate::text::size(bytes as f64)), Some(bytes));
        }
    }

    #[test]
    fn redis_reads_the_form_that_is_written_for_it() {
        assert_eq!(
            [0, 1000, 1536 << 20, 1 << 40].map(for_redis),
            ["0", "1000", "1536mb", "1024gb"]
        );
        for bytes in [0, 1, 1 << 10, 1_121_976, 1 << 50, u64::MAX] {
            assert_eq!(parse_memory(&for_redis(bytes)), Some(bytes));
        }
        for text in ["1.5gb", "1tb", "2gib", "512mi", "1 gb", "1gb ", "1bytes", "1t", "gb", ""] {
            assert_eq!(parse_memory(text), None, "{text:?}");
        }
    }
}
