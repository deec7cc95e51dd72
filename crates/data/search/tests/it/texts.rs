//! Words in many scripts and languages, their distances, their scores, and their highlights.

use search::{Kind, TextRules};
use store::Rng;

use crate::shards::Shards;

fn with_texts(mut shards: Shards, texts: &[&str]) -> Shards {
    for (key, text) in texts.iter().enumerate() {
        shards.put(&key.to_string(), &[("t", text.as_bytes())]);
    }
    shards
}

fn english(texts: &[&str]) -> Shards {
    with_texts(Shards::new(2, "SCHEMA t TEXT"), texts)
}

#[test]
fn unicode_ends_and_folds_words_but_an_older_index_keeps_its_rules() {
    for (text, query, is_found_by_older) in [
        ("a “waterproof” coat", "waterproof", false),
        ("Nike’s shoe", "nike", false),
        ("Nike’s shoe", "Nike’s", true),
        ("cheap—sturdy", "\"cheap sturdy\"", false),
        ("10\u{a0}litres", "litr*", false),
        ("Müller", "%muller%", false),
        ("Mu\u{308}ller", "müller", false),
        ("STRASSE", "Straße", false),
        ("ΟΔΟΣ", "οδος", false),
        ("ＡＢＣ ﬁne", "abc fine", false),
        ("hy\u{ad}phen", "hyphen", false),
        ("a\\.b’c", "a\\.b", false),
        ("good👍job", "👍", false),
        ("हिन्दी भाषा", "हिन्दी", true),
        ("我喜欢编程。", "编程", false),
        ("iPhone手机壳", "iphone 手机", false),
        ("コーヒーを飲む", "ｺｰﾋｰ", false),
        ("학교에서 공부", "학교", false),
    ] {
        let mut shards = english(&[text, "other 程编 교학"]);
        assert_eq!(shards.keys(query, "DIALECT 2"), "0", "{query} in {text}");
        let mut older =
            with_texts(Shards::with_rules(1, "SCHEMA t TEXT", TextRules::Ascii), &[text]);
        assert_eq!(older.keys(query, "DIALECT 2") == "0", is_found_by_older, "{query} in {text}");
    }
}

#[test]
fn a_text_that_is_not_utf_8_keeps_its_bytes() {
    let mut shards = english(&[]);
    shards.put("latin", &[("t", b"Herr M\xfcller")]);
    let found = shards.ask(
        Kind::Search,
        "herr $name",
        "NOCONTENT DIALECT 2 PARAMS 2 name",
        &[b"m\xfcller"],
    );
    assert_eq!(found.unwrap(), ["1", "latin"]);
}

#[test]
fn each_language_has_its_stems() {
    for (language, text, query) in [
        ("german", "Die Kinder spielen", "Kindern"),
        ("french", "les chevaux", "cheval"),
        ("spanish", "las canciones", "canción"),
        ("russian", "Книги на столе", "книгами"),
        ("greek", "οι άνθρωποι", "ανθρώπων"),
        ("turkish", "kitaplarımız", "kitap"),
    ] {
        let mut shards =
            with_texts(Shards::new(1, &format!("LANGUAGE {language} SCHEMA t TEXT")), &[text]);
        assert_eq!(shards.keys(query, ""), "0", "{language}");
        assert_eq!(shards.keys(query, "VERBATIM"), "", "{language}");
        assert_eq!(english(&[text]).keys(query, ""), "", "{language}");
    }
}

/// A panic in a stemmer would end the node. The words mix the letters of a language's script with those of other scripts.
#[test]
fn no_word_breaks_a_stemmer() {
    let refusal = english(&[]).ask(Kind::Search, "a", "LANGUAGE none", &[]).unwrap_err();
    let names = refusal.split_once("are ").unwrap().1.split(|it: char| !it.is_ascii_lowercase());
    let languages = Vec::from_iter(names.filter(|name| !name.is_empty()));
    assert!(languages.len() > 30, "{refusal}");
    let scripts = [
        'a'..='z',
        'à'..='ž',
        'ά'..='ώ',
        'а'..='ї',
        'ա'..='ֆ',
        'א'..='ײ',
        'ء'..='ی',
        'अ'..='्',
        'அ'..='்',
    ];
    let (scripts, rng) = (scripts.map(Vec::from_iter), &mut Rng::new(1));
    let mut text = String::new();
    for _ in 0..std::env::var("WORDS").map_or(2000, |it| it.parse().unwrap()) {
        let own = rng.index(scripts.len());
        for _ in 0..2 + rng.index(9) {
            let script = &scripts[if rng.index(12) == 0 { rng.index(scripts.len()) } else { own }];
            text.push(script[rng.index(script.len())]);
        }
        text.push(' ');
    }
    for language in languages {
        let mut shards =
            with_texts(Shards::new(1, &format!("LANGUAGE {language} SCHEMA t TEXT")), &[&text]);
        assert_eq!(shards.keys("*", ""), "0");
    }
}

