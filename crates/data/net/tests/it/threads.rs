//! Sockets move to I/O threads and back without losing, repeating or reordering a byte.

use std::io::{Read as _, Write as _};
use std::net::{Shutdown, TcpStream};
use std::thread;

use net::{Backend, Event, Token};
use testkit::random::Random;

use super::{Bench, PATIENCE, is_ended};

impl Bench {
    fn lent(&self) -> Vec<usize> {
        self.driver.thread_stats().map(|thread| thread.connections).collect()
    }

    /// Each client sends a byte, and gets the byte back.
    fn round(&mut self, clients: &mut [(TcpStream, Token)]) {
        for (client, _) in &mut *clients {
            client.write_all(b"x").unwrap();
        }
        for (client, token) in clients {
            self.events.clear();
            let input = self.until_input(*token, 1);
            self.send(*token, &input);
            while !self.driver.is_flushed(*token) {
                self.driver.wait(Some(PATIENCE), &mut self.events).unwrap();
            }
            client.read_exact(&mut [0]).unwrap();
        }
    }

    fn with_lent_socket() -> (Bench, TcpStream, Token) {
        let mut bench = Bench::new(Backend::Threads);
        let mut clients = [bench.connect()];
        bench.driver.keep_input(clients[0].1);
        bench.round(&mut clients);
        assert_eq!(bench.lent(), [1]);
        let [(client, token)] = clients;
        (bench, client, token)
    }
}

#[test]
fn sockets_move_to_threads_under_load_and_return_without_load() {
    let mut bench = Bench::new(Backend::Epoll);
    bench.driver.set_threads(2);
    let mut clients = [(); 20].map(|()| bench.connect());
    (0..100).for_each(|_| bench.round(&mut clients[..4]));
    assert!(bench.lent().is_empty(), "no thread starts for a few clients");
    let mut expect = |bench: &mut Bench, active: usize, lent: usize| {
        testkit::wait::until(&format!("{lent} sockets are lent"), || {
            (0..20).for_each(|_| bench.round(&mut clients[..active]));
            bench.lent().iter().sum::<usize>() == lent
        });
    };
    expect(&mut bench, 20, 20);
    assert_eq!(bench.lent(), [10, 10]);
    expect(&mut bench, 1, 19);
    bench.driver.set_threads(0);
    expect(&mut bench, 20, 0);
}

#[test]
fn flushed_output_arrives_whatever_follows_the_flush() {
    for (is_recalled, is_dropped) in [(false, false), (false, true), (true, false), (true, true)] {
        let (mut bench, mut client, token) = Bench::with_lent_socket();
        bench.send(token, b"one ");
        if is_recalled {
            bench.driver.trim(token);
        }
        bench.send(token, b"two");
        bench.driver.output(token).unwrap().buffer().extend_from_slice(b" held");
        if is_dropped {
            drop(bench);
        } else {
            bench.driver.close(token);
            assert_eq!(bench.lent(), [0]);
        }
        let mut text = String::new();
        client.read_to_string(&mut text).unwrap();
        assert_eq!(text, "one two");
    }
}

#[test]
fn output_that_a_client_does_not_read_returns_to_the_owner() {
    let (mut bench, mut client, token) = Bench::with_lent_socket();
    client.set_nodelay(true).unwrap();
    let mut sent = Vec::new();
    while bench.lent() == [1] {
        assert!(sent.len() < 256 << 20, "the thread takes output without a bound");
        let piece = vec![(sent.len() % 251) as u8; 50_000];
        bench.send(token, &piece);
        sent.extend(piece);
        // Waiting for an input lets the thread keep up, so that the socket fills before the mailbox.
        client.write_all(b"x").unwrap();
        bench.events.clear();
        bench.until_input(token, 1);
    }
    let reader = thread::spawn(move || {
        let mut received = Vec::new();
        client.read_to_end(&mut received).map(|_| received)
    });
    bench.driver.close_after_flush(token);
    bench.until(|event| matches!(event, Event::Closed { .. }).then_some(()));
    assert!(reader.join().unwrap().unwrap() == sent);
    assert_eq!(bench.driver.take_sent().bytes, 1 + sent.len() as u64);
}

#[test]
fn input_before_a_reset_is_kept() {
    let (mut bench, mut client, token) = Bench::with_lent_socket();
    bench.send(token, b"unread");
    client.peek(&mut [0]).unwrap();
    client.write_all(b"last").unwrap();
    drop(client);
    bench.until(is_ended(token));
    assert_eq!(bench.driver.take_input(token), b"last");
}

#[test]
fn streams_stay_whole_while_sockets_move() {
    let mut bench = Bench::new(Backend::Threads);
    let sockets = [(); 6].map(|()| bench.connect().0);
    let mut open = sockets.len();
    let mut random = Random::new(1);
    thread::scope(|scope| {
        for (seed, socket) in (2..).zip(sockets) {
            scope.spawn(move || check_echo(socket, Random::new(seed)));
        }
        while open > 0 {
            let mut events = Vec::new();
            bench.driver.wait(Some(PATIENCE), &mut events).unwrap();
            for event in events {
                match event {
                    Event::Received { token, .. } => {
                        let input = bench.driver.take_input(token);
                        if random.between(0, 4) == 0 {
                            bench.driver.trim(token);
                        }
                        bench.send(token, &input);
                        bench.driver.put_input(token, Vec::new(), 0);
                    }
                    Event::Ended { token } => bench.driver.close_after_flush(token),
                    Event::Closed { .. } => open -= 1,
                    _ => {}
                }
            }
            bench.driver.flush();
        }
    });
    assert!(bench.driver.thread_stats().all(|thread| thread.reads > 0 && thread.writes > 0));
    assert_eq!(bench.lent(), [0, 0]);
}

/// Sends pieces of many sizes, and reads their echo now and then.
fn check_echo(mut socket: TcpStream, mut random: Random) {
    let pattern: Vec<u8> = (0..500_000_u32).map(|n| (n % 251) as u8).collect();
    let (mut owed, mut received) = (Vec::new(), Vec::new());
    socket.set_nodelay(true).unwrap();
    for _ in 0..500 {
        let most = *random.pick(&[10, 10, 1000, 1000, 20_000, 400_000]);
        let piece = &pattern[random.between(0, 250)..][..random.between(1, most)];
        socket.write_all(piece).unwrap();
        owed.extend_from_slice(piece);
        if random.between(0, 2) == 0 {
            let mut echo = vec![0; owed.len()];
            socket.read_exact(&mut echo).unwrap();
            assert!(echo == std::mem::take(&mut owed));
        }
    }
    socket.shutdown(Shutdown::Write).unwrap();
    socket.read_to_end(&mut received).unwrap();
    assert!(received == owed);
}
