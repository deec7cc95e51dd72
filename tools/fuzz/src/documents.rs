//! The parsers of JSON and search, through the commands that use them.

use super::rig;

const DOCUMENT: &[u8] =
    br#"{"a":[1,2.5,{"a":"x","b":[true,null]}],"s":"red lamps","n":7,"v":[1,2]}"#;
const INDEXES: [&str; 2] = [
    "FT.CREATE j ON JSON SCHEMA $.s AS s TEXT $.n AS n NUMERIC $..a AS t TAG INDEXMISSING $.g AS g GEO \
     $.v AS v VECTOR HNSW 6 TYPE INT8 DIM 2 DISTANCE_METRIC COSINE",
    "FT.CREATE h SCHEMA s TEXT SORTABLE n NUMERIC t TAG INDEXMISSING g GEO v VECTOR FLAT 6 TYPE INT8 DIM 2 DISTANCE_METRIC L2",
];

fn words(line: &str) -> Vec<&[u8]> {
    line.split(' ').map(str::as_bytes).collect()
}

/// A path, NUL, and a value.
pub(crate) fn json(data: &[u8]) {
    let mut parts = data.splitn(2, |byte| *byte == 0);
    let (path, value) = (parts.next().unwrap_or_default(), parts.next().unwrap_or(b"1"));
    rig::with(|rig| {
        rig.call(&words(INDEXES[0]));
        rig.call(&[b"JSON.SET", b"d", b"$", DOCUMENT]);
        rig.call(&[b"JSON.GET", b"d", path]);
        for name in ["ARRAPPEND", "NUMMULTBY", "STRAPPEND", "ARRPOP", "MERGE", "SET"] {
            rig.call(&[format!("JSON.{name}").as_bytes(), b"d", path, value]);
        }
        rig.call(&words("FT.SEARCH j *"));
        rig.call(&[b"JSON.DEL", b"d", path]);
        if let Some(text) = rig.call(&words("JSON.GET d")).as_bytes() {
            rig.call(&[b"JSON.SET", b"copy", b"$", text]);
            assert_eq!(
                rig.call(&words("JSON.GET copy")).as_bytes(),
                Some(text),
                "printed text is read as the same value"
            );
        }
    });
}

pub(crate) fn json_seeds() -> Vec<Vec<u8>> {
    let seeds: [&[u8]; 5] = [
        b"$..a[0,-1,1:3:2]\0-1.5e3",
        b"$.a[?(@.a =~ \"^x+\" || !@.b && @ >= $.n)]\0{\"b\":null,\"c\":[{}]}",
        b".a[2]['b']\0\"\\u00e9\\ud83d\\ude00\\n\"",
        b"$..*\0[[9223372036854775807]]",
        b"$[\"s\",'n']\0 2",
    ];
    seeds.map(Vec::from).into()
}

/// A query, and then further words, each after a NUL.
pub(crate) fn search(data: &[u8]) {
    let rest = Vec::from_iter(data.split(|byte| *byte == 0).take(64));
    rig::with(|rig| {
        INDEXES.iter().for_each(|index| drop(rig.call(&words(index))));
        rig.call(&[b"JSON.SET", b"d", b"$", DOCUMENT]);
        rig.call(&words("HSET a s red-lamp n 1 t x,y g 13.4,52.5 v ab"));
        rig.call(&words("HSET b s lamps n -2.5 v cd"));
        for head in [
            "FT.SEARCH h",
            "FT.SEARCH j",
            "FT.AGGREGATE h",
            "FT.HYBRID h SEARCH",
            "FT.CREATE new",
            "FT.INFO new",
        ] {
            rig.call(&[&words(head)[..], &rest].concat());
        }
    });
}

pub(crate) fn search_seeds() -> Vec<Vec<u8>> {
    let seeds = [
        "(@s:(lamp | re*) -@t:{x\\-y | z*}) ~\"red lamp\" %lamb% w'l?m*';WITHSCORES;SORTBY;n;DESC;LIMIT;0;5;DIALECT;2",
        "(@n:[(0 +inf] | @n>=$n | ismissing(@t))=>[KNN 2 @v $v EF_RUNTIME 9 AS d];PARAMS;4;v;ab;n;1;DIALECT;2",
        "@g:[13 52 90 km] @v:[VECTOR_RANGE 9 $v]=>{$YIELD_DISTANCE_AS: d};PARAMS;2;v;ab;RETURN;3;$.a;AS;a;DIALECT;2",
        "*;LOAD;2;@n;@s;APPLY;format(\"%s\", substr(upper(@s), 1, -1));AS;u;FILTER;(@n ^ 2 % 3 > -1) && !exists(@u)",
        "*;LOAD;1;@n;APPLY;parsetime(timefmt(@n, \"%Y-%m-%d %j %-H %.3f %z\"), \"%Y-%m-%d %j %H %.3f %z\");AS;t",
        "*;GROUPBY;1;@t;REDUCE;QUANTILE;2;@n;0.5;REDUCE;FIRST_VALUE;3;@s;BY;@n;AS;f;SORTBY;2;@f;DESC;MAX;3;WITHCURSOR;COUNT;1",
        "lamp;SCORER;TFIDF;YIELD_SCORE_AS;a;VSIM;@v;$v;KNN;2;K;2;FILTER;1;@n>0;COMBINE;LINEAR;2;ALPHA;1;LOAD;1;@n;PARAMS;2;v;ab",
        "(red “lamp” 灯光)=>{$slop: 1};INORDER;LANGUAGE;greek;HIGHLIGHT;FIELDS;1;s;TAGS;<;>;RETURN;1;s;DIALECT;3",
        "*;APPLY;split(@t);AS;k;GROUPBY;2;@k;@k;REDUCE;TOLIST;1;@k;REDUCE;RANDOM_SAMPLE;2;@n;2;DIALECT;3",
        "ON;HASH;FILTER;@n>0;LANGUAGE;german;PREFIX;1;a;STOPWORDS;1;red;SCHEMA;s;TEXT;WEIGHT;2;v;VECTOR;HNSW;8;TYPE;UINT8;DIM;2;DISTANCE_METRIC;IP;M;4",
    ];
    seeds.map(|seed| seed.replace(';', "\0").into_bytes()).into()
}
