//! A small server: it stands for a shard, and for the one node with whose answers those of all shards are compared.

use std::collections::{BTreeMap, BTreeSet};

use base::number::{format_double, parse_cursor, parse_double, parse_i64};
use base::{Slot, SlotSet};
use catalog::Args;
use catalog::combine::{Takes, Weighting, intersection_limit, zero_if_nan};
use catalog::routing::slot_of_scan;
use wire::hyperloglog as sketch;
use wire::resp::reply::{ErrorReply, Protocol, ReplyWriter};
use wire::resp::request::{Progress, RequestLimits, RequestParser};

#[derive(Clone, PartialEq, Debug)]
pub(super) enum Value {
    Text(Vec<u8>),
    Set(BTreeSet<Vec<u8>>),
    Scored(BTreeMap<Vec<u8>, f64>),
}

#[derive(Clone, PartialEq, Debug, Default)]
pub(super) struct Server {
    pub(super) keys: BTreeMap<Vec<u8>, Value>,
    /// Slots that it serves. Only SCAN looks at them.
    pub(super) slots: SlotSet,
    /// Commands since MULTI.
    queue: Option<Vec<Vec<u8>>>,
    /// Random keys that were drawn.
    draws: usize,
}

type Outcome = Result<(), ErrorReply>;

impl Server {
    pub(super) fn of(slots: SlotSet) -> Server {
        Server { slots, ..Server::default() }
    }

    /// The replies to all commands of a request, and their number.
    pub(super) fn ask(&mut self, request: &[u8], protocol: Protocol) -> (Vec<u8>, usize) {
        let (mut rest, mut out, mut count) = (request.to_vec(), Vec::new(), 0);
        while !rest.is_empty() {
            let mut parser = RequestParser::new();
            let parsed = parser.parse(&mut rest, &RequestLimits::default()).unwrap();
            let Progress::Request { consumed } = parsed else { panic!("cut off: {rest:?}") };
            let args = Args::new(&rest[..consumed], parser.args());
            self.take(&args, &mut ReplyWriter::new(&mut out, protocol));
            rest.drain(..consumed);
            count += 1;
        }
        (out, count)
    }

    fn take(&mut self, args: &Args<'_>, reply: &mut ReplyWriter<'_>) {
        let mut request = Vec::new();
        wire::resp::response::encode_command(&mut request, &args.from(0));
        if args.is(0, "MULTI") {
            self.queue = Some(Vec::new());
            reply.ok();
        } else if args.is(0, "EXEC") {
            let queue = self.queue.take().expect("behind MULTI");
            reply.array(queue.len());
            for request in queue {
                let (replies, _) = self.ask(&request, reply.protocol());
                reply.buffer().extend_from_slice(&replies);
            }
        } else if let Some(queue) = &mut self.queue {
            queue.push(request);
            reply.simple("QUEUED");
        } else {
            let before = reply.buffer().len();
            if let Err(error) = self.run(args, reply) {
                reply.buffer().truncate(before);
                reply.error(&error);
            }
        }
    }

    fn run(&mut self, args: &Args<'_>, reply: &mut ReplyWriter<'_>) -> Outcome {
        let name = String::from_utf8_lossy(args.key(0)).to_lowercase();
        match name.as_str() {
            "get" => match self.keys.get(args.key(1)) {
                None => reply.null(),
                Some(Value::Text(text)) => reply.bulk(text),
                Some(_) => return Err(ErrorReply::WRONG_TYPE),
            },
            "mget" => {
                reply.array(args.len() - 1);
                for key in args.iter_from(1) {
                    match self.keys.get(key) {
                        Some(Value::Text(text)) => reply.bulk(text),
                        _ => reply.null(),
                    }
                }
            }
            "mset" => {
                for at in (1..args.len()).step_by(2) {
                    let value = Value::Text(args.key(at + 1).to_vec());
                    self.keys.insert(args.key(at).to_vec(), value);
                }
                reply.ok();
            }
            "del" | "unlink" => {
                reply.count(
                    args.iter_from(1).filter(|key| self.keys.remove(*key).is_some()).count(),
                );
            }
            "exists" | "touch" => {
                reply.count(args.iter_from(1).filter(|key| self.keys.contains_key(*key)).count());
            }
            "dbsize" => reply.count(self.keys.len()),
            "keys" => {
                reply.array(self.keys.len());
                self.keys.keys().for_each(|key| reply.bulk(key));
            }
            "randomkey" => {
                self.draws += 1;
                match self.keys.keys().nth(self.draws % self.keys.len().max(1)) {
                    Some(key) => reply.bulk(key),
                    None => reply.null(),
                }
            }
            "scan" => self.scan(args, reply)?,
            "sadd" => self.sadd(args, reply)?,
            "zadd" => self.zadd(args, reply)?,
            "pfadd" | "pfcount" | "pfmerge" => self.sketches(&name, args, reply)?,
            _ if name.starts_with('s') => self.sets(&name, args, reply)?,
            _ => self.scored(&name, args, reply)?,
        }
        Ok(())
    }

