//! What every change needs besides the database it changes.

use base::buffer::{Buffer, SHARED_BYTES_MIN, Shared};

use crate::access::Clocks;
use crate::graveyard::Graveyard;
use crate::slots::ELEMENTS_SAMPLED;
use crate::snapshot::Capture;
use crate::thresholds::Thresholds;
use crate::value::Body;

/// The parts of a [`Store`](crate::Store) that its databases share.
#[derive(Debug)]
pub(crate) struct Environment {
    pub(crate) thresholds: Thresholds,
    pub(crate) clocks: Clocks,
    pub(crate) capture: Capture,
    pub(crate) graveyard: Graveyard,
    /// See [`Store::offer`](crate::Store::offer).
    pub(crate) offered: Option<Shared>,
}

impl Environment {
    /// As [`Body::string`], but shares an offered buffer instead of copying it.
    #[inline]
    pub(crate) fn string<'a>(&self, bytes: &'a [u8]) -> Body<'a> {
        if bytes.len() >= SHARED_BYTES_MIN
            && let Some(shared) = self.offered.as_ref().and_then(|offered| offered.adopt(bytes))
        {
            return Body::Large(Box::new(Buffer::Shared(shared)));
        }
        Body::string(bytes)
    }

    /// Frees a value, in the background if that takes long.
    pub(crate) fn bury(&self, body: Option<Body<'static>>) {
        if let Some(body) = body
            && body.is_dear_to_free()
        {
            let bytes = body.memory_bytes(ELEMENTS_SAMPLED);
            self.graveyard.bury(body, 1, bytes);
        }
    }
}
