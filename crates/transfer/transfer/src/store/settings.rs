//! What is said of stores beside their names: credentials, addresses, a bound.
//!
//! ```text
//!   POLLUX_STORE_CREDENTIALS=FILE      lines NAME=value, or profiles as in ~/.aws/credentials; they count before the environment
//!   AWS_...  GOOGLE_...  AZURE_...     as other programs know them
//!   POLLUX_STORE_BYTES_PER_SECOND      bound on what is written [134217728; 0: none]
//! ```

use std::collections::BTreeMap;
use std::fmt;
use std::path::Path;

use base::text_file;

use super::StoreError;

/// Names the file.
const FILE: &str = "POLLUX_STORE_CREDENTIALS";
const BYTES_PER_SECOND: &str = "POLLUX_STORE_BYTES_PER_SECOND";
const BYTES_PER_SECOND_DEFAULT: u64 = 128 << 20;
/// Shorter values are no secrets, and would hide half of a message.
const SECRET_BYTES_MIN: usize = 6;
/// Ends of names whose values may be shown.
const PUBLIC: [&str; 7] =
    ["_ENDPOINT", "_ENDPOINT_URL", "_ENDPOINT_URL_S3", "_REGION", "_FILE", "_NAME", "_PROFILE"];
/// How the names of variables for stores begin.
const PREFIXES: [&str; 4] = ["AWS_", "GOOGLE_", "AZURE_", "POLLUX_"];

/// The variables of a file, by profile. Those before the first `[profile]` have the empty name.
pub(super) type Profiles = BTreeMap<String, BTreeMap<String, String>>;

/// By their names. An empty value is none. Its `Debug` shows no value.
#[derive(Clone, Default, PartialEq, Eq)]
pub(super) struct Settings(BTreeMap<String, String>);

impl fmt::Debug for Settings {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_set().entries(self.0.keys()).finish()
    }
}

#[cfg(test)]
impl From<&[(&str, &str)]> for Settings {
    fn from(variables: &[(&str, &str)]) -> Settings {
        let owned = |(name, value): &(&str, &str)| ((*name).to_owned(), (*value).to_owned());
        Settings(variables.iter().map(owned).collect())
    }
}

impl Settings {
    /// Those of this process.
    pub(super) fn environment() -> Settings {
        let own = std::env::vars_os().filter_map(|(name, value)| {
            Some((name.into_string().ok()?, value.into_string().ok()?))
        });
        Settings(own.collect())
    }

    /// These settings, with what the file that they name says now.
    pub(super) fn with_file(&self) -> Result<Settings, StoreError> {
        let mut settings = self.clone();
        if let Some(file) = self.get(FILE) {
            let wrong = |why: String| StoreError::Settings { store: file.to_owned(), why };
            let text = text_file::read_to_string(Path::new(file))
                .map_err(|error| wrong(error.to_string()))?;
            settings.add(&text).map_err(|line| wrong(format!("line {line} is not NAME=value")))?;
        }
        Ok(settings)
    }

    /// Adds the lines of a file; an error is the number of a line.
    fn add(&mut self, text: &str) -> Result<(), usize> {
        let mut profiles = parse(text)?;
        // The first lines may choose the profile.
        self.replace(profiles.remove("").unwrap_or_default());
        self.replace(profiles.remove(self.profile()).unwrap_or_default());
        Ok(())
    }

    fn replace(&mut self, variables: BTreeMap<String, String>) {
        // A token belongs to one key.
        if variables
            .get("AWS_ACCESS_KEY_ID")
            .is_some_and(|new| self.get("AWS_ACCESS_KEY_ID").is_some_and(|old| old != new))
        {
            self.0.remove("AWS_SESSION_TOKEN");
        }
        self.0.extend(variables);
    }

    /// The name of the profile that counts.
    pub(super) fn profile(&self) -> &str {
        self.get("AWS_PROFILE").unwrap_or("default")
    }

    pub(super) fn get(&self, name: &str) -> Option<&str> {
        self.0.get(name).map(String::as_str).filter(|value| !value.is_empty())
    }

    /// Sets a variable unless it has a value.
    pub(super) fn set_default(&mut self, name: &str, value: &str) {
        if self.get(name).is_none() {
            self.0.insert(name.to_owned(), value.to_owned());
        }
    }

    /// Those whose names begin so.
    pub(super) fn of(&self, prefix: &str) -> impl Iterator<Item = (&str, &str)> {
        let all = self.0.iter().map(|(name, value)| (name.as_str(), value.as_str()));
        all.filter(move |(name, value)| name.starts_with(prefix) && !value.is_empty())
    }

    pub(super) fn has_any(&self, names: &[&str]) -> bool {
        names.iter().any(|name| self.get(name).is_some())
    }

    /// What must not be in a message.
    pub(super) fn secrets(&self, prefix: &str) -> Vec<String> {
        let is_secret = |(name, value): &(&str, &str)| {
            value.len() >= SECRET_BYTES_MIN && !PUBLIC.iter().any(|end| name.ends_with(end))
        };
        self.of(prefix).filter(is_secret).map(|(_, value)| value.to_owned()).collect()
    }

