//! The kinds of fault, as tables. Each fault begins, lasts and ends before its function returns.

use std::collections::BTreeSet;
use std::thread;
use std::time::{Duration, Instant};

use rustix::process::Signal;
use testkit::client::{Client, Response};
use testkit::machines::{CLIENTS, Machines, Master, NAMES, ROLES};
use testkit::random::Random;
use testkit::site::{self, signal};

/// The name and port of each instance of the script `faults`. The name is also the instance's durability class.
pub(crate) const CLASSES: [(&str, u16); 3] = [("async", 6401), ("sync", 6402), ("strict", 6403)];

/// A kind of fault.
pub(crate) struct Fault {
    pub(crate) name: &'static str,
    pub(crate) what: &'static str,
    /// Injects the fault, and ends it again.
    pub(crate) strike: fn(&mut Scene<'_>) -> Struck,
}

/// Instances whose masters were hit.
pub(crate) type Struck = BTreeSet<String>;

/// The hosts that a fault hits.
pub(crate) struct Scene<'a> {
    pub(crate) machines: &'a mut Machines,
    pub(crate) masters: Vec<Master>,
    pub(crate) random: Random,
    /// The maximum duration of a fault.
    pub(crate) longest: Duration,
}

/// Faults for both the random storm and the scripts.
pub(super) const COMMON: &[Fault] = &[
    Fault { name: "kill", what: "`kill -9` of the masters of all instances", strike: kill },
    Fault {
        name: "cut-off",
        what: "a master's host and the other two do not reach each other; clients reach all",
        strike: |scene| scene.isolate(true, true),
    },
    Fault {
        name: "cut-out",
        what: "what a master's host sends to the other two is lost, not what they send",
        strike: |scene| scene.isolate(true, false),
    },
    Fault {
        name: "cut-in",
        what: "what the other two send to a master's host is lost, not what it sends",
        strike: |scene| scene.isolate(false, true),
    },
    Fault {
        name: "cut-pair",
        what: "a master's host and another one do not reach each other, both reach the third",
        strike: |scene| scene.cut_pair(true),
    },
    Fault {
        name: "cut-pair-out",
        what: "what a master's host sends to another one is lost",
        strike: |scene| scene.cut_pair(false),
    },
    Fault {
        name: "cut-clients",
        what: "clients and a master's host do not reach each other",
        strike: cut_clients,
    },
    Fault {
        name: "stop",
        what: "SIGSTOP of the masters of all instances, for a while",
        strike: stop,
    },
    Fault {
        name: "stop-host",
        what: "SIGSTOP of everything on a master's host, for a while",
        strike: stop_host,
    },
    Fault {
        name: "starve",
        what: "a master's host gets a tenth of its time, in pieces of 10 ms",
        strike: starve,
    },
    Fault {
        name: "full-disk",
        what: "the disk of a master's host is full to the last byte",
        strike: full_disk,
    },
    Fault { name: "kill-config", what: "`kill -9` of all config servers", strike: kill_config },
    Fault {
        name: "reboot",
        what: "everything on a master's host dies at once and is started again",
        strike: reboot,
    },
    Fault {
        name: "reboot-all",
        what: "everything dies at once; the hosts are started again in any order",
        strike: reboot_all,
    },
];

/// Only for the random storm, whose hosts have proxies, slow disks and wrong clocks.
pub(super) const MILD: &[Fault] = &[
    Fault { name: "kill-one", what: "`kill -9` of any process", strike: kill_one },
    Fault { name: "stop-one", what: "SIGSTOP of any process, for a while", strike: stop_one },
    Fault { name: "slow-line", what: "a host sends 0.5 to 5 Mbit/s", strike: slow_line },
    Fault { name: "slow-disk", what: "each fsync of a host takes 50 to 800 ms", strike: slow_disk },
    Fault {
        name: "wrong-clock",
        what: "the clock of a host is off by up to two hours, either way",
        strike: wrong_clock,
    },
];

/// Only for scripts: this fault and `SEVERAL` need the instances of [`CLASSES`].
pub(super) const CLOCK: Fault = Fault {
    name: "clock",
    what: "the clock of all masters is set by up to two hours, either way",
    strike: clock,
};
pub(super) const SEVERAL: Fault =
    Fault { name: "several", what: "three to five faults without a pause", strike: several };

