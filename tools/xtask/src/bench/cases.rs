//! What is measured: requests, and under which circumstances they come.
//!
//! ```text
//!   Family   the words of a request, and what must be there for it
//!   Case     a family; connections, pipeline, TLS       = a row of the table
//! ```

use std::fmt;

/// Stands for a random number in the words of a request, as in redis-benchmark.
const NUMBER: &str = "__rand_int__";
/// Stands for the value.
const VALUE: &str = "{value}";
/// Stands for a value of 16 KiB.
const LARGE_VALUE: &str = "{16K}";

const STRING: &str = "key:64:__rand_int__";
const SET_STRING: &[&str] = &["SET", STRING, VALUE];
const LARGE_STRING: &str = "key:16K:__rand_int__";
const SET_LARGE: &[&str] = &["SET", LARGE_STRING, LARGE_VALUE];

/// Circumstances of the usual row.
const CONNECTIONS: usize = 50;
pub(super) const VALUE_BYTES: usize = 64;
const PIPELINES: [usize; 3] = [1, 16, 64];

/// GET and SET are also measured with these numbers of connections.
const MANY_CONNECTIONS: [usize; 3] = [1, 500, 5000];

/// Requests that prepare a measurement, or clean up after it.
#[derive(Debug)]
pub(super) struct Step {
    pub(super) words: &'static [&'static str],
    pub(super) count: Count,
}

#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(super) enum Count {
    Once,
    /// For each number that a request may have.
    Numbers,
    /// As many as the measurement makes.
    Requests,
}

/// Requests of one kind.
#[derive(Debug)]
pub(super) struct Family {
    pub(super) name: &'static str,
    words: &'static [&'static str],
    /// Follow ten times, and then those at the end.
    ten_times: &'static [&'static str],
    end: &'static [&'static str],
    /// Made once, and left there.
    pub(super) data: Option<Step>,
    /// Made before each measurement.
    pub(super) before: Option<Step>,
    /// Removes what a measurement leaves.
    pub(super) after: Option<Step>,
    pub(super) only_reads: bool,
    /// Numbers are below this.
    numbers_max: u64,
}

const NONE: Family = Family {
    name: "",
    words: &[],
    ten_times: &[],
    end: &[],
    data: None,
    before: None,
    after: None,
    only_reads: false,
    numbers_max: u64::MAX,
};
const READ: Family = Family { only_reads: true, ..NONE };
const LARGE: Family = Family {
    data: Some(Step { words: SET_LARGE, count: Count::Numbers }),
    numbers_max: 1000,
    ..READ
};

const STRINGS: Option<Step> = Some(Step { words: SET_STRING, count: Count::Numbers });
const ZSET: Option<Step> =
    Some(Step { words: &["ZADD", "zset", NUMBER, "member:__rand_int__"], count: Count::Numbers });
const HASH: Option<Step> =
    Some(Step { words: &["HSET", "hash", "field:__rand_int__", VALUE], count: Count::Numbers });