    pub(super) fn bytes_per_second(&self) -> Result<u64, StoreError> {
        let Some(text) = self.get(BYTES_PER_SECOND) else { return Ok(BYTES_PER_SECOND_DEFAULT) };
        let why = "it is a number of bytes, 0 for no bound".to_owned();
        text.parse().map_err(|_| StoreError::Settings { store: BYTES_PER_SECOND.to_owned(), why })
    }
}

/// Reads lines `NAME=value` and `[profile]`; an error is the number of a line.
pub(super) fn parse(text: &str) -> Result<Profiles, usize> {
    let (mut profiles, mut profile) = (Profiles::new(), "");
    for (number, line) in (1usize..).zip(text.lines()) {
        let line = line.trim();
        if line.is_empty() || is_comment(line) {
            continue;
        }
        if let Some(header) = line.strip_prefix('[') {
            let (name, _) = header.split_once(']').ok_or(number)?;
            profile = name.trim().strip_prefix("profile ").unwrap_or(name).trim();
            continue;
        }
        let line = line.strip_prefix("export ").unwrap_or(line);
        let (name, value) = line.split_once('=').ok_or(number)?;
        let mut name = name.trim().to_ascii_uppercase();
        // In a profile `region` is `AWS_REGION`.
        if !profile.is_empty() && !PREFIXES.iter().any(|prefix| name.starts_with(prefix)) {
            name.insert_str(0, "AWS_");
        }
        profiles.entry(profile.to_owned()).or_default().insert(name, value_of(value).to_owned());
    }
    Ok(profiles)
}

fn is_comment(text: &str) -> bool {
    text.starts_with(['#', ';'])
}

/// A value without its quotes, and without a comment that follows it after a blank.
fn value_of(text: &str) -> &str {
    let is_end = |rest: &str| {
        rest.is_empty() || rest.starts_with(char::is_whitespace) && is_comment(rest.trim_start())
    };
    for quote in ['"', '\''] {
        if let Some(inside) = text.trim().strip_prefix(quote)
            && let Some((at, _)) =
                inside.match_indices(quote).find(|(at, _)| is_end(&inside[at + 1..]))
        {
            return &inside[..at];
        }
    }
    let end = text.char_indices().map(|(at, _)| at).find(|at| is_end(&text[*at..]));
    text[..end.unwrap_or(text.len())].trim().trim_matches(['"', '\''])
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_file_has_names_and_values() {
        let mut settings = Settings::default();
        let text = "# for backups\nAWS_ACCESS_KEY_ID=AKIDEXAMPLE\n\nexport AWS_SECRET_ACCESS_KEY=\"a=b/c+d\"\nAWS_REGION = eu-north-1\n";
        settings.add(text).unwrap();
        let own: Vec<(&str, &str)> = settings.of("AWS_").collect();
        let expect = [
            ("AWS_ACCESS_KEY_ID", "AKIDEXAMPLE"),
            ("AWS_REGION", "eu-north-1"),
            ("AWS_SECRET_ACCESS_KEY", "a=b/c+d"),
        ];
        assert_eq!(own, expect);
        assert_eq!(settings.secrets("AWS_"), ["AKIDEXAMPLE", "a=b/c+d"]);
        assert!(!format!("{settings:?}").contains("a=b/c+d"));
        assert!(
            settings.has_any(&["AWS_PROFILE", "AWS_REGION"]) && !settings.has_any(&["AWS_PROFILE"])
        );
        assert_eq!(settings.add("AWS_REGION=x\nsecret\n"), Err(2), "the line itself is not told");
    }

    #[test]
    fn a_comment_is_no_part_of_a_value() {
        for (text, expect) in [
            ("key # of the backups", "key"),
            (" key\t; old", "key"),
            ("a#b;c", "a#b;c"),
            ("\"a # b\" # it's \"new\"", "a # b"),
            ("'{\"a\": \"b\"}'", "{\"a\": \"b\"}"),
            (" # none yet", ""),
            ("\"é", "é"),
        ] {
            assert_eq!(value_of(text), expect, "{text}");
        }
    }

    #[test]
    fn a_file_of_profiles_from_windows_replaces_the_environment() {
        let dir = tempfile::tempdir().unwrap();
        let file = dir.path().join("credentials");
        let text = "\u{feff}[default]\r\naws_access_key_id = usual\r\n[far]\r\naws_access_key_id = far\r\nregion = r\r\n";
        std::fs::write(&file, text).unwrap();
        for (profile, key, region) in [("", "usual", None), ("far", "far", Some("r"))] {
            let environment = [
                (FILE, file.to_str().unwrap()),
                ("AWS_PROFILE", profile),
                ("AWS_ACCESS_KEY_ID", "of the environment"),
                ("AWS_SESSION_TOKEN", "of that key"),
            ];
            let settings = Settings::from(&environment[..]).with_file().unwrap();
            let names = ["AWS_ACCESS_KEY_ID", "AWS_REGION", "AWS_SESSION_TOKEN"];
            assert_eq!(names.map(|name| settings.get(name)), [Some(key), region, None]);
        }
    }
}
