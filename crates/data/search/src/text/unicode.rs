//! Word boundaries and folding outside of ASCII, by the character properties of Unicode.
//!
//! In a script without spaces each character is a word, and a query searches a run of such words as a phrase.
//! That finds every place where the characters stand, and needs no dictionary.

use icu_normalizer::ComposingNormalizerBorrowed;
use icu_properties::props::{
    DefaultIgnorableCodePoint, ExtendedPictographic, GeneralCategory, GeneralCategoryGroup,
    GraphemeExtend, Script,
};
use icu_properties::{CodePointMapData, CodePointSetData};

use super::Word;

/// Korean has spaces, but attaches its particles to the words.
const SCRIPTS_WITHOUT_SPACES: [Script; 8] = [
    Script::Han,
    Script::Hiragana,
    Script::Katakana,
    Script::Hangul,
    Script::Thai,
    Script::Lao,
    Script::Khmer,
    Script::Myanmar,
];

#[derive(Clone, Copy, PartialEq, Eq, Debug)]
enum Class {
    Separator,
    Letter,
    /// A letter of a script without spaces.
    Single,
    /// A word of its own.
    Emoji,
    /// Belongs to the previous character.
    Mark,
}

fn is_invisible(character: char) -> bool {
    CodePointSetData::new::<DefaultIgnorableCodePoint>().contains(character)
}

fn class_of(character: char) -> Class {
    match character {
        '\0'..='\x7f' => Class::Letter,
        // The zero width space.
        '\u{200b}' => Class::Separator,
        // The long vowel mark of Japanese, which has no script of its own.
        '\u{30fc}' | '\u{ff70}' => Class::Single,
        // The vowels and final consonants of a decomposed Korean syllable.
        '\u{1160}'..='\u{11ff}' => Class::Mark,
        _ if GeneralCategoryGroup::Mark
            .contains(CodePointMapData::<GeneralCategory>::new().get(character))
            || CodePointSetData::new::<GraphemeExtend>().contains(character)
            || is_invisible(character) =>
        {
            Class::Mark
        }
        _ if character.is_alphanumeric() => {
            let script = CodePointMapData::<Script>::new().get(character);
            if SCRIPTS_WITHOUT_SPACES.contains(&script) { Class::Single } else { Class::Letter }
        }
        _ if CodePointSetData::new::<ExtendedPictographic>().contains(character) => Class::Emoji,
        _ => Class::Separator,
    }
}

pub(super) fn split(chunk: &str, visit: &mut dyn FnMut(Word<'_>)) {
    let classes = chunk.char_indices().map(|(at, character)| (at, class_of(character)));
    let classes =
        classes.filter(|(_, class)| *class != Class::Mark).chain([(chunk.len(), Class::Separator)]);
    let (mut start, mut own, mut previous) = (0, Class::Separator, Class::Separator);
    for (end, next) in classes {
        if own == Class::Letter && next == Class::Letter {
            continue;
        }
        if own != Class::Separator {
            let is_joined = own == Class::Single && previous == Class::Single;
            visit(Word { text: fold(&chunk[start..end]).as_bytes(), span: start..end, is_joined });
        }
        (start, own, previous) = (end, next, own);
    }
}

/// Removes the differences of case, width and composition, and invisible characters. Accents stay, because stems need them.
pub(super) fn fold(word: &str) -> String {
    let normalizer = ComposingNormalizerBorrowed::new_nfkc();
    let mut folded = String::with_capacity(word.len());
    for character in normalizer.normalize(word).chars() {
        match character {
            '\0'..='\x7f' => folded.push(character.to_ascii_lowercase()),
            // The two Turkish letters. The general rule would merge the first letter with `i`, and add a mark to the second.
            'ı' => folded.push('ı'),
            'İ' => folded.push('i'),
            _ if is_invisible(character) => {}
            // By way of the upper case, `ß` becomes `ss`, and a final sigma the usual sigma.
            _ => folded.extend(
                character.to_lowercase().flat_map(char::to_uppercase).flat_map(char::to_lowercase),
            ),
        }
    }
    if normalizer.is_normalized(&folded) {
        folded
    } else {
        normalizer.normalize(&folded).into_owned()
    }
}