/// Where redis-benchmark has a test of that name, the request is the same.
static FAMILIES: [Family; 21] = [
    Family { name: "GET", words: &["GET", STRING], data: STRINGS, ..READ },
    Family { name: "SET", words: SET_STRING, data: STRINGS, ..NONE },
    Family {
        name: "INCR",
        words: &["INCR", "counter:__rand_int__"],
        data: Some(Step { words: &["INCR", "counter:__rand_int__"], count: Count::Numbers }),
        ..NONE
    },
    Family {
        name: "LPUSH",
        words: &["LPUSH", "list", VALUE],
        after: Some(Step { words: &["UNLINK", "list"], count: Count::Once }),
        ..NONE
    },
    Family {
        name: "RPOP",
        words: &["RPOP", "queue"],
        before: Some(Step { words: &["LPUSH", "queue", VALUE], count: Count::Requests }),
        after: Some(Step { words: &["UNLINK", "queue"], count: Count::Once }),
        ..NONE
    },
    Family {
        name: "HSET",
        words: &["HSET", "hash", "field:__rand_int__", VALUE],
        data: HASH,
        ..NONE
    },
    Family { name: "HGET", words: &["HGET", "hash", "field:__rand_int__"], data: HASH, ..READ },
    Family {
        name: "SADD",
        words: &["SADD", "set", "member:__rand_int__"],
        data: Some(Step { words: &["SADD", "set", "member:__rand_int__"], count: Count::Numbers }),
        ..NONE
    },
    Family {
        name: "ZADD",
        words: &["ZADD", "zset", NUMBER, "member:__rand_int__"],
        data: ZSET,
        ..NONE
    },
    Family { name: "ZRANGE", words: &["ZRANGE", "zset", "0", "9"], data: ZSET, ..READ },
    Family {
        name: "LRANGE_100",
        words: &["LRANGE", "range", "0", "99"],
        data: Some(Step { words: &["RPUSH", "range", VALUE], count: Count::Numbers }),
        numbers_max: 1000,
        ..READ
    },
    Family { name: "MSET", words: &["MSET"], ten_times: &[STRING, VALUE], data: STRINGS, ..NONE },
    Family { name: "MGET", words: &["MGET"], ten_times: &[STRING], data: STRINGS, ..READ },
    Family {
        name: "XADD",
        words: &["XADD", "stream", "*", "field", VALUE],
        after: Some(Step { words: &["UNLINK", "stream"], count: Count::Once }),
        ..NONE
    },
    // Keys that expire make other commands slower, so they do not stay.
    Family {
        name: "EXPIRE",
        words: &["EXPIRE", "expiring:__rand_int__", "1000000"],
        before: Some(Step {
            words: &["SET", "expiring:__rand_int__", VALUE],
            count: Count::Numbers,
        }),
        after: Some(Step { words: &["UNLINK", "expiring:__rand_int__"], count: Count::Numbers }),
        numbers_max: 100_000,
        ..NONE
    },
    Family {
        name: "EVAL",
        words: &["EVAL", "return redis.call('GET', KEYS[1])", "1", STRING],
        data: STRINGS,
        ..READ
    },
    Family {
        name: "MULTI",
        words: &["MULTI"],
        ten_times: &[";", "SET", STRING, VALUE],
        end: &[";", "EXEC"],
        data: STRINGS,
        ..NONE
    },
    Family { name: "PFADD", words: &["PFADD", "hll", NUMBER], ..NONE },
    Family { name: "BITCOUNT_16K", words: &["BITCOUNT", LARGE_STRING], ..LARGE },
    Family { name: "GET_16K", words: &["GET", LARGE_STRING], ..LARGE },
    Family { name: "SET_16K", words: SET_LARGE, only_reads: false, ..LARGE },
];

/// A row of the table.
#[derive(Clone, Copy, Debug)]
pub(super) struct Case {
    pub(super) family: &'static Family,
    pub(super) pipeline: usize,
    pub(super) connections: usize,
    pub(super) is_tls: bool,
}

/// Which rows are wanted.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(super) enum Preset {
    All,
    /// One row or two for each thing that a user may ask about.
    Table,
    /// What takes five minutes.
    Quick,
}

fn filled(word: &str) -> String {
    match word {
        VALUE => "v".repeat(VALUE_BYTES),
        LARGE_VALUE => "v".repeat(16 << 10),
        _ => word.to_owned(),
    }
}

impl Step {
    pub(super) fn request(&self) -> Vec<String> {
        self.words.iter().copied().map(filled).collect()
    }
}

impl Case {
    fn usual(family: &'static Family, pipeline: usize) -> Case {
        Case { family, pipeline, connections: CONNECTIONS, is_tls: false }
    }

    /// The words of a request.
    pub(super) fn words(&self) -> Vec<String> {
        let Family { words, ten_times, end, .. } = self.family;
        let all = words.iter().chain(ten_times.iter().cycle().take(10 * ten_times.len()));
        all.chain(end.iter()).copied().map(filled).collect()
    }

    /// How many different numbers the requests have, where `keys` are wanted.
    pub(super) fn numbers(&self, keys: u64) -> u64 {
        keys.min(self.family.numbers_max)
    }

    /// Whether redis-benchmark can do it, and is not busy with other things than requests.
    pub(super) fn fits_redis_benchmark(&self) -> bool {
        let is_one_command = self.family.end.is_empty();
        is_one_command && !self.is_tls && self.connections <= 500
    }

    /// What is not as usual.
    pub(super) fn circumstances(&self) -> String {
        let mut parts = Vec::new();
        if self.connections != CONNECTIONS {
            let plural = if self.connections == 1 { "" } else { "s" };
            parts.push(format!("{} connection{plural}", self.connections));
        }
        if self.is_tls {
            parts.push("TLS".to_owned());
        }
        parts.join(", ")
    }