impl Scene<'_> {
    /// The host of a random master.
    fn victim(&mut self) -> usize {
        self.random.pick(&self.masters).host
    }

    fn other(&mut self, host: usize) -> usize {
        (host + self.random.between(1, NAMES.len() - 1)) % NAMES.len()
    }

    /// Instances with their master on a host.
    fn on(&self, host: usize) -> Struck {
        let masters = self.masters.iter().filter(|master| master.host == host);
        masters.map(|master| master.instance.clone()).collect()
    }

    pub(crate) fn all(&self) -> Struck {
        self.masters.iter().map(|master| master.instance.clone()).collect()
    }

    /// Signals all masters. Skips those that have exited: another process may have their pid by now.
    fn signal_masters(&self, what: Signal) {
        let is_there =
            |master: &&Master| self.machines.pids_of(master.host, "node").contains(&master.pid);
        self.masters.iter().filter(is_there).for_each(|master| signal(master.pid, what));
    }

    /// Most faults are short; some last longer than any lease or timeout.
    fn duration(&mut self) -> Duration {
        let seconds = match self.random.between(0, 9) {
            0..=3 => self.random.between(1, 4),
            4..=8 => self.random.between(5, 14),
            _ => self.random.between(15, 60),
        };
        Duration::from_millis((1000 * seconds + self.random.between(0, 999)) as u64)
            .min(self.longest)
    }

    /// Sleeps for the random duration of a fault.
    fn last(&mut self) {
        thread::sleep(self.duration());
    }

    fn isolate(&mut self, out: bool, into: bool) -> Struck {
        let host = self.victim();
        for other in (0..NAMES.len()).filter(|other| *other != host) {
            if out {
                self.machines.network.cut(host, other);
            }
            if into {
                self.machines.network.cut(other, host);
            }
        }
        self.last();
        self.machines.network.mend_all();
        self.on(host)
    }

    fn cut_pair(&mut self, both: bool) -> Struck {
        let host = self.victim();
        let other = self.other(host);
        self.cut_between(host, other, both)
    }

    /// Drops the packets from `host` to `other` for a while; with `both`, also those in the other direction.
    fn cut_between(&mut self, host: usize, other: usize, both: bool) -> Struck {
        self.machines.network.cut(host, other);
        if both {
            self.machines.network.cut(other, host);
        }
        self.last();
        self.machines.network.mend_all();
        self.on(host)
    }
}

fn kill(scene: &mut Scene<'_>) -> Struck {
    scene.signal_masters(Signal::KILL);
    scene.all()
}

fn cut_clients(scene: &mut Scene<'_>) -> Struck {
    let host = scene.victim();
    scene.cut_between(host, CLIENTS, true)
}

fn stop(scene: &mut Scene<'_>) -> Struck {
    scene.signal_masters(Signal::STOP);
    scene.last();
    scene.signal_masters(Signal::CONT);
    scene.all()
}

fn stop_host(scene: &mut Scene<'_>) -> Struck {
    let host = scene.victim();
    scene.machines.signal_all(host, Signal::STOP);
    scene.last();
    scene.machines.signal_all(host, Signal::CONT);
    scene.on(host)
}

fn starve(scene: &mut Scene<'_>) -> Struck {
    let host = scene.victim();
    let end = Instant::now() + scene.duration();
    while Instant::now() < end {
        scene.machines.signal_all(host, Signal::STOP);
        thread::sleep(Duration::from_millis(90));
        scene.machines.signal_all(host, Signal::CONT);
        thread::sleep(Duration::from_millis(10));
    }
    scene.on(host)
}

fn full_disk(scene: &mut Scene<'_>) -> Struck {
    let host = scene.victim();
    scene.machines.disk(host).shrink();
    let ballast = scene.machines.disk(host).fill(0);
    scene.last();
    scene.machines.disk(host).grow();
    std::fs::remove_file(ballast).expect("it is ours");
    scene.on(host)
}

