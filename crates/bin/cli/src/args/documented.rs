//! The commands in the documentation are commands of this program.

use std::ffi::OsString;
use std::fs;
use std::path::Path;

use clap::Parser as _;

use super::Cli;
use crate::secrets;

/// Where a word stands for what a person fills in.
const PLACEHOLDERS: &[(&str, &str)] =
    &[("TOKEN", "01234567.0123456789abcdef0123456789abcdef"), ("ADDRESS", "10.0.0.1:7379")];

/// These stand for files that are there.
const PASSWORD_FILE: &str = "/etc/pollux.password";
const TOKEN_FILE: &str = "orders.token";

/// Commands in the blocks of shell of a page, comments cut off.
fn commands(page: &str) -> Vec<String> {
    let mut is_shell = false;
    let mut found = Vec::new();
    for line in page.lines().map(str::trim) {
        if line.starts_with("```") {
            is_shell = line == "```sh";
        } else if is_shell && line.starts_with("pollux ") {
            let command = line.split(" #").next().unwrap_or(line);
            found.push(command.split(['|', '>']).next().unwrap_or(command).trim().to_owned());
        }
    }
    found
}

/// Words as a shell has them: what stands between quotes is one.
fn words(command: &str) -> Vec<String> {
    let (mut words, mut quote) = (vec![String::new()], None);
    for letter in command.chars() {
        match quote {
            Some(end) if letter == end => quote = None,
            None if ['\'', '"'].contains(&letter) => quote = Some(letter),
            None if letter.is_whitespace() => words.push(String::new()),
            _ => words.last_mut().unwrap().push(letter),
        }
    }
    words.retain(|word| !word.is_empty());
    words
}

#[test]
fn every_documented_command_is_understood() {
    let root = Path::new(env!("CARGO_MANIFEST_DIR")).join("../../..");
    let secret = tempfile::NamedTempFile::new().unwrap();
    fs::write(&secret, "secret\n").unwrap();
    let token = tempfile::NamedTempFile::new().unwrap();
    let access = protocol::global::GlobalAccess { id: "1".repeat(32), secret: "2".repeat(64) };
    let gateways = vec!["10.0.0.1:7380".to_owned()];
    fs::write(&token, api::GlobalToken { name: "orders".to_owned(), access, gateways }.to_string())
        .unwrap();
    let folders = ["start", "guides"].map(|name| root.join("docs").join(name));
    let pages = folders.iter().flat_map(fs::read_dir).flatten().map(|page| page.unwrap().path());
    let mut count = 0;
    for page in pages.chain([root.join("README.md")]) {
        for command in commands(&fs::read_to_string(&page).unwrap()) {
            let words = words(&command).into_iter().map(|word| {
                let value = PLACEHOLDERS.iter().find(|(name, _)| *name == word);
                let value = value.map_or(word.as_str(), |(_, value)| *value);
                match value {
                    PASSWORD_FILE => secret.path().into(),
                    TOKEN_FILE => token.path().into(),
                    _ => value.into(),
                }
            });
            let words = secrets::completed(&words.collect::<Vec<OsString>>()).unwrap();
            if let Err(error) = Cli::try_parse_from(words) {
                panic!("{}: {command}\n{error}", page.display());
            }
            count += 1;
        }
    }
    assert!(count > 20, "only {count} commands were found");
}