    fn is_in(&self, preset: Preset) -> bool {
        let is_plain = self.circumstances().is_empty();
        let is_simple = matches!(self.family.name, "GET" | "SET");
        let is_long = matches!(self.family.name, "EVAL" | "MULTI");
        match preset {
            Preset::All => true,
            Preset::Table if matches!(self.family.name, "GET_16K" | "SET_16K") => {
                self.pipeline == 1
            }
            Preset::Table if is_plain => {
                is_simple || self.pipeline == 16 || is_long && self.pipeline == 1
            }
            Preset::Table => self.connections == 500 || self.is_tls && self.pipeline == 1,
            Preset::Quick if is_plain => {
                is_simple && self.pipeline < 64
                    || matches!(self.family.name, "INCR" | "LPUSH" | "HSET" | "ZADD")
                        && self.pipeline == 16
            }
            Preset::Quick => self.connections == 500 && self.family.name == "GET",
        }
    }
}

/// `SET, pipeline 16, TLS`
impl fmt::Display for Case {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}, pipeline {}", self.family.name, self.pipeline)?;
        match self.circumstances() {
            usual if usual.is_empty() => Ok(()),
            others => write!(f, ", {others}"),
        }
    }
}

/// The rows of a preset whose names have this word, or one of several words between `|`.
pub(super) fn cases(preset: Preset, only: Option<&str>) -> Vec<Case> {
    let only = only.unwrap_or_default().to_lowercase();
    let is_wanted = |case: &Case| {
        case.is_in(preset)
            && only.split('|').any(|word| case.to_string().to_lowercase().contains(word))
    };
    all().into_iter().filter(is_wanted).collect()
}

/// The same cases, those together that need the same data.
pub(super) fn by_data(cases: &[Case]) -> Vec<Vec<Case>> {
    let data = |case: &Case| case.family.data.as_ref().map(Step::request);
    let mut groups: Vec<Vec<Case>> = Vec::new();
    for case in cases {
        match groups.iter_mut().find(|group| data(&group[0]) == data(case)) {
            Some(group) => group.push(*case),
            None => groups.push(vec![*case]),
        }
    }
    groups
}

/// The usual rows of GET and SET.
pub(super) fn simple(pipelines: &[usize]) -> Vec<Case> {
    let families = FAMILIES[..2].iter();
    families.flat_map(|family| pipelines.iter().map(move |at| Case::usual(family, *at))).collect()
}

fn all() -> Vec<Case> {
    let mut cases: Vec<Case> = FAMILIES
        .iter()
        .flat_map(|family| PIPELINES.map(|pipeline| Case::usual(family, pipeline)))
        .collect();
    for case in simple(&[1]) {
        cases.extend(MANY_CONNECTIONS.map(|connections| Case { connections, ..case }));
    }
    cases.extend(simple(&[1, 16]).into_iter().map(|case| Case { is_tls: true, ..case }));
    cases
}

#[cfg(test)]
mod tests {
    use super::*;

    fn names(preset: Preset, only: &str) -> Vec<String> {
        cases(preset, Some(only)).iter().map(Case::to_string).collect()
    }

    #[test]
    fn rows_are_found_by_a_word() {
        assert_eq!(
            names(Preset::All, "set, pipeline 16, tls"),
            ["SET, pipeline 16, TLS"],
            "a word may have spaces"
        );
        assert_eq!(names(Preset::Table, "multi"), ["MULTI, pipeline 1", "MULTI, pipeline 16"]);
        assert_eq!(
            names(Preset::Table, "connections"),
            ["GET, pipeline 1, 500 connections", "SET, pipeline 1, 500 connections"]
        );
        assert_eq!(cases(Preset::Quick, None).len(), 9);
    }

    #[test]
    fn requests_have_their_values() {
        let case = |name: &str| {
            let family = FAMILIES.iter().find(|family| family.name == name).unwrap();
            Case::usual(family, 1)
        };
        assert_eq!(case("SET").words(), ["SET", STRING, "v".repeat(VALUE_BYTES).as_str()]);
        assert_eq!(case("MGET").words().len(), 11);
        assert_eq!(case("MULTI").words().iter().filter(|word| *word == ";").count(), 11);
        assert!(case("MSET").fits_redis_benchmark() && !case("MULTI").fits_redis_benchmark());
    }

    #[test]
    fn rows_with_the_same_data_are_measured_together() {
        let groups = by_data(&cases(Preset::Quick, None));
        let names = |group: &Vec<Case>| {
            group.iter().map(|case| case.family.name).collect::<Vec<_>>().join(" ")
        };
        let groups: Vec<String> = groups.iter().map(names).collect();
        assert_eq!(groups, ["GET GET SET SET GET", "INCR", "LPUSH", "HSET", "ZADD"]);
    }
}
