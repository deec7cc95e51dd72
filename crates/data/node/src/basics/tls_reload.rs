//! `tls-auto-reload-interval`: a thread reads the certificates again, so that the executor does not wait for the disk.

use std::thread::{self, JoinHandle};

use base::Tick;
use net::{TlsAcceptor, TlsError, TlsOptions};
use tracing::warn;

use crate::basics::config::Settings;

#[derive(Debug, Default)]
pub(crate) struct TlsReload {
    began: Tick,
    /// The options with which `reading` began.
    options: TlsOptions,
    reading: Option<JoinHandle<Result<TlsAcceptor, TlsError>>>,
}

impl TlsReload {
    /// Starts a reload when the interval has passed, and returns the result of a finished reload.
    pub(crate) fn poll(&mut self, settings: &Settings, now: Tick) -> Option<TlsAcceptor> {
        if let Some(reading) = self.reading.take_if(|reading| reading.is_finished()) {
            let loaded = reading.join().ok()?;
            let loaded =
                loaded.inspect_err(|error| warn!(%error, "the certificates were not reloaded"));
            return loaded.ok().filter(|_| self.options == settings.tls);
        }
        let interval = settings.tls_reload_seconds;
        if interval > 0 && self.reading.is_none() && now.since(self.began).as_secs() >= interval {
            (self.began, self.options) = (now, settings.tls.clone());
            let (thread, options) =
                (thread::Builder::new().name("tls-reload".into()), settings.tls.clone());
            self.reading = thread.spawn(move || TlsAcceptor::load(&options)).ok();
        }
        None
    }
}
