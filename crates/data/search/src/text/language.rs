//! The languages of texts, and their stems.

use frostem::{Algorithm, Stemmer};

use crate::words::Words;
use crate::{Result, error, shown};

/// Redis finds a shorter word only as it stands.
const STEMMED_BYTES_MIN: usize = 4;
/// No language has longer words.
const STEMMED_CHARACTERS_MAX: usize = 64;

/// Languages without a stemmer of their own. Texts in the first three often contain English words.
const BORROWERS: [(&str, Option<Algorithm>); 5] = [
    ("chinese", Some(Algorithm::English)),
    ("japanese", Some(Algorithm::English)),
    ("korean", Some(Algorithm::English)),
    ("malay", Some(Algorithm::Indonesian)),
    ("tagalog", None),
];

#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) struct Language {
    pub(crate) name: &'static str,
    stemmer: Option<Algorithm>,
}

impl Language {
    pub(crate) const ENGLISH: Language =
        Language { name: "english", stemmer: Some(Algorithm::English) };

    fn all() -> impl Iterator<Item = Language> {
        let own = Algorithm::all().iter().map(|stemmer| (stemmer.name(), Some(*stemmer)));
        own.chain(BORROWERS).map(|(name, stemmer)| Language { name, stemmer })
    }

    pub(crate) fn parse(words: &mut Words<'_, '_>) -> Result<Language> {
        let word = words.word("LANGUAGE")?;
        Language::all().find(|it| word.eq_ignore_ascii_case(it.name.as_bytes())).ok_or_else(|| {
            let mut names = Vec::from_iter(Language::all().map(|it| it.name));
            names.sort_unstable();
            error(format_args!(
                "No such language `{}`. The languages are {}",
                shown(word),
                names.join(", ")
            ))
        })
    }

    /// The stem of a folded word, if that stem differs from the word.
    pub(crate) fn stem(self, word: &[u8]) -> Option<Vec<u8>> {
        let stemmer = self.stemmer.filter(|it| *it != Algorithm::English || word.is_ascii())?;
        let word = str::from_utf8(word).ok().filter(|word| {
            word.len() >= STEMMED_BYTES_MIN && word.chars().nth(STEMMED_CHARACTERS_MAX).is_none()
        })?;
        let stem = Stemmer::new(stemmer).stem(word);
        (stem != word && !stem.is_empty()).then(|| stem.as_bytes().to_vec())
    }
}
