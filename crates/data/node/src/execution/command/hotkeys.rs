//! HOTKEYS: starts, stops and shows a recording of the keys that cost the most.

use std::time::Duration;

use base::number::parse_i64;
use base::{Slot, SlotSet};
use wire::resp::reply::ErrorReply;

use super::{Args, Binding, CmdResult, Handler, NodeContext};
use crate::context::top_keys::recording::{Options, Recording};
use crate::policies::sharding::Sharding;

pub(crate) const COMMANDS: &[Binding] = &[
    ("hotkeys|get", Handler::Node(get)),
    ("hotkeys|reset", Handler::Node(reset)),
    ("hotkeys|start", Handler::Node(start)),
    ("hotkeys|stop", Handler::Node(stop)),
];

fn active<'a>(cx: &'a mut NodeContext<'_>) -> Option<&'a mut Recording> {
    cx.node.top_keys.recording.as_deref_mut().filter(|recording| recording.is_active())
}

/// `HOTKEYS START METRICS count [CPU] [NET] [COUNT k] [DURATION seconds] [SAMPLE ratio] [SLOTS count slot ...]`
fn start(cx: &mut NodeContext<'_>, args: &Args<'_>) -> CmdResult {
    if active(cx).is_some() {
        return Err(ErrorReply::new("ERR hotkey tracking session already in progress").into());
    }
    let sharding = cx.node.sharding.as_deref().filter(|_| !cx.command.session.is_proxied);
    cx.node.top_keys.recording = Some(Recording::start(parse(args, sharding)?));
    cx.command.reply.ok();
    Ok(())
}

fn parse(args: &Args<'_>, sharding: Option<&Sharding>) -> Result<Options, ErrorReply> {
    if args.len() < 4 || !args.is(2, "METRICS") {
        return Err(ErrorReply::new("ERR METRICS parameter is required"));
    }
    let mut at = 4 + up_to(args, 3, 2, "ERR METRICS count must be > 0 and <= 2")?;
    if at > args.len() {
        return Err(ErrorReply::new(
            "ERR METRICS count does not match number of metric types provided",
        ));
    }
    let has = |metric| match (4..at).filter(|at| args.is(*at, metric)).count() {
        2 => Err(ErrorReply::from(format!("ERR METRICS {metric} defined more than once!"))),
        count => Ok(count == 1),
    };
    let (has_cpu, has_net) = (has("CPU")?, has("NET")?);
    if !has_cpu && !has_net {
        return Err(ErrorReply::new("ERR METRICS no valid metrics passed. Supported: CPU|NET"));
    }
    let mut options =
        Options { has_cpu, has_net, keys_max: 10, duration: None, sample_ratio: 1, slots: None };
    while at < args.len() {
        let number = |max, error| up_to(args, at + 1, max, error);
        if args.is(at, "COUNT") {
            options.keys_max = number(64, "ERR COUNT must be between 1 and 64")?;
        } else if args.is(at, "DURATION") {
            let seconds = number(1_000_000, "ERR DURATION must be between 1 and 1000000")?;
            options.duration = Some(Duration::from_secs(seconds as u64));
        } else if args.is(at, "SAMPLE") {
            options.sample_ratio = number(i32::MAX as usize, "ERR SAMPLE ratio must be positive")?;
        } else if args.is(at, "SLOTS") {
            let sharding = sharding
                .ok_or(ErrorReply::new("ERR SLOTS parameter cannot be used in non-cluster mode"))?;
            let rest = args.len().saturating_sub(at + 2);
            let count = number(rest, "ERR SLOTS count does not match the number of slots")?;
            let slots = args.iter_from(at + 2).take(count).map(|text| own_slot(text, sharding));
            options.slots = Some(slots.collect::<Result<_, _>>()?);
            at += count;
        } else {
            return Err(ErrorReply::SYNTAX);
        }
        at += 2;
    }
    Ok(options)
}

/// The argument as a number from 1 to `max`.
fn up_to(args: &Args<'_>, at: usize, max: usize, error: &'static str) -> Result<usize, ErrorReply> {
    let number = parse_i64(args.get(at).ok_or(ErrorReply::SYNTAX)?);
    let number = number.and_then(|number| usize::try_from(number).ok());
    number.filter(|number| (1..=max).contains(number)).ok_or(ErrorReply::new(error))
}

fn own_slot(text: &[u8], sharding: &Sharding) -> Result<Slot, ErrorReply> {
    let slot = parse_i64(text).and_then(|number| Slot::new(number.try_into().ok()?));
    match slot.ok_or(ErrorReply::new("ERR Invalid or out of range slot"))? {
        slot if sharding.slots().contains(slot) => Ok(slot),
        slot => Err(format!("ERR slot {} not handled by this node", slot.get()).into()),
    }
}

fn stop(cx: &mut NodeContext<'_>, _: &Args<'_>) -> CmdResult {
    match active(cx) {
        Some(recording) => {
            recording.stop();
            cx.command.reply.ok();
        }
        None => cx.command.reply.null(),
    }
    Ok(())
}

fn reset(cx: &mut NodeContext<'_>, _: &Args<'_>) -> CmdResult {
    if active(cx).is_some() {
        let text = "ERR hotkey tracking session in progress, stop tracking first";
        return Err(ErrorReply::new(text).into());
    }
    cx.node.top_keys.recording = None;
    cx.command.reply.ok();
    Ok(())
}

fn get(cx: &mut NodeContext<'_>, _: &Args<'_>) -> CmdResult {
    let Some(recording) = &cx.node.top_keys.recording else {
        cx.command.reply.null();
        return Ok(());
    };
    let served = cx.node.sharding.as_ref().map_or_else(SlotSet::all, |it| it.slots().clone());
    cx.command.reply.array(1);
    recording.write(&mut cx.command.reply, &served);
    Ok(())
}
