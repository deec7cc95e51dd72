//! The random commands through a proxy. Replies are not compared, as keys of several slots get other ones there. Each command must get
//! exactly one, and no process may end.

use std::io::{self, ErrorKind};
use std::time::{Duration, Instant};

use serde_json::Value;
use wire::resp::response::encode_command;

use super::grammar::Grammar;
use super::script::{CLIENTS, SUBSCRIBER, Script, Step};
use super::values::spoil;
use crate::client::{Client, Response};
use crate::cluster::{Instance, list, running};
use crate::random::Random;
use crate::site::Site;

/// A reply that takes longer is missing. A proxy gives up on a command after 10 s.
const REPLY_MAX: Duration = Duration::from_secs(30);
/// A command that may block is unblocked after this long.
const BLOCKED_MAX: Duration = Duration::from_millis(1);
/// Commands that are damaged once more, beyond those of the script.
const SPOILED_PERCENT: u64 = 10;
/// Steps after which one of [`OF_PROXIES`] follows.
const OF_PROXIES_PERCENT: u64 = 5;
/// Of the commands that wait for the config servers, this many are sent.
const SLOW_PERCENT: u64 = 2;

/// Commands that a proxy takes apart or rewrites.
const OF_PROXIES: &[&str] = &[
    "XREAD [COUNT {count}] [BLOCK {blockms}] STREAMS {stream}+ ({id}|$|{idbound})+",
    "XREAD BLOCK 0 STREAMS {stream} {stream} ($|{idbound}) ($|{idbound})",
    "XREADGROUP GROUP {group} {consumer} [BLOCK {blockms}] STREAMS {stream}+ (>|{id})+",
    "ISCAN {db} {cursor} [COUNT {count}]",
    "EVALSHA {sha} {nkeys}",
];

/// An instance with three shards behind one proxy.
#[derive(Debug)]
pub struct ThroughProxy {
    site: Site,
    endpoint: String,
    pids: Vec<Value>,
}

/// A connection with its CLIENT ID.
struct Actor {
    client: Client,
    id: String,
}

impl ThroughProxy {
    pub fn start(binary: &str) -> ThroughProxy {
        let site = running(binary, &["--shards", "3", "--replicas", "0", "--proxies", "1"]);
        let endpoint = Instance::ready(&site, "default").endpoint;
        // The scripts try wrong passwords, for which a proxy rightly closes connections.
        site.run(&["access", "limit", "default", "--failures", "0"]);
        let pids = pids(&site);
        ThroughProxy { site, endpoint, pids }
    }

    /// Plays the script of a seed, and returns how many commands were answered. An error names the command that was not.
    pub fn play(&self, seed: u64, steps: usize) -> io::Result<usize> {
        let mut helper = Client::connect(&self.endpoint)?;
        let actors: io::Result<Vec<Actor>> = (0..CLIENTS).map(|_| self.connect()).collect();
        let (mut actors, steps) = (actors?, steps_of(seed, steps));
        for step in &steps {
            let actor = &mut actors[step.client];
            let stays = ask(actor, step, &mut helper).map_err(|error| {
                let printed = self.site.everything_printed();
                io::Error::other(format!("seed {seed}: {step}: {error}\n{printed}"))
            })?;
            if !stays {
                *actor = self.connect()?;
            }
        }
        // A surplus reply would come before this one.
        for actor in &mut actors[..SUBSCRIBER] {
            actor.client.ask_all(&["RESET"]);
            let reply = next_reply(&mut actor.client)?;
            if reply != Response::Simple("RESET".to_owned()) {
                return Err(io::Error::other(format!(
                    "seed {seed}: one reply too many: {reply:?}"
                )));
            }
        }
        if pids(&self.site) != self.pids {
            let printed = self.site.everything_printed();
            return Err(io::Error::other(format!("seed {seed}: a process has ended\n{printed}")));
        }
        Ok(steps.len())
    }

    fn connect(&self) -> io::Result<Actor> {
        let mut client = Client::connect(&self.endpoint)?;
        match client.call(&[b"CLIENT", b"ID"])? {
            Response::Integer(id) => Ok(Actor { client, id: id.to_string() }),
            other => Err(io::Error::other(format!("CLIENT ID: {other:?}"))),
        }
    }
}

