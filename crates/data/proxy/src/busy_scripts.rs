//! The scripts that coordinators have run for a long time. SCRIPT KILL and FUNCTION KILL end these scripts.

use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Mutex, PoisonError, Weak};

#[derive(Debug)]
pub(crate) struct BusyScript {
    is_function: bool,
    is_killed: AtomicBool,
}

impl BusyScript {
    pub(crate) fn is_killed(&self) -> bool {
        self.is_killed.load(Ordering::Relaxed)
    }
}

#[derive(Debug, Default)]
pub(crate) struct BusyScripts(Mutex<Vec<Weak<BusyScript>>>);

impl BusyScripts {
    /// Lists a script until the returned value is dropped.
    pub(crate) fn add(&self, is_function: bool) -> Arc<BusyScript> {
        let script = Arc::new(BusyScript { is_function, is_killed: AtomicBool::new(false) });
        let mut all = self.0.lock().unwrap_or_else(PoisonError::into_inner);
        all.retain(|it| it.strong_count() > 0);
        all.push(Arc::downgrade(&script));
        script
    }

    /// Kills all functions, or all other scripts. Returns their number.
    pub(crate) fn kill(&self, is_function: bool) -> usize {
        let all = self.0.lock().unwrap_or_else(PoisonError::into_inner);
        let scripts =
            all.iter().filter_map(Weak::upgrade).filter(|it| it.is_function == is_function);
        scripts.inspect(|it| it.is_killed.store(true, Ordering::Relaxed)).count()
    }
}
