//! The process: reads a `MigrationWork` from each line of its input, and writes its progress as lines.

use std::io::{self, BufRead, Write};
use std::sync::mpsc::{Receiver, channel};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::thread;
use std::time::Duration;

use api::{MigrationGoal, MigrationWork};
use remote::Signals;

use super::Halt;
use super::backlog::Backlog;
use super::context::Context;
use super::session::Session;

const PAUSE_MIN: Duration = Duration::from_millis(20);
const PAUSE_MAX: Duration = Duration::from_secs(1);

/// The signals of the present session.
#[derive(Clone, Default)]
struct SharedSignals(Arc<Mutex<Arc<Signals>>>);

impl SharedSignals {
    fn lock(&self) -> MutexGuard<'_, Arc<Signals>> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

/// Copies keys as `input` orders, until the input ends.
pub fn run_migration(
    input: impl BufRead,
    mut output: impl Write + Send + 'static,
) -> io::Result<()> {
    let ((send, orders), signals) = (channel(), SharedSignals::default());
    let shared = signals.clone();
    thread::Builder::new()
        .name("migration".to_owned())
        .spawn(move || obey(orders, &shared, &mut output))?;
    let mut former: Option<MigrationWork> = None;
    for line in input.lines() {
        let work: MigrationWork = serde_json::from_str(&line?)?;
        // The lock keeps a session from beginning between these steps.
        let signals = signals.lock();
        if former.as_ref().is_some_and(|former| needs_new_session(former, &work)) {
            signals.cancel();
        }
        send.send(former.insert(work).clone())
            .map_err(|_| io::Error::other("its thread has ended"))?;
    }
    Ok(())
}

/// A drain that is given up also ends the session: the fence must be lifted even while a master hangs.
fn needs_new_session(former: &MigrationWork, next: &MigrationWork) -> bool {
    let (former, next) = (&former.order, &next.order);
    let masters =
        [former, next].map(|it| Vec::from_iter(it.masters.iter().map(|it| (&it.node, it.epoch))));
    former.ticket != next.ticket
        || former.server != next.server
        || former.options != next.options
        || masters[0] != masters[1]
        || former.goal == MigrationGoal::Drain && former.number != next.number
}

fn obey(orders: Receiver<MigrationWork>, shared: &SharedSignals, output: &mut dyn Write) {
    let Ok(work) = orders.recv() else { return };
    let mut backlog = Backlog::load(&work.file);
    let (mut context, mut pause) = (Context::new(work, orders, output), PAUSE_MIN);
    loop {
        let signals = Arc::new(Signals::default());
        let mut current = shared.lock();
        if context.check_orders().is_err() {
            pause = PAUSE_MIN;
        }
        *current = Arc::clone(&signals);
        drop(current);
        let Err(halt) = Session::run(&mut context, &mut backlog, &signals);
        let halt = if signals.is_cancelled() { Halt::Reordered } else { halt };
        signals.cancel();
        let is_reordered = matches!(halt, Halt::Reordered);
        pause = if context.progress.problem.is_some() && !is_reordered {
            PAUSE_MAX.min(pause * 2)
        } else {
            PAUSE_MIN
        };
        context.note_halt(halt);
        context.report(&backlog);
        if !is_reordered {
            backlog.save(&context.work.file);
            thread::sleep(pause);
        }
    }
}
