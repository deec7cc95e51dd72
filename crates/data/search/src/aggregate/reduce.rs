//! The functions of REDUCE. All of them are exact, also those that Redis estimates.
//!
//! Invariant: a result does not depend on the order in which rows are added and states are merged.

use std::collections::HashMap;

use foldhash::fast::RandomState;
use wire::varint::{put_bytes, put_u64, take_bytes, take_u64};

use crate::value::{Fields, Name, Value};
use crate::words::Words;
use crate::{Result, not_built, shown};

/// The place of a row among all rows: its key, or its position.
pub(super) type Rank = Box<[u8]>;

/// What a reducer keeps of the rows of one group.
#[derive(Debug)]
pub(super) enum State {
    Totals(Totals),
    Numbers(Vec<f64>),
    /// Each value with its first row.
    Distinct(HashMap<Value, Rank, RandomState>),
    /// The best few values, in their order.
    Picks(Vec<Pick>),
}

#[derive(Clone, Copy, Debug)]
pub(super) struct Totals {
    count: f64,
    sum: f64,
    /// The rounding errors of the sum, by Neumaier's method. With this correction, the order of the rows does not show in the result.
    error: f64,
    min: f64,
    max: f64,
}

#[derive(Debug)]
pub(super) struct Pick {
    order: Value,
    rank: Rank,
    value: Value,
}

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

    pub(super) fn begin(&self) -> State {
        match self.function {
            Function::Count | Function::Sum | Function::Min | Function::Max | Function::Average => {
                State::Totals(Totals::NONE)
            }
            Function::Deviation | Function::Quantile(_) => State::Numbers(Vec::new()),
            Function::CountDistinct | Function::List => State::Distinct(HashMap::default()),
            Function::First(_) | Function::Sample(_) => State::Picks(Vec::new()),
        }
    }

    /// Returns the bytes by which the state has grown.
    pub(super) fn add(&self, state: &mut State, rank: &[u8], row: &Fields) -> usize {
        let value = row.get(self.property);
        let mut offer = |rank, value, order: &Value| self.offer(state, rank, value, order);
        let values = value.elements().iter().filter(|value| !value.is_null());
        match self.function {
            Function::Count => offer(rank, &Value::Number(0.0), &Value::Null),
            Function::First(by) => {
                offer(rank, value, by.map_or(&Value::Null, |(key, _)| row.get(key)))
            }
            // A checksum in the place of chance, so that each layout of shards gives the same sample.
            Function::Sample(_) => {
                let order = Value::Number(wire::rdb::crc64(rank) as f64);
                values.map(|value| offer(rank, value, &order)).sum()
            }
            Function::List => values.map(|value| offer(rank, value, &Value::Null)).sum(),
            _ => values.map(|value| offer(&[], value, &Value::Null)).sum(),
        }
    }

    fn offer(&self, state: &mut State, rank: &[u8], value: &Value, order: &Value) -> usize {
        let bytes = size_of::<Rank>() + rank.len() + value.bytes();
        match state {
            State::Totals(totals) => {
                value.as_number().into_iter().for_each(|number| totals.merge(Totals::of(number)));
                0
            }
            State::Numbers(numbers) => {
                numbers.extend(value.as_number());
                size_of::<f64>()
            }
            State::Distinct(values) => match values.get_mut(value) {
                Some(first) => {
                    keep_first(first, rank);
                    0
                }
                None => {
                    values.insert(value.clone(), rank.into());
                    bytes
                }
            },
            State::Picks(picks) => {
                let count = if let Function::Sample(count) = self.function { count } else { 1 };
                let is_descending = matches!(self.function, Function::First(Some((_, true))));
                let at = picks.partition_point(|pick| {
                    let by_row = || (&*pick.rank, &pick.value).cmp(&(rank, value));
                    pick.order.sort(order, is_descending).then_with(by_row).is_le()
                });
                let has_room = picks.len() < count;
                if at < count {
                    picks.insert(
                        at,
                        Pick { order: order.clone(), rank: rank.into(), value: value.clone() },
                    );
                    picks.truncate(count);
                }
                if has_room { bytes + order.bytes() } else { 0 }
            }
        }
    }

    /// Adds the result of [`State::encode`]. Returns the bytes by which the state has grown. `None`: the input is malformed.
    pub(super) fn merge(&self, state: &mut State, input: &mut &[u8]) -> Option<usize> {
        if let State::Totals(totals) = state {
            let [count, sum, error, min, max] = [(); 5].map(|()| Value::decode(input)?.as_number());
            totals.merge(Totals { count: count?, sum: sum?, error: error?, min: min?, max: max? });
            return Some(0);
        }
        let count = take_u64(input)?;
        let merge = |_| {
            let (rank, value, order) =
                (take_bytes(input)?, Value::decode(input)?, Value::decode(input)?);
            let is_fit =
                matches!(self.function, Function::First(_)) || !matches!(value, Value::List(_));
            is_fit.then(|| self.offer(state, rank, &value, &order))
        };
        (0..count).map(merge).sum()
    }

    pub(super) fn finish(&self, state: State) -> Value {
        match (state, self.function) {
            (State::Totals(totals), function) => Value::Number(match function {
                _ if totals.count == 0.0 => 0.0,
                Function::Sum => totals.sum(),
                Function::Min => totals.min,
                Function::Max => totals.max,
                Function::Average => totals.sum() / totals.count,
                _ => totals.count,
            }),
            (State::Numbers(mut numbers), function) => {
                numbers.sort_unstable_by(f64::total_cmp);
                Value::Number(match function {
                    Function::Quantile(share) => {
                        let rank = (share * numbers.len() as f64).ceil() as usize;
                        numbers.get(rank.saturating_sub(1)).copied().unwrap_or(f64::NAN)
                    }
                    _ => deviation(&numbers),
                })
            }
            (State::Distinct(values), Function::List) => {
                let mut values =
                    Vec::from_iter(values.into_iter().map(|(value, rank)| (rank, value)));
                values.sort_unstable();
                Value::List(values.into_iter().map(|(_, value)| value).collect())
            }
            (State::Distinct(values), _) => Value::Number(values.len() as f64),
            (State::Picks(mut picks), Function::First(_)) => {
                picks.pop().map(|pick| pick.value).unwrap_or_default()
            }
            (State::Picks(picks), _) => {
                Value::List(picks.into_iter().map(|pick| pick.value).collect())
            }
        }
    }
}

