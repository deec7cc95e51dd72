//! Patterns of keys as users write them in options: one word may be a list, as the value of `keep-together` is.
//!
//! ```text
//!   cart:* user:*    two patterns          my cart:*        one pattern: `my` has no star
//!   cart:*,user:*    the same              cart:*\ user:*   one pattern: the space is escaped
//! ```

use crate::glob;

fn is_separator(char: char) -> bool {
    char == ',' || char.is_ascii_whitespace()
}

/// Finds the separators of a word that is read from its start. Escaped characters and classes separate nothing.
fn separators() -> impl FnMut(char) -> bool {
    let (mut is_escaped, mut is_in_class) = (false, false);
    move |char| {
        match char {
            _ if is_escaped => is_escaped = false,
            '\\' => is_escaped = true,
            '[' | ']' => is_in_class = char == '[',
            _ => return !is_in_class && is_separator(char),
        }
        false
    }
}

/// The patterns in a word. Names of keys may contain spaces and commas, so these separate patterns only if each part
/// has a star and some other character.
pub fn split(word: &str) -> Vec<&str> {
    let parts: Vec<&str> = word.split(separators()).filter(|part| !part.is_empty()).collect();
    let is_pattern = |part: &&str| part.contains('*') && part.contains(|char| char != '*');
    if parts.len() > 1 && parts.iter().all(is_pattern) { parts } else { vec![word] }
}

/// The patterns of an option that may be given several times.
pub fn split_all(words: &[String]) -> Vec<String> {
    words.iter().flat_map(|word| split(word)).map(str::to_owned).collect()
}

/// The word for exactly this pattern, with its separators escaped.
pub fn escape(pattern: &str) -> String {
    let mut separates = separators();
    pattern
        .chars()
        .flat_map(|char| separates(char).then_some('\\').into_iter().chain([char]))
        .collect()
}

/// As in KEYS and SCAN, where `*` alone also matches the empty name.
pub fn selects(pattern: &str, key: &[u8]) -> bool {
    pattern == "*" || glob::matches(pattern.as_bytes(), key, false)
}

/// The warning for patterns that select no key. `None`: there are no such patterns.
pub fn warning(unmatched: &[impl AsRef<str>]) -> Option<String> {
    let quoted: Vec<String> = unmatched.iter().map(|it| format!("'{}'", it.as_ref())).collect();
    (!quoted.is_empty()).then(|| format!("no key matches the pattern {}", quoted.join(" or ")))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_word_is_a_list_only_if_each_part_is_a_pattern() {
        for word in ["a:* *:b", "a:*,*:b", " a:*, *:b\n"] {
            assert_eq!(split(word), ["a:*", "*:b"], "{word}");
            assert_eq!(split(&escape(word)).len(), 1, "{word}");
            assert!(selects(&escape(word), word.as_bytes()), "{word}");
        }
        for word in ["", "*", "* *", "a:* *", "a:* ", "my cart:*", "a,b", r"a:*\ b:*", "a*[, ]b*"] {
            assert_eq!(split(word), [word]);
        }
    }
}