    /// Two keys a call; positions are numbers in their slot.
    fn scan(&self, args: &Args<'_>, reply: &mut ReplyWriter<'_>) -> Outcome {
        let cursor = parse_cursor(args.key(1)).unwrap();
        let slot = slot_of_scan(catalog::find(b"scan").unwrap(), args);
        let slot = slot.expect("a proxy scans all shards");
        if !self.slots.contains(slot) {
            return Err(format!("MOVED {} 127.0.0.1:1", slot.get()).into());
        }
        let end = self.slots.first_missing(slot).map(Slot::cursor);
        let mut places: Vec<(u64, &Vec<u8>)> = Vec::new();
        let mut by_slot: BTreeMap<Slot, u64> = BTreeMap::new();
        for key in self.keys.keys() {
            let position = by_slot.entry(Slot::of(key)).or_default();
            places.push((Slot::of(key).cursor() + (*position << 20), key));
            *position += 1;
        }
        places.sort_unstable();
        places.retain(|(place, _)| *place >= cursor && end.is_none_or(|end| *place < end));
        let next = places.get(2).map_or(end.unwrap_or(0), |(place, _)| *place);
        places.truncate(2);
        reply.array(2);
        reply.bulk(next.to_string().as_bytes());
        reply.array(places.len());
        places.into_iter().for_each(|(_, key)| reply.bulk(key));
        Ok(())
    }

    fn sadd(&mut self, args: &Args<'_>, reply: &mut ReplyWriter<'_>) -> Outcome {
        let empty = || Value::Set(BTreeSet::new());
        let value = self.keys.entry(args.key(1).to_vec()).or_insert_with(empty);
        let Value::Set(set) = value else { return Err(ErrorReply::WRONG_TYPE) };
        reply.count(args.iter_from(2).filter(|member| set.insert(member.to_vec())).count());
        Ok(())
    }

    fn zadd(&mut self, args: &Args<'_>, reply: &mut ReplyWriter<'_>) -> Outcome {
        let empty = || Value::Scored(BTreeMap::new());
        let value = self.keys.entry(args.key(1).to_vec()).or_insert_with(empty);
        let Value::Scored(scores) = value else { return Err(ErrorReply::WRONG_TYPE) };
        let before = scores.len();
        for at in (2..args.len()).step_by(2) {
            let score = parse_double(args.key(at)).ok_or(ErrorReply::NOT_A_FLOAT)?;
            scores.insert(args.key(at + 1).to_vec(), score);
        }
        reply.count(scores.len() - before);
        Ok(())
    }

