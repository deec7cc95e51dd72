//! The text of a request, with placeholders that get new values each time the request is sent.
//!
//! A space separates words, and `; ` separates the commands of one request.
//!
//! | placeholder | stands for |
//! |---|---|
//! | `{n}` | the number of the request |
//! | `{m}` | that number plus half of the range of all numbers |
//! | `{key}` | a number with 12 digits. With random numbers, each `{key}` of a request gets its own number |
//! | `{digits}`, `{six}` | 12 or 6 random digits |
//! | `{client}` | the number of the connection |
//! | `{value}` | 64 equal bytes |
//! | `{64}`, `{16K}`, `{1MB}`, `{1M}` | this many random letters, the same in each request. `1MB` is a million |
//!
//! Other text in braces, such as a hash tag, stays as it is.

use std::io::Write as _;

use crate::random::Random;

/// A request with placeholders. Its constant parts are encoded in advance.
#[derive(Clone, Debug)]
pub struct Template {
    pieces: Vec<Piece>,
    commands: usize,
}

#[derive(Clone, Debug)]
enum Piece {
    Encoded(Vec<u8>),
    Word(Vec<Part>),
}

#[derive(Clone, Debug)]
enum Part {
    Text(String),
    Number,
    ShiftedNumber,
    Key,
    Digits(usize),
    Client,
}

const KEY_DIGITS: usize = 12;
const PLACEHOLDERS: [(&str, Part); 6] = [
    ("{n}", Part::Number),
    ("{m}", Part::ShiftedNumber),
    ("{key}", Part::Key),
    ("{digits}", Part::Digits(12)),
    ("{six}", Part::Digits(6)),
    ("{client}", Part::Client),
];
const RANDOM_VALUES: [(&str, usize); 4] =
    [("{64}", 64), ("{16K}", 16 << 10), ("{1MB}", 1_000_000), ("{1M}", 1 << 20)];

/// The source of the numbers in requests.
#[derive(Clone, Debug)]
pub struct Numbers {
    below: u64,
    /// `None`: the numbers are random.
    next: Option<u64>,
    random: Random,
}

impl Numbers {
    pub fn random(below: u64, seed: u64) -> Numbers {
        Numbers { below, next: None, random: Random::new(seed) }
    }

    /// Counts from 0, and starts again at `below`.
    pub fn in_order(below: u64) -> Numbers {
        Numbers { below, next: Some(0), random: Random::new(1) }
    }

    fn draw(&mut self) -> u64 {
        let number = self.next.unwrap_or_else(|| self.random.next_u64());
        self.next = self.next.map(|next| next + 1);
        number % self.below
    }
}

/// The words of each command, with the placeholders of values replaced.
pub fn commands(text: &str) -> Vec<Vec<String>> {
    let mut random = Random::new(text.len() as u64);
    let mut word = |word: &str| match RANDOM_VALUES.iter().find(|(name, _)| *name == word) {
        Some((_, bytes)) => {
            random.bytes(*bytes).into_iter().map(|byte| char::from(b'0' + byte % 64)).collect()
        }
        None => word.replace("{value}", &"v".repeat(64)),
    };
    text.split("; ").map(|command| command.split(' ').map(&mut word).collect()).collect()
}

impl Template {
    pub fn new(text: &str) -> Template {
        let (commands, mut pieces, mut encoded) = (commands(text), Vec::new(), String::new());
        for words in &commands {
            encoded += &format!("*{}\r\n", words.len());
            for word in words {
                if PLACEHOLDERS.iter().any(|(name, _)| word.contains(name)) {
                    pieces.push(Piece::Encoded(std::mem::take(&mut encoded).into_bytes()));
                    pieces.push(Piece::Word(parts(word)));
                } else {
                    encoded += &format!("${}\r\n{word}\r\n", word.len());
                }
            }
        }
        pieces.push(Piece::Encoded(encoded.into_bytes()));
        Template { pieces, commands: commands.len() }
    }

    /// The number of replies to one request.
    pub fn replies(&self) -> usize {
        self.commands
    }

    /// Appends one request of the connection `client`.
    pub fn write(&self, numbers: &mut Numbers, client: usize, output: &mut Vec<u8>) {
        let number = numbers.draw();
        for piece in &self.pieces {
            match piece {
                Piece::Encoded(bytes) => output.extend_from_slice(bytes),
                Piece::Word(parts) => write_word(parts, number, numbers, client, output),
            }
        }
    }
}

fn parts(mut word: &str) -> Vec<Part> {
    let mut parts = Vec::new();
    loop {
        let found = PLACEHOLDERS.iter().filter_map(|it| Some((word.find(it.0)?, it)));
        let Some((at, (name, part))) = found.min_by_key(|(at, _)| *at) else { break };
        parts.extend([Part::Text(word[..at].to_owned()), part.clone()]);
        word = &word[at + name.len()..];
    }
    parts.push(Part::Text(word.to_owned()));
    parts
}

fn write_word(
    parts: &[Part],
    number: u64,
    numbers: &mut Numbers,
    client: usize,
    output: &mut Vec<u8>,
) {
    // The length comes first, and usually has two digits.
    let start = output.len() + 1;
    output.extend_from_slice(b"$00\r\n");
    for part in parts {
        match part {
            Part::Text(text) => output.extend_from_slice(text.as_bytes()),
            Part::Number => write_decimal(number, output),
            Part::ShiftedNumber => write_decimal(number + numbers.below / 2, output),
            Part::Client => write_decimal(client as u64, output),
            Part::Key if numbers.next.is_some() => write_digits(number, KEY_DIGITS, output),
            Part::Key => write_digits(numbers.draw(), KEY_DIGITS, output),
            Part::Digits(count) => write_digits(numbers.random.next_u64(), *count, output),
        }
    }
    let length = output.len() - start - 4;
    if (10..100).contains(&length) {
        set_digits(length as u64, &mut output[start..start + 2]);
    } else {
        output.splice(start..start + 2, length.to_string().bytes());
    }
    output.extend_from_slice(b"\r\n");
}

fn write_decimal(number: u64, output: &mut Vec<u8>) {
    write!(output, "{number}").expect("a vector takes all bytes");
}

/// Appends the last `count` digits of `number`.
fn write_digits(number: u64, count: usize, output: &mut Vec<u8>) {
    let start = output.len();
    output.resize(start + count, 0);
    set_digits(number, &mut output[start..]);
}

fn set_digits(mut number: u64, digits: &mut [u8]) {
    for digit in digits.iter_mut().rev() {
        *digit = b'0' + (number % 10) as u8;
        number /= 10;
    }
}

#[cfg(test)]
mod tests {
    use wire::resp::response::encode_command;

    use super::*;

    #[test]
    fn each_request_gets_its_numbers() {
        let template = Template::new("SET {a}k:{key} {n}; ZADD z{client} {m} {n}:{value}{value}");
        let (mut numbers, mut written, mut expected) = (Numbers::in_order(2), vec![], vec![]);
        for (n, m) in [("0", "1"), ("1", "2"), ("0", "1")] {
            template.write(&mut numbers, 7, &mut written);
            let (key, member) = (format!("{{a}}k:{n:0>12}"), format!("{n}:{}", "v".repeat(128)));
            encode_command(&mut expected, &["SET", &key, n].map(str::as_bytes));
            encode_command(&mut expected, &["ZADD", "z7", m, &member].map(str::as_bytes));
        }
        assert_eq!(written.escape_ascii().to_string(), expected.escape_ascii().to_string());
        assert_eq!(template.replies(), 2);
        assert_eq!(commands("SET k {16K}")[0][2].len(), 16 << 10);
    }
}
