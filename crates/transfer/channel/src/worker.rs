//! The process: reads a `ChannelWork` from each line of its input, and writes the states of its channels as lines.

use std::cell::RefCell;
use std::collections::BTreeMap;
use std::io::{self, BufRead, Write};
use std::rc::Rc;
use std::thread;
use std::time::Duration;

use api::ChannelWork;
use base::clock::unix_ms;
use protocol::global::{ChannelPhase, ChannelState, GlobalAccess, MemberId, Target};
use tokio::sync::watch;
use tokio::task::{JoinHandle, LocalSet, spawn_local};
use tokio::time::{sleep, timeout};

use crate::channel::Channel;
use crate::copy::SlotCopy;
use crate::past;
use crate::source::Source;
use crate::status::Status;
use crate::throttle::Throttle;

const REPORT_EVERY: Duration = Duration::from_millis(200);
/// A report does not wait longer for the master.
const OUTLET_MAX: Duration = Duration::from_millis(500);

/// Runs channels as `input` orders, until the input ends.
pub fn run(input: impl BufRead + Send + 'static, output: impl Write) -> io::Result<()> {
    let (orders, ordered) = watch::channel(None);
    thread::Builder::new().name("orders".to_owned()).spawn(move || {
        for line in input.lines().map_while(Result::ok) {
            match serde_json::from_str::<ChannelWork>(&line) {
                Ok(work) => _ = orders.send_replace(Some(work)),
                Err(error) => tracing::error!(%error, "an order is not readable"),
            }
        }
    })?;
    let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build()?;
    let result = LocalSet::new().block_on(&runtime, obey(ordered, output));
    // A read may wait for a store.
    runtime.shutdown_background();
    result
}

async fn obey(
    mut ordered: watch::Receiver<Option<ChannelWork>>,
    mut output: impl Write,
) -> io::Result<()> {
    let (mut worker, mut reported) = (None::<Worker>, None);
    loop {
        tokio::select! {
            changed = ordered.changed() => {
                let Ok(Some(work)) = changed.map(|()| ordered.borrow_and_update().clone()) else {
                    return Ok(());
                };
                let kept = worker.take().filter(|worker| worker.is_for(&work));
                worker.insert(kept.map_or_else(|| Worker::new(&work), Ok)?).obey(&work);
            }
            () = sleep(REPORT_EVERY) => {}
        }
        let Some(worker) = &worker else { continue };
        let states = Some(worker.states().await);
        if states != reported {
            serde_json::to_writer(&mut output, &states)?;
            output.write_all(b"\n")?;
            output.flush()?;
            reported = states;
        }
    }
}

/// Is aborted when it is dropped.
struct Task(JoinHandle<()>);

impl Drop for Task {
    fn drop(&mut self) {
        self.0.abort();
    }
}

/// A channel as it was ordered. It has no task while it is paused.
struct Running {
    target: Target,
    throttle: Rc<Throttle>,
    status: Rc<RefCell<Status>>,
    _task: Option<Task>,
    /// Only the channel of the own writes has this task.
    _check: Option<Task>,
}

struct Worker {
    source: Rc<Source>,
    access: GlobalAccess,
    /// By target and origin.
    channels: BTreeMap<(MemberId, MemberId), Running>,
    copy: Option<(Target, Task)>,
    copy_held_by: Rc<RefCell<Option<String>>>,
    _following: Task,
}

impl Worker {
    fn new(work: &ChannelWork) -> io::Result<Worker> {
        let source = Source::new(work.source.clone(), work.order.own).map_err(io::Error::other)?;
        let source = Rc::new(source);
        let followed = Rc::clone(&source);
        Ok(Worker {
            source,
            access: work.order.access.clone(),
            channels: BTreeMap::new(),
            copy: None,
            copy_held_by: Rc::default(),
            _following: Task(spawn_local(async move { followed.follow().await })),
        })
    }

    fn is_for(&self, work: &ChannelWork) -> bool {
        (&self.source.place, self.source.own, &self.access)
            == (&work.source, work.order.own, &work.order.access)
    }