/// Those of the proxy and the nodes.
fn pids(site: &Site) -> Vec<Value> {
    let status = site.wait_instance("default", "a status", |_| true);
    let nodes = list(&status["shards"]).iter().flat_map(|shard| list(&shard["nodes"]));
    nodes.chain(list(&status["proxies"])).map(|process| process["pid"].clone()).collect()
}

fn is(step: &Step, words: &[&str]) -> bool {
    let is_same = |(word, arg): (&&str, &Vec<u8>)| arg.eq_ignore_ascii_case(word.as_bytes());
    words.len() <= step.args.len() && words.iter().zip(&step.args).all(is_same)
}

fn steps_of(seed: u64, count: usize) -> Vec<Step> {
    let grammars: Vec<Grammar> = OF_PROXIES.iter().map(|line| Grammar::parse(line)).collect();
    let (mut random, mut steps) = (Random::new(!seed), Vec::new());
    for step in Script::generate(seed, count).steps {
        let client = step.client;
        steps.push(step);
        if client != SUBSCRIBER && random.chance(OF_PROXIES_PERCENT) {
            let args = random.pick(&grammars).generate(&mut random);
            steps.push(Step { client, args, expired: None });
        }
    }
    steps.retain_mut(|step| {
        let is_slow = [["CONFIG", "SET"], ["ACL", "SETUSER"], ["ACL", "DELUSER"]];
        if is_slow.iter().any(|words| is(step, words)) {
            // A user without `on` cannot log in, so its removal closes nobody.
            let is_on = |arg: &Vec<u8>| arg.eq_ignore_ascii_case(b"on");
            return random.chance(SLOW_PERCENT) && !step.args.iter().any(is_on);
        }
        if random.chance(SPOILED_PERCENT) {
            spoil(&mut step.args, &mut random);
        }
        // These may rightly keep replies from coming.
        let pauses = is(step, &["CLIENT", "PAUSE"]) && !is(step, &["CLIENT", "PAUSE", "0"]);
        let names = |arg: &Vec<u8>| arg == b"987654321" || arg == b"1.2.3.4:1";
        let kills = is(step, &["CLIENT", "KILL"]) && !step.args.iter().any(names);
        !pauses && !kills
    });
    steps
}

/// Sends a command and waits for its reply. Returns whether the connection stays.
fn ask(actor: &mut Actor, step: &Step, helper: &mut Client) -> io::Result<bool> {
    const MARK: &[u8] = b"end-of-the-replies";
    let mut request = Vec::new();
    encode_command(&mut request, &step.args.iter().map(Vec::as_slice).collect::<Vec<_>>());
    if step.client == SUBSCRIBER {
        // It gets a confirmation for each channel, and messages between them.
        encode_command(&mut request, &[b"PING", MARK]);
        actor.client.send(&request)?;
        let mut count = 0;
        while !actor.client.receive()?.1.windows(MARK.len()).any(|text| text == MARK) {
            count += 1;
        }
        return if count > 0 { Ok(true) } else { Err(io::Error::other("no reply")) };
    }
    actor.client.send(&request)?;
    let may_block = catalog::find(&step.args[0])
        .is_some_and(|spec| spec.has(catalog::Flag::Blocking) || spec.name.starts_with("wait"));
    actor.client.set_deadline(if may_block { BLOCKED_MAX } else { REPLY_MAX })?;
    let begun = Instant::now();
    let reply = loop {
        match next_reply(&mut actor.client) {
            Err(error) if error.kind() == ErrorKind::WouldBlock && begun.elapsed() < REPLY_MAX => {
                helper.call(&[b"CLIENT", b"UNBLOCK", actor.id.as_bytes()])?;
            }
            other => break other?,
        }
    };
    actor.client.set_deadline(REPLY_MAX)?;
    match reply {
        // The proxy has sent the command around until it gave up.
        Response::Error(text) if text.starts_with("CLUSTERDOWN") || text.starts_with("MOVED") => {
            Err(io::Error::other(text))
        }
        Response::Simple(text) => Ok(text != "OK" || !is(step, &["QUIT"])),
        _ => Ok(true),
    }
}

/// The next reply that is no push.
fn next_reply(client: &mut Client) -> io::Result<Response> {
    loop {
        let (reply, raw) = client.receive()?;
        if !raw.starts_with(b">") {
            return Ok(reply);
        }
    }
}