#[test]
fn slop_and_order_bound_the_words_between_the_terms() {
    let mut shards =
        english(&["red lamp", "red desk lamp", "lamp red", "red big desk lamp red", "red chair"]);
    for (query, options, keys) in [
        ("red lamp", "", "0 1 2 3"),
        ("red lamp", "SLOP 0", "0 2 3"),
        ("red lamp", "SLOP 0 INORDER", "0"),
        ("red lamp", "SLOP 1 INORDER", "0 1"),
        ("red lamp", "INORDER SLOP -1", "0 1 3"),
        ("red (lamp|chair)", "SLOP 0 INORDER", "0 4"),
        ("red \"desk lamp\"", "SLOP 0 INORDER", "1"),
        ("(lamp red)=>{$slop: 0; $inorder: true}", "", "2 3"),
    ] {
        for dialect in [1, 2] {
            let mut found = Vec::from_iter(
                shards
                    .keys(query, &format!("{options} DIALECT {dialect}"))
                    .split(' ')
                    .map(String::from),
            );
            found.sort_unstable();
            assert_eq!(found.join(" "), keys, "{query} {options} in dialect {dialect}");
        }
    }
}

#[test]
fn the_text_fields_count_as_one_text_for_slop() {
    let mut shards = Shards::new(1, "SCHEMA a TEXT tag TAG b TEXT");
    shards.put("0", &[("a", b"red desk"), ("tag", b"x"), ("b", b"lamp")]);
    assert_eq!(
        ["SLOP 0", "SLOP 1 INORDER"].map(|options| shards.keys("red lamp", options)),
        ["", "0"]
    );
}

#[test]
fn scores_follow_the_formulas_of_the_scorers() {
    let mut shards = english(&["red red desk lamp", "chair", "red chair"]);
    let mut score = |query: &str, scorer: &str| {
        let reply = shards.ask(
            Kind::Search,
            query,
            &format!("NOCONTENT WITHSCORES INKEYS 1 0 SCORER {scorer}"),
            &[],
        );
        reply.map(|reply| reply[2].parse::<f64>().unwrap())
    };
    // One of three documents has `lamp`, and two have `red`. The two words are two places apart.
    let (lamp, red) = (4_f64.log2(), 2.5_f64.log2());
    let bm25 = score("lamp", "BM25STD").unwrap();
    for (query, scorer, expect) in [
        ("lamp", "TFIDF", lamp / 2.0),
        ("lamp", "TFIDF.DOCNORM", lamp / 4.0),
        ("red lamp", "TFIDF", (red + lamp / 2.0) / 2.0),
        ("lamp", "BM25", bm25),
        ("lamp", "BM25STD.TANH", (bm25 / 4.0).tanh()),
        ("lamp", "DOCSCORE", 1.0),
    ] {
        let found = score(query, scorer).unwrap();
        assert!((found - expect).abs() < 1e-12, "{scorer} of {query}: {found}, not {expect}");
    }
    assert!(score("lamp", "HAMMING").unwrap_err().contains("not supported"));
}

#[test]
fn highlights_surround_the_searched_words() {
    let mut shards = english(&["Reading lamps, and a “LAMP” for the desk. 我喜欢编程，程度"]);
    for (query, expect) in [
        ("lamp", "Reading [lamps], and a “[LAMP]” for the desk. 我喜欢编程，程度"),
        ("\"lamp desk\" -chair", "Reading lamps, and a “[LAMP]” for the [desk]. 我喜欢编程，程度"),
        ("rea* 编程", "[Reading] lamps, and a “LAMP” for the desk. 我喜欢[编程]，程度"),
    ] {
        let reply = shards.ask(Kind::Search, query, "HIGHLIGHT FIELDS 1 t TAGS [ ] DIALECT 2", &[]);
        assert_eq!(reply.unwrap(), ["1", "0", "t", expect]);
    }
}