    /// Leaves alone each channel whose target is as before.
    fn obey(&mut self, work: &ChannelWork) {
        let (order, mut before) = (&work.order, std::mem::take(&mut self.channels));
        for target in &order.targets {
            let mut throttle = Rc::new(Throttle::new(target.bytes_per_second));
            let origins = std::iter::once(&order.own).chain(&order.relayed);
            for &origin in origins.filter(|origin| **origin != target.member) {
                let running = match before.remove(&(target.member, origin)) {
                    Some(running) if running.target == *target => running,
                    old => {
                        let new = || Status { stable: work.stable, ..Status::default() };
                        let status = old.map_or_else(|| Rc::new(new().into()), |old| old.status);
                        self.begin(target, origin, throttle, status)
                    }
                };
                throttle = Rc::clone(&running.throttle);
                self.channels.insert((target.member, origin), running);
            }
        }
        if self.copy.as_ref().map(|(donor, _)| donor) != order.donor.as_ref() {
            self.copy_held_by = Rc::default();
            self.copy = order.donor.clone().map(|donor| {
                let copy = SlotCopy {
                    source: Rc::clone(&self.source),
                    donor: donor.clone(),
                    access: self.access.clone(),
                    held_by: Rc::clone(&self.copy_held_by),
                };
                (donor, Task(spawn_local(copy.run())))
            });
        }
    }

    fn begin(
        &self,
        target: &Target,
        origin: MemberId,
        throttle: Rc<Throttle>,
        status: Rc<RefCell<Status>>,
    ) -> Running {
        status.borrow_mut().stop();
        let channel = Channel {
            source: Rc::clone(&self.source),
            origin,
            target: target.clone(),
            access: self.access.clone(),
            throttle: Rc::clone(&throttle),
            status: Rc::clone(&status),
            waiting: RefCell::default(),
        };
        let task = (!target.is_paused).then(|| Task(spawn_local(channel.run())));
        let check = (origin == self.source.own).then(|| {
            let source = Rc::clone(&self.source);
            Task(spawn_local(past::check(source, target.clone(), self.access.clone())))
        });
        Running { target: target.clone(), throttle, status, _task: task, _check: check }
    }

    async fn states(&self) -> Vec<ChannelState> {
        let mut states: Vec<ChannelState> = Vec::new();
        for (_, running) in self.channels.iter().filter(|(key, _)| key.1 == self.source.own) {
            states.push(self.state(running).await);
        }
        for ((to, _), relay) in self.channels.iter().filter(|(key, _)| key.1 != self.source.own) {
            let why = relay.status.borrow().phase().1;
            let why = why.map(|why| format!("the writes of a removed region: {why}"));
            if let Some(state) = states.iter_mut().find(|state| state.to == *to) {
                state.held_by = state.held_by.take().or(why);
            }
        }
        if let Some((donor, _)) = &self.copy {
            if states.iter().all(|state| state.to != donor.member) {
                states.push(ChannelState::new(donor.member, ChannelPhase::CatchingUp));
            }
            for state in states.iter_mut().filter(|state| state.to == donor.member) {
                state.copy_held_by.clone_from(&self.copy_held_by.borrow());
            }
        }
        states
    }

    async fn state(&self, Running { target, status, .. }: &Running) -> ChannelState {
        let mut state = ChannelState::new(target.member, ChannelPhase::Paused);
        if !target.is_paused {
            (state.phase, state.held_by) = status.borrow().phase();
        }
        if let Some(why) = &self.source.head.borrow().held_by
            && state.phase < ChannelPhase::Paused
        {
            (state.phase, state.held_by) = (ChannelPhase::CatchingUp, Some(why.clone()));
        }
        let mut oldest = None;
        if state.phase == ChannelPhase::Streaming {
            for in_flight in status.borrow().in_flight.values() {
                state.lag_ops += in_flight.writes;
                state.lag_bytes += in_flight.bytes;
                oldest = oldest.into_iter().chain(in_flight.oldest).min();
            }
        } else {
            let (stamp, complete_at) = status.borrow().complete();
            oldest = Some(complete_at).filter(|at| at.0 > 0);
            let outlet = timeout(OUTLET_MAX, self.source.outlet(self.source.own, stamp)).await;
            if let Ok(Ok(outlet)) = outlet {
                (state.lag_ops, state.lag_bytes) = (outlet.ops, outlet.bytes);
                oldest = oldest.filter(|_| outlet.ops > 0);
            }
        }
        state.lag_ms = oldest.map_or(0, |at| unix_ms().0.saturating_sub(at.0));
        let status = status.borrow();
        ChannelState { sent_ops: status.sent_ops, sent_bytes: status.sent_bytes, ..state }
    }
}