pub(super) fn keep_first(first: &mut Rank, rank: &[u8]) {
    if *rank < **first {
        *first = rank.into();
    }
}

fn deviation(numbers: &[f64]) -> f64 {
    if numbers.len() < 2 {
        return 0.0;
    }
    let mean = numbers.iter().sum::<f64>() / numbers.len() as f64;
    (numbers.iter().map(|it| (it - mean).powi(2)).sum::<f64>() / (numbers.len() - 1) as f64).sqrt()
}

impl Totals {
    /// The least and the greatest of NaN and a number are that number.
    const NONE: Totals = Totals { count: 0.0, sum: 0.0, error: 0.0, min: f64::NAN, max: f64::NAN };

    fn of(number: f64) -> Totals {
        Totals { count: 1.0, sum: number, error: 0.0, min: number, max: number }
    }

    fn merge(&mut self, other: Totals) {
        let (large, small) = if self.sum.abs() < other.sum.abs() {
            (other.sum, self.sum)
        } else {
            (self.sum, other.sum)
        };
        self.count += other.count;
        self.sum = large + small;
        self.error += other.error + (large - self.sum + small);
        (self.min, self.max) = (self.min.min(other.min), self.max.max(other.max));
    }

    fn sum(&self) -> f64 {
        if self.sum.is_finite() { self.sum + self.error } else { self.sum }
    }
}

impl State {
    pub(super) fn encode(&self, out: &mut Vec<u8>) {
        let put = |out: &mut Vec<u8>, rank: &[u8], value: &Value, order: &Value| {
            put_bytes(out, rank);
            value.encode(out);
            order.encode(out);
        };
        match self {
            &State::Totals(Totals { count, sum, error, min, max }) => {
                [count, sum, error, min, max]
                    .into_iter()
                    .for_each(|it| Value::Number(it).encode(out));
            }
            State::Numbers(numbers) => {
                put_u64(out, numbers.len() as u64);
                numbers.iter().for_each(|it| put(out, &[], &Value::Number(*it), &Value::Null));
            }
            State::Distinct(values) => {
                put_u64(out, values.len() as u64);
                values.iter().for_each(|(value, rank)| put(out, rank, value, &Value::Null));
            }
            State::Picks(picks) => {
                put_u64(out, picks.len() as u64);
                picks.iter().for_each(|pick| put(out, &pick.rank, &pick.value, &pick.order));
            }
        }
    }
}
