//! Text for people and logs.

/// Stands for what was left out.
const MORE: &str = "...";

/// The text if it has at most `bytes_max` bytes, else its beginning and `...`, which have at most that many together.
pub fn shortened(text: &str, bytes_max: usize) -> String {
    if text.len() <= bytes_max {
        return text.to_owned();
    }
    let end = text.floor_char_boundary(bytes_max.saturating_sub(MORE.len()));
    format!("{}{MORE}", &text[..end])
}

/// The text for a terminal. Control characters other than tab and line feed, and characters that reorder text, are shown as escapes of
/// JSON (`\u001b`). So JSON keeps its meaning, too.
pub fn printable(text: &str) -> String {
    let mut shown = String::with_capacity(text.len());
    for c in text.chars() {
        let reorders = matches!(c, '\u{202a}'..='\u{202e}' | '\u{2066}'..='\u{2069}');
        match reorders || (c.is_control() && !matches!(c, '\t' | '\n')) {
            true => shown.push_str(&format!("\\u{:04x}", u32::from(c))),
            false => shown.push(c),
        }
    }
    shown
}

/// `1.07 MiB`: three digits that count, and no zeros at the end, as the console shows sizes.
pub fn size(bytes: f64) -> String {
    let mut units = ["B", "KiB", "MiB", "GiB", "TiB", "PiB"].into_iter();
    let (mut amount, mut unit) = (bytes, units.next().unwrap_or_default());
    while amount >= 1023.5
        && let Some(larger) = units.next()
    {
        (amount, unit) = (amount / 1024.0, larger);
    }
    let decimals = match amount {
        ..9.995 => 2,
        ..99.95 => 1,
        _ => 0,
    };
    let amount = format!("{amount:.decimals$}");
    let amount = match amount.contains('.') {
        true => amount.trim_end_matches('0').trim_end_matches('.'),
        false => amount.as_str(),
    };
    format!("{amount} {unit}")
}

/// How long something took, in its two largest units: `8 s`, `12 min 36 s`, `32 d 1 h`.
pub fn lasted(seconds: u64) -> String {
    let (minutes, hours, days) = (seconds / 60, seconds / 3600, seconds / 86_400);
    match seconds {
        0..60 => format!("{seconds} s"),
        60..3600 => format!("{minutes} min {} s", seconds % 60),
        3600..86_400 => format!("{hours} h {} min", minutes % 60),
        _ => format!("{days} d {} h", hours % 24),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn long_times_have_two_units() {
        let times = [0, 59, 60, 756, 86_399, 2_769_130].map(lasted);
        assert_eq!(times, ["0 s", "59 s", "1 min 0 s", "12 min 36 s", "23 h 59 min", "32 d 1 h"]);
    }

    #[test]
    fn long_texts_are_cut_between_letters() {
        for (text, expect) in [
            ("", ""),
            ("12345678", "12345678"),
            ("123456789", "12345..."),
            ("1234\u{e4}6789", "1234..."),
            ("\u{20ac}\u{20ac}\u{20ac}", "\u{20ac}..."),
        ] {
            assert_eq!(shortened(text, 8), expect, "{text}");
        }
    }

    #[test]
    fn escape_codes_are_shown_and_not_obeyed() {
        assert_eq!(printable("j\u{f6}rgen\t\\\n"), "j\u{f6}rgen\t\\\n");
        let shown = printable("\x1b[2J\r\x07\x7f\u{9b}\u{202e}");
        assert_eq!(shown, r"\u001b[2J\u000d\u0007\u007f\u009b\u202e");
    }

    #[test]
    fn sizes_have_fitting_units() {
        let texts = [0.0, 1023.0, 1024.0, 1_122_000.0, 5e9, 12.34e9, 1e18, 2e18].map(size);
        let expect =
            ["0 B", "1023 B", "1 KiB", "1.07 MiB", "4.66 GiB", "11.5 GiB", "888 PiB", "1776 PiB"];
        assert_eq!(texts, expect);
    }
}