    /// `[target] [numkeys] key ...`: the keys, and what stands behind them.
    fn sources<'a>(name: &str, args: &Args<'a>) -> (Vec<&'a [u8]>, usize) {
        let at = if name.ends_with("store") { 2 } else { 1 };
        if name.starts_with('s') && name != "sintercard" {
            return (args.from(at), args.len());
        }
        let count = usize::try_from(parse_i64(args.key(at)).unwrap()).unwrap();
        (args.iter_from(at + 1).take(count).collect(), at + 1 + count)
    }

    fn store(&mut self, key: &[u8], value: Value, members: usize, reply: &mut ReplyWriter<'_>) {
        self.keys.remove(key);
        if members > 0 {
            self.keys.insert(key.to_vec(), value);
        }
        reply.count(members);
    }

    fn sets(&mut self, name: &str, args: &Args<'_>, reply: &mut ReplyWriter<'_>) -> Outcome {
        let (keys, next) = Server::sources(name, args);
        let set = |key: &&[u8]| match self.keys.get(*key) {
            None => Ok(BTreeSet::new()),
            Some(Value::Set(set)) => Ok(set.clone()),
            Some(_) => Err(ErrorReply::WRONG_TYPE),
        };
        let sets: Vec<BTreeSet<Vec<u8>>> = keys.iter().map(set).collect::<Result<_, _>>()?;
        let joined = sets.into_iter().reduce(|all, set| match name {
            _ if name.contains("union") => &all | &set,
            _ if name.contains("inter") => &all & &set,
            _ => &all - &set,
        });
        let members = joined.unwrap_or_default();
        if name.ends_with("store") {
            let count = members.len();
            self.store(args.key(1), Value::Set(members), count, reply);
        } else if name.ends_with("card") {
            reply.count(members.len().min(intersection_limit(args, next)?));
        } else {
            reply.set(members.len());
            members.iter().for_each(|member| reply.bulk(member));
        }
        Ok(())
    }

    fn scored(&mut self, name: &str, args: &Args<'_>, reply: &mut ReplyWriter<'_>) -> Outcome {
        let (keys, next) = Server::sources(name, args);
        let scores = |key: &&[u8]| match self.keys.get(*key) {
            None => Ok(BTreeMap::new()),
            Some(Value::Scored(scores)) => Ok(scores.clone()),
            Some(Value::Set(set)) => Ok(set.iter().map(|member| (member.clone(), 1.0)).collect()),
            Some(Value::Text(_)) => Err(ErrorReply::WRONG_TYPE),
        };
        let sets: Vec<BTreeMap<Vec<u8>, f64>> =
            keys.iter().map(scores).collect::<Result<_, _>>()?;
        let (stores, counts) = (name.ends_with("store"), name.ends_with("card"));
        let takes = Takes { weights: !name.contains("diff"), with_scores: !stores };
        let weighting = if counts {
            Weighting::even(keys.len())
        } else {
            Weighting::parse(args, next, keys.len(), takes)?
        };
        let limit = if counts { intersection_limit(args, next)? } else { usize::MAX };
        let members = combined(name, &sets, &weighting);
        if stores {
            let count = members.len();
            let scores = members.into_iter().map(|(score, member)| (member, score)).collect();
            self.store(args.key(1), Value::Scored(scores), count, reply);
        } else if counts {
            reply.count(members.len().min(limit));
        } else {
            write_members(reply, &members, weighting.with_scores);
        }
        Ok(())
    }

    fn sketches(&mut self, name: &str, args: &Args<'_>, reply: &mut ReplyWriter<'_>) -> Outcome {
        let elements = if name == "pfadd" { 2 } else { args.len() };
        let mut registers = Box::new([0; sketch::REGISTERS]);
        for key in args.iter_from(1).take(elements - 1) {
            match self.keys.get(key) {
                None => {}
                Some(Value::Text(text)) => {
                    sketch::encoding(text).ok_or(sketch::NOT_A_SKETCH)?;
                    sketch::merge(&mut registers, text)?;
                }
                Some(_) => return Err(ErrorReply::WRONG_TYPE),
            }
        }
        for element in args.iter_from(elements) {
            let (index, rank) = sketch::place(element);
            registers[index] = rank.max(registers[index]);
        }
        if name == "pfcount" {
            reply.integer(sketch::count_registers(&registers).cast_signed());
            return Ok(());
        }
        let mut text = sketch::empty();
        for (index, rank) in registers.iter().enumerate().filter(|(_, rank)| **rank > 0) {
            sketch::raise(&mut text, index, *rank, 3000)?;
        }
        self.keys.insert(args.key(1).to_vec(), Value::Text(text));
        if name == "pfadd" {
            reply.integer(1)
        } else {
            reply.ok()
        }
        Ok(())
    }
}

/// Member by member, in the order of a sorted set.
fn combined(
    name: &str,
    sets: &[BTreeMap<Vec<u8>, f64>],
    weighting: &Weighting,
) -> Vec<(f64, Vec<u8>)> {
    let is_difference = name.contains("diff");
    let mut order: Vec<usize> = (0..sets.len()).collect();
    if !is_difference {
        order.sort_by_key(|index| sets[*index].len());
    }
    let names: BTreeSet<&Vec<u8>> = sets.iter().flat_map(BTreeMap::keys).collect();
    let score = |member: &Vec<u8>| {
        let having: Vec<usize> =
            order.iter().copied().filter(|index| sets[*index].contains_key(member)).collect();
        let is_member = match name {
            _ if name.contains("union") => true,
            _ if is_difference => having == [0],
            _ => having.len() == sets.len(),
        };
        let weighted = having.iter().map(|index| sets[*index][member] * weighting.weights[*index]);
        let first = weighted.clone().take(1).map(zero_if_nan);
        // A union has no numbers that are none; an intersection only not as the first one.
        let is_union = name.contains("union");
        let others =
            weighted.skip(1).map(|score| if is_union { zero_if_nan(score) } else { score });
        first.chain(others).reduce(|a, b| weighting.aggregate.of(a, b)).filter(|_| is_member)
    };
    let found = names.into_iter().filter_map(|member| Some((score(member)?, member.clone())));
    let mut members: Vec<(f64, Vec<u8>)> = found.collect();
    members.sort_by(|a, b| a.partial_cmp(b).expect("no score is NaN"));
    members
}

fn write_members(reply: &mut ReplyWriter<'_>, members: &[(f64, Vec<u8>)], with_scores: bool) {
    let is_flat = reply.protocol() == Protocol::Resp2;
    reply.array(members.len() * if with_scores && is_flat { 2 } else { 1 });
    for (score, member) in members {
        if with_scores && !is_flat {
            reply.array(2);
        }
        reply.bulk(member);
        if with_scores {
            reply.double_text(&format_double(*score));
        }
    }
}
