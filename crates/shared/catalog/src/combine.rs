//! What stands behind the keys of ZUNION, SINTERCARD and their relatives: how their sets are to be combined.

use base::number::parse_i64;
use wire::resp::reply::ErrorReply;

use crate::Args;

/// How the scores of one member become one score.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Aggregate {
    Sum,
    Min,
    Max,
    /// The sum of the weights of the sets that have the member.
    Count,
}

impl Aggregate {
    /// The contribution of one set to the score of a member.
    pub fn weigh(self, score: f64, weight: f64) -> f64 {
        if self == Aggregate::Count { weight } else { score * weight }
    }

    pub fn of(self, a: f64, b: f64) -> f64 {
        match self {
            // inf - inf counts 0.
            Aggregate::Sum | Aggregate::Count => zero_if_nan(a + b),
            Aggregate::Min => a.min(b),
            Aggregate::Max => a.max(b),
        }
    }
}

pub fn zero_if_nan(value: f64) -> f64 {
    if value.is_nan() { 0.0 } else { value }
}

/// How sorted sets are combined.
#[derive(Clone, PartialEq, Debug)]
pub struct Weighting {
    /// One a key.
    pub weights: Vec<f64>,
    pub aggregate: Aggregate,
    pub with_scores: bool,
}

/// What a command takes behind its keys.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct Takes {
    /// WEIGHTS and AGGREGATE: all but the difference.
    pub weights: bool,
    /// WITHSCORES: all that reply with members.
    pub with_scores: bool,
}

impl Weighting {
    /// What holds without options: all keys count the same.
    pub fn even(keys: usize) -> Weighting {
        Weighting { weights: vec![1.0; keys], aggregate: Aggregate::Sum, with_scores: false }
    }

    /// `[WEIGHTS weight ...] [AGGREGATE SUM|MIN|MAX|COUNT] [WITHSCORES]` from argument `at` to the end, behind so many keys.
    pub fn parse(
        args: &Args<'_>,
        mut at: usize,
        keys: usize,
        takes: Takes,
    ) -> Result<Weighting, ErrorReply> {
        let mut weighting = Weighting::even(keys);
        while at < args.len() {
            let left = args.len() - at - 1;
            if takes.weights && args.is(at, "WEIGHTS") && left >= keys {
                for (weight, position) in weighting.weights.iter_mut().zip(at + 1..) {
                    *weight = args
                        .float(position)
                        .map_err(|_| ErrorReply::new("ERR weight value is not a float"))?;
                }
                at += keys;
            } else if takes.weights && args.is(at, "AGGREGATE") && left >= 1 {
                weighting.aggregate = match () {
                    () if args.is(at + 1, "SUM") => Aggregate::Sum,
                    () if args.is(at + 1, "MIN") => Aggregate::Min,
                    () if args.is(at + 1, "MAX") => Aggregate::Max,
                    () if args.is(at + 1, "COUNT") => Aggregate::Count,
                    () => return Err(ErrorReply::SYNTAX),
                };
                at += 1;
            } else if takes.with_scores && args.is(at, "WITHSCORES") {
                weighting.with_scores = true;
            } else {
                return Err(ErrorReply::SYNTAX);
            }
            at += 1;
        }
        Ok(weighting)
    }
}

/// The tail `[LIMIT limit] ...` of SINTERCARD and ZINTERCARD from argument `from` on; 0 is none.
pub fn intersection_limit(args: &Args<'_>, from: usize) -> Result<usize, ErrorReply> {
    let mut limit = usize::MAX;
    for at in (from..args.len()).step_by(2) {
        if !args.is(at, "LIMIT") || at + 1 == args.len() {
            return Err(ErrorReply::SYNTAX);
        }
        let given = parse_i64(args.key(at + 1)).and_then(|limit| usize::try_from(limit).ok());
        limit = match given.ok_or(ErrorReply::new("ERR LIMIT can't be negative"))? {
            0 => usize::MAX,
            limit => limit,
        };
    }
    Ok(limit)
}
