//! The functions of REDUCE. All of them are exact, also those that Redis estimates.

use std::collections::HashSet;

use crate::value::{Fields, Name, Value};
use crate::words::Words;
use crate::{Result, error, not_built, shown};

#[derive(Debug)]
pub(super) struct Reducer<'a> {
    function: Function<'a>,
    /// Empty for COUNT.
    property: &'a [u8],
    pub(super) name: Name,
}

#[derive(Clone, Copy, Debug)]
enum Function<'a> {
    Count,
    CountDistinct,
    Sum,
    Min,
    Max,
    Average,
    Deviation,
    Quantile(f64),
    List,
    /// By this property, which may descend.
    First(Option<(&'a [u8], bool)>),
    Sample(usize),
}

const FUNCTIONS: [(&str, Function<'_>); 12] = [
    ("COUNT", Function::Count),
    ("COUNT_DISTINCT", Function::CountDistinct),
    ("COUNT_DISTINCTISH", Function::CountDistinct),
    ("SUM", Function::Sum),
    ("MIN", Function::Min),
    ("MAX", Function::Max),
    ("AVG", Function::Average),
    ("STDDEV", Function::Deviation),
    ("QUANTILE", Function::Quantile(0.0)),
    ("TOLIST", Function::List),
    ("FIRST_VALUE", Function::First(None)),
    ("RANDOM_SAMPLE", Function::Sample(0)),
];

fn without_at(word: &[u8]) -> &[u8] {
    word.strip_prefix(b"@").unwrap_or(word)
}

impl<'a> Reducer<'a> {
    /// `function count argument... [AS name]`
    pub(super) fn parse(words: &mut Words<'a, 'a>) -> Result<Reducer<'a>> {
        let word = words.word("REDUCE")?;
        let mut function = Words(&[word])
            .choice(&FUNCTIONS)
            .ok_or_else(|| not_built(format_args!("the reducer `{}`", shown(word))))?;
        let list = words.list("REDUCE")?;
        let mut arguments = Words(list);
        let property = if let Function::Count = function {
            &[]
        } else {
            without_at(arguments.word("REDUCE")?)
        };
        match &mut function {
            Function::Quantile(share) => *share = arguments.float("QUANTILE", 0.0..=1.0)?,
            Function::Sample(count) => *count = arguments.count("RANDOM_SAMPLE", 0..=1000)?,
            Function::First(order) if arguments.eat("BY") => {
                let key = without_at(arguments.word("BY")?);
                *order =
                    Some((key, arguments.choice(&[("ASC", false), ("DESC", true)]) == Some(true)));
            }
            _ => {}
        }
        if !arguments.is_empty() {
            return arguments.unknown();
        }
        // Clients rely on the name that Redis makes up.
        let list = Vec::from_iter(list.iter().map(|word| without_at(word))).join(&b',');
        let made_up = [b"__generated_alias", word, &list].concat().to_ascii_lowercase();
        Ok(Reducer {
            function,
            property,
            name: if words.eat("AS") { words.word("AS")?.into() } else { made_up.into() },
        })
    }

    pub(super) fn properties(&self) -> impl Iterator<Item = &'a [u8]> + use<'a> {
        let key =
            if let Function::First(Some((key, _))) = self.function { Some(key) } else { None };
        (!matches!(self.function, Function::Count)).then_some(self.property).into_iter().chain(key)
    }

    /// `rows` is not empty.
    pub(super) fn reduce(&self, rows: &[&Fields]) -> Result<Value> {
        let values =
            || rows.iter().map(|row| row.get(self.property)).filter(|value| !value.is_null());
        let numbers = || values().filter_map(Value::as_number);
        let mean = || numbers().sum::<f64>() / numbers().count().max(1) as f64;
        Ok(Value::Number(match self.function {
            Function::Count => rows.len() as f64,
            Function::CountDistinct => values().collect::<HashSet<_>>().len() as f64,
            Function::Sum => numbers().sum(),
            Function::Min => numbers().reduce(f64::min).unwrap_or(0.0),
            Function::Max => numbers().reduce(f64::max).unwrap_or(0.0),
            Function::Average => mean(),
            Function::Deviation => {
                let (mean, count) = (mean(), numbers().count());
                if count < 2 {
                    0.0
                } else {
                    (numbers().map(|it| (it - mean).powi(2)).sum::<f64>() / (count - 1) as f64)
                        .sqrt()
                }
            }
            Function::Quantile(share) => {
                let mut sorted = Vec::from_iter(numbers());
                sorted.sort_unstable_by(f64::total_cmp);
                let rank = (share * sorted.len() as f64).ceil() as usize;
                sorted.get(rank.saturating_sub(1)).copied().unwrap_or(f64::NAN)
            }
            Function::List => {
                let mut seen = HashSet::new();
                return list_of(values().filter(|value| seen.insert(*value)));
            }
            // Evenly spread over the rows, so that each shard layout gives the same sample.
            Function::Sample(count) => {
                return list_of(
                    values().step_by((values().count() / count.max(1)).max(1)).take(count),
                );
            }
            Function::First(None) => return Ok(rows[0].get(self.property).clone()),
            Function::First(Some((key, is_descending))) => {
                let first = rows.iter().min_by(|a, b| a.get(key).sort(b.get(key), is_descending));
                return Ok(first.map_or(Value::Null, |row| row.get(self.property).clone()));
            }
        }))
    }
}

fn list_of<'v>(values: impl Iterator<Item = &'v Value>) -> Result<Value> {
    let copy = |value: &Value| {
        if let Value::List(_) = value {
            Err(error("a list cannot be part of a list"))
        } else {
            Ok(value.clone())
        }
    };
    values.map(copy).collect::<Result<_>>().map(Value::List)
}
