//! The first line of a script, for example `#!lua name=mylib`.

/// The first line of a library: `#!lua name=mylib`.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct LibraryHeader {
    pub engine: Vec<u8>,
    pub name: Vec<u8>,
    /// Bytes before the code, without the end of the line.
    pub length: usize,
}

impl LibraryHeader {
    pub fn parse(code: &[u8]) -> Result<LibraryHeader, String> {
        if !code.starts_with(b"#!") {
            return Err("Missing library metadata".to_owned());
        }
        let invalid = || "Invalid library metadata".to_owned();
        let length = code.iter().position(|byte| *byte == b'\n').ok_or_else(invalid)?;
        let words = split_words(&code[..length]).filter(|words| !words.is_empty());
        let words = words.ok_or_else(invalid)?;
        let mut name = None;
        for word in &words[1..] {
            match word.split_at_checked(5) {
                Some((key, value)) if key.eq_ignore_ascii_case(b"name=") => {
                    if name.replace(value.to_vec()).is_some() {
                        let text = "Invalid metadata value, name argument was given multiple times";
                        return Err(text.to_owned());
                    }
                }
                _ => {
                    let word = String::from_utf8_lossy(word);
                    return Err(format!("Invalid metadata value given: {word}"));
                }
            }
        }
        let name = name.ok_or_else(|| "Library name was not given".to_owned())?;
        Ok(LibraryHeader { engine: words[0][2..].to_vec(), name, length })
    }
}

/// Splits a line at spaces, with quotes as in configuration files. `None`: a quote is not closed, or text follows it directly.
pub fn split_words(line: &[u8]) -> Option<Vec<Vec<u8>>> {
    let is_space = |byte: u8| matches!(byte, b' ' | b'\t'..=b'\r' | 0);
    let mut words = Vec::new();
    let mut rest = line;
    loop {
        let spaces = rest.iter().take_while(|byte| is_space(**byte)).count();
        rest = &rest[spaces..];
        if rest.is_empty() {
            return Some(words);
        }
        let mut word = Vec::new();
        while let Some((&byte, tail)) = rest.split_first() {
            match byte {
                // A quote may begin in the middle of a word, and ends it.
                b'"' | b'\'' => {
                    rest = quoted(tail, byte, &mut word)?;
                    if rest.first().is_some_and(|byte| !is_space(*byte)) {
                        return None;
                    }
                    break;
                }
                byte if is_space(byte) => break,
                byte => word.push(byte),
            }
            rest = tail;
        }
        words.push(word);
    }
}

/// Appends the text up to the closing quote to `word`; returns what follows the quote. `line` begins after the opening one.
fn quoted<'l>(line: &'l [u8], quote: u8, word: &mut Vec<u8>) -> Option<&'l [u8]> {
    let mut at = 0;
    loop {
        match (*line.get(at)?, line.get(at + 1)) {
            (byte, _) if byte == quote => return Some(&line[at + 1..]),
            (b'\\', Some(&next)) if quote == b'"' || next == b'\'' => {
                word.push(match next {
                    b'n' if quote == b'"' => b'\n',
                    b'r' if quote == b'"' => b'\r',
                    b't' if quote == b'"' => b'\t',
                    b'b' if quote == b'"' => 8,
                    b'a' if quote == b'"' => 7,
                    other => other,
                });
                at += 2;
            }
            (byte, _) => {
                word.push(byte);
                at += 1;
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn first_lines() {
        let check = |code: &str, expect: Result<(&str, &str), &str>| {
            let found = LibraryHeader::parse(code.as_bytes());
            let found = found.as_ref().map(|header| {
                let text = |bytes| std::str::from_utf8(bytes).unwrap();
                (text(&header.engine), text(&header.name))
            });
            assert_eq!(found.map_err(String::as_str), expect, "{code}");
        };
        check("#!lua name=x\n", Ok(("lua", "x")));
        check("#!js NAME='a b'\n", Ok(("js", "a b")));
        check("return 1", Err("Missing library metadata"));
        check("#!lua name=x", Err("Invalid library metadata"));
        check("#!lua\n", Err("Library name was not given"));
        check("#!lua flags=x\n", Err("Invalid metadata value given: flags=x"));
        let twice = "Invalid metadata value, name argument was given multiple times";
        check("#!lua name=x name=y\n", Err(twice));
    }

    #[test]
    fn words_in_quotes() {
        let check = |line: &str, expect: Option<&[&str]>| {
            let words = split_words(line.as_bytes());
            let words: Option<Vec<String>> = words.map(|words| {
                words.into_iter().map(|word| String::from_utf8(word).unwrap()).collect()
            });
            assert_eq!(words, expect.map(|words| words.iter().map(|w| (*w).to_owned()).collect()));
        };
        check(" a  b ", Some(&["a", "b"]));
        check("'a b' \"c\\nd\"", Some(&["a b", "c\nd"]));
        check("'it\\'s'", Some(&["it's"]));
        check("a=\"b c\" d", Some(&["a=b c", "d"]));
        check("'a'b", None);
        check("\"a", None);
    }
}