fn clock(scene: &mut Scene<'_>) -> Struck {
    let hours_ms = 2 * 3_600_000;
    let mut struck = Struck::new();
    for (instance, port) in CLASSES {
        let skew_ms = scene.random.between(0, 2 * hours_ms) as i64 - hours_ms as i64;
        let skew_ms = skew_ms.to_string();
        for endpoint in scene.machines.endpoints(port) {
            let told = scene.machines.network.on(CLIENTS, || {
                let mut client = Client::connect_within(&endpoint, Duration::from_secs(2))?;
                client.call(&[b"DEBUG", b"POLLUX-CLOCK", skew_ms.as_bytes()])
            });
            if told.is_ok_and(|reply| reply == Response::Simple("OK".into())) {
                struck.insert(instance.to_owned());
                break;
            }
        }
    }
    scene.last();
    struck
}

fn kill_config(scene: &mut Scene<'_>) -> Struck {
    let pids = (0..NAMES.len()).flat_map(|host| scene.machines.pids_of(host, "config"));
    let pids: Vec<u32> = pids.collect();
    // All servers get the signal before the first wait, so that they die together.
    pids.iter().for_each(|pid| signal(*pid, Signal::KILL));
    pids.into_iter().for_each(site::wait_for_end);
    scene.all()
}

fn reboot(scene: &mut Scene<'_>) -> Struck {
    let host = scene.victim();
    scene.machines.lose_power(host);
    scene.last();
    scene.machines.start(host);
    scene.on(host)
}

fn reboot_all(scene: &mut Scene<'_>) -> Struck {
    (0..NAMES.len()).for_each(|host| scene.machines.lose_power(host));
    let mut left: Vec<usize> = (0..NAMES.len()).collect();
    while !left.is_empty() {
        let host = left.swap_remove(scene.random.between(0, left.len() - 1));
        scene.machines.start(host);
        thread::sleep(Duration::from_millis(scene.random.between(0, 3_000) as u64));
    }
    scene.all()
}

fn several(scene: &mut Scene<'_>) -> Struck {
    let mut struck = Struck::new();
    for _ in 0..scene.random.between(3, 5) {
        let fault = COMMON.get(scene.random.between(0, COMMON.len())).unwrap_or(&CLOCK);
        struck.append(&mut (fault.strike)(scene));
        // Update the masters, if the cluster recovers soon.
        if let Ok(masters) = scene.machines.wait_ready(Duration::from_secs(3)) {
            scene.masters = masters;
        }
    }
    struck
}

fn any_host(scene: &mut Scene<'_>) -> usize {
    scene.random.between(0, NAMES.len() - 1)
}

/// Picks a random process, and returns its host, role and pid.
fn any_process(scene: &mut Scene<'_>) -> Option<(usize, &'static str, u32)> {
    let (host, role) = (any_host(scene), *scene.random.pick(&ROLES));
    let pids = scene.machines.pids_of(host, role);
    (!pids.is_empty()).then(|| (host, role, *scene.random.pick(&pids)))
}

fn kill_one(scene: &mut Scene<'_>) -> Struck {
    let Some((host, _, pid)) = any_process(scene) else { return Struck::new() };
    site::kill(pid);
    scene.on(host)
}

fn stop_one(scene: &mut Scene<'_>) -> Struck {
    let Some((host, role, pid)) = any_process(scene) else { return Struck::new() };
    signal(pid, Signal::STOP);
    scene.last();
    // The agent may have replaced the process meanwhile.
    if scene.machines.pids_of(host, role).contains(&pid) {
        signal(pid, Signal::CONT);
    }
    scene.on(host)
}

fn slow_line(scene: &mut Scene<'_>) -> Struck {
    let host = any_host(scene);
    scene.machines.network.throttle(host, Some(scene.random.between(500, 5_000)));
    scene.last();
    scene.machines.network.throttle(host, None);
    scene.on(host)
}

fn slow_disk(scene: &mut Scene<'_>) -> Struck {
    let host = any_host(scene);
    let delay = Duration::from_millis(scene.random.between(50, 800) as u64);
    scene.machines.handicap(host).delay_fsync(delay);
    scene.last();
    scene.machines.handicap(host).delay_fsync(Duration::ZERO);
    scene.on(host)
}

fn wrong_clock(scene: &mut Scene<'_>) -> Struck {
    let host = any_host(scene);
    scene.machines.handicap(host).set_clock(scene.random.between(0, 14_400) as i64 - 7_200);
    scene.last();
    scene.machines.handicap(host).set_clock(0);
    scene.on(host)
}
