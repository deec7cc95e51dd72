//! The answers of a replica to its master: acknowledgements and promises.
//!
//! The executor sends an acknowledgement itself, without waiting. A thread sends promises and the bytes that the socket has
//! refused. That thread also repeats the last acknowledgement each second, so a busy executor keeps its link.

use std::io::{self, Write as _};
use std::net::Shutdown;
use std::sync::{Arc, Mutex};
use std::thread;
use std::time::Duration;

use base::Tick;
use net::WriteHalf;
use wire::frame::{Ack, Frame};

use crate::feed::Feed;
use crate::link::lock;

const REPEAT: Duration = Duration::from_secs(1);

/// The answers of one link, over one connection after the other.
#[derive(Debug, Default)]
pub(crate) struct Acks(Mutex<State>);

#[derive(Debug, Default)]
struct State {
    ack: Ack,
    /// The promise that was requested at this time is given, and not sent yet.
    promised: Option<Tick>,
    connection: Option<Arc<Feed<WriteHalf>>>,
}

impl Acks {
    pub(crate) fn newest(&self) -> Ack {
        lock(&self.0).ack
    }

    pub(crate) fn acknowledge(&self, ack: Ack) {
        let mut state = lock(&self.0);
        state.ack = ack;
        let Some(connection) = &state.connection else { return };
        connection.serve(|output| {
            let mut bytes = Vec::new();
            Frame::Ack(ack).encode(&mut bytes);
            output.cork();
            let written = output.write_all(&bytes);
            // After an error the thread meets that error as well.
            output.uncork().unwrap_or(false) && written.is_ok()
        });
    }

    /// Sends the promise that was requested at `at`, by the master's clock.
    pub(crate) fn promise(&self, at: Tick) {
        let mut state = lock(&self.0);
        state.promised = Some(at);
        state.connection.iter().for_each(|connection| connection.call());
    }

    /// Answers over `output` until [`Acks::disconnect`].
    pub(crate) fn connect(self: &Arc<Acks>, mut output: WriteHalf) -> io::Result<()> {
        let (acks, feed) = (Arc::clone(self), Arc::new(Feed::new()));
        lock(&self.0).connection = Some(Arc::clone(&feed));
        thread::Builder::new().name("link-acks".to_owned()).spawn(move || {
            while let Some(bytes) = acks.take_message(&feed) {
                if output.write_all(&bytes).is_err() {
                    // The link thread meets the same error when it reads.
                    let _ = output.socket().shutdown(Shutdown::Both);
                    return;
                }
                output = feed.lend(output, REPEAT);
            }
        })?;
        Ok(())
    }

    pub(crate) fn disconnect(&self) {
        if let Some(connection) = lock(&self.0).connection.take() {
            connection.call();
        }
    }

    /// `None`: the connection of `feed` has ended.
    fn take_message(&self, feed: &Arc<Feed<WriteHalf>>) -> Option<Vec<u8>> {
        let mut state = lock(&self.0);
        state.connection.as_ref().filter(|present| Arc::ptr_eq(present, feed))?;
        let mut bytes = Vec::new();
        Frame::Ack(state.ack).encode(&mut bytes);
        if let Some(at) = state.promised.take() {
            Frame::Promise { at }.encode(&mut bytes);
        }
        Some(bytes)
    }
}
