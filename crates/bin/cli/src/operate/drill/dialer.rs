//! Connects to all endpoints at the same time, so that one whose packets vanish does not delay the search for the master.

use std::io;
use std::net::{SocketAddr, TcpStream};
use std::thread::{self, JoinHandle};
use std::time::Duration;

pub(super) fn connect(endpoint: &str, patience: Duration) -> io::Result<TcpStream> {
    let address: SocketAddr = endpoint.parse().map_err(io::Error::other)?;
    TcpStream::connect_timeout(&address, patience)
}

/// Has at most one attempt under way for each endpoint.
pub(super) struct Dialer<'a> {
    attempts: Vec<(&'a str, Option<JoinHandle<io::Result<TcpStream>>>)>,
    patience: Duration,
    /// The endpoint whose attempt is looked at first.
    next: usize,
    has_begun: bool,
}

impl<'a> Dialer<'a> {
    /// An attempt is given up after `patience`.
    pub(super) fn new(endpoints: &'a [String], patience: Duration) -> Dialer<'a> {
        let attempts = endpoints.iter().map(|endpoint| (endpoint.as_str(), None)).collect();
        Dialer { attempts, patience, next: 0, has_begun: false }
    }

    /// Starts attempts, waits for `pause`, and returns the failures and at most one connection, which comes last.
    ///
    /// The first round tries only the first endpoint. Later the endpoints take turns.
    pub(super) fn round(&mut self, pause: Duration) -> Vec<(&'a str, io::Result<TcpStream>)> {
        let (patience, count) = (self.patience, self.attempts.len());
        if !std::mem::replace(&mut self.has_begun, true)
            && let Some((first, _)) = self.attempts.first()
        {
            self.next = 1;
            return vec![(first, connect(first, patience))];
        }
        for (endpoint, attempt) in &mut self.attempts {
            let endpoint = (*endpoint).to_owned();
            attempt.get_or_insert_with(|| thread::spawn(move || connect(&endpoint, patience)));
        }
        thread::sleep(pause);
        let mut outcomes = Vec::new();
        for index in (self.next..self.next + count).map(|index| index % count) {
            let (endpoint, attempt) = &mut self.attempts[index];
            let Some(ended) = attempt.take_if(|attempt| attempt.is_finished()) else { continue };
            let outcome = ended.join().expect("connecting does not panic");
            let is_connected = outcome.is_ok();
            outcomes.push((*endpoint, outcome));
            if is_connected {
                // The other connections would be stale when this one fails.
                self.attempts.iter_mut().for_each(|(_, attempt)| *attempt = None);
                self.next = index + 1;
                break;
            }
        }
        outcomes
    }
}

#[cfg(test)]
mod tests {
    use std::net::TcpListener;

    use testkit::needs::needs;
    use testkit::network::Network;
    use testkit::wait::eventually;

    use super::*;

    #[test]
    fn an_endpoint_whose_packets_vanish_delays_no_other() {
        let Some(network) = needs("network namespaces", Network::make(3)) else { return };
        let endpoints = [0, 1, 2].map(|host| format!("{}:1", network.address(host)));
        let _master = network.on(2, || TcpListener::bind(&endpoints[2])).unwrap();
        network.cut(0, 1);
        let found = network.on(0, || {
            let mut dialer = Dialer::new(&endpoints, Duration::from_secs(3600));
            eventually("a connection", || {
                let mut outcomes = dialer.round(Duration::from_millis(5)).into_iter();
                outcomes.find_map(|(endpoint, stream)| stream.is_ok().then_some(endpoint))
            })
        });
        assert_eq!(found, endpoints[2]);
    }
}
