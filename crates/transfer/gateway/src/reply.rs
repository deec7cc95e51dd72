//! The reply to a call that is on its way, and why there may be none.

use std::io;
use std::pin::Pin;
use std::task::{Context, Poll};

use serde::de::DeserializeOwned;
use tokio::sync::oneshot;

/// Why a call has no result. The texts are for users.
#[derive(Clone, PartialEq, Eq, Debug, thiserror::Error)]
pub enum Error {
    /// There is no connection, or it broke. The call may have been carried out.
    #[error("{0}")]
    Unreachable(String),
    /// The other end has answered with an error.
    #[error("{0}")]
    Refused(String),
}

/// The error text for a request that only a later version knows.
pub(crate) const UNKNOWN_REQUEST: &str = "the gateway does not know this request";

impl Error {
    /// Whether a gateway or a master is too old for the call.
    pub fn is_unknown_call(&self) -> bool {
        matches!(self, Error::Refused(why) if why == UNKNOWN_REQUEST || why.contains("invalid call"))
    }

    pub(crate) fn closed() -> Error {
        Error::Unreachable("the connection was closed".to_owned())
    }
}

impl From<io::Error> for Error {
    fn from(error: io::Error) -> Error {
        match error.kind() {
            io::ErrorKind::UnexpectedEof => Error::closed(),
            _ => Error::Unreachable(error.to_string()),
        }
    }
}

pub(crate) type Replier = oneshot::Sender<Result<Vec<u8>, Error>>;

/// A call that is sent whether or not its reply is awaited.
#[derive(Debug)]
pub struct Pending(oneshot::Receiver<Result<Vec<u8>, Error>>);

impl Pending {
    pub(crate) fn new() -> (Replier, Pending) {
        let (replier, reply) = oneshot::channel();
        (replier, Pending(reply))
    }

    /// Waits for a reply in JSON.
    pub async fn json<T: DeserializeOwned>(self) -> Result<T, Error> {
        serde_json::from_slice(&self.await?)
            .map_err(|error| Error::Refused(format!("the reply is not readable: {error}")))
    }
}

impl Future for Pending {
    type Output = Result<Vec<u8>, Error>;

    fn poll(mut self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<Self::Output> {
        Pin::new(&mut self.0).poll(context).map(|reply| reply.unwrap_or(Err(Error::closed())))
    }
}
