//! The workload, the faults and the checks. All accounts begin at 0, so the total is always 0.

use std::cell::RefCell;
use std::pin::Pin;
use std::task::{Context, Waker};

use base::ShardId;
use store::Rng;
use transactions::coordinator::{Attempt, Batch, Links};
use transactions::message::{Client, Failure, Id, Locks, Request, Response, decode};
use transactions::{Pause, participant};

use crate::world::{Caller, World, add};

const SHARDS: usize = 3;
const ACCOUNTS: usize = 6;
const CLIENTS: usize = 4;
const TURNS: usize = 3_000;

#[derive(Debug, Default)]
pub(crate) struct Tally {
    pub(crate) commits: u64,
    pub(crate) audits: u64,
    pub(crate) conflicts: u64,
    pub(crate) unavailable: u64,
    pub(crate) unknown: u64,
    pub(crate) cuts: u64,
}

struct Bank<'t> {
    seed: u64,
    world: RefCell<World>,
    rng: RefCell<Rng>,
    tally: RefCell<&'t mut Tally>,
    transfers: RefCell<Vec<Transfer>>,
}

/// A transfer increments a receipt beside each of its accounts.
struct Transfer {
    receipts: [Vec<u8>; 2],
    is_acknowledged: bool,
}

type Task<'b> = Pin<Box<dyn Future<Output = ()> + 'b>>;

fn shard_of(key: &[u8]) -> ShardId {
    ShardId(u32::from(key[0]) % SHARDS as u32)
}

fn batch_of(changes: &[(Vec<u8>, i64)]) -> Batch {
    let mut batch = Batch::new();
    for (key, amount) in changes {
        let work = batch.entry(shard_of(key)).or_default();
        work.locks.keys.insert(key.clone());
        work.commands.push(add(key, *amount));
    }
    batch
}

impl Bank<'_> {
    fn below(&self, bound: usize) -> usize {
        self.rng.borrow_mut().index(bound)
    }

    /// Runs the changes as a MULTI, or as a script that declares no keys. Returns the sum of the replies, if the outcome is known.
    async fn transact(&self, number: usize, changes: &[(Vec<u8>, i64)]) -> Option<i64> {
        let links = Caller { world: &self.world, number };
        let mut id = Id { issuer: self.rng.borrow_mut().next_u64(), number: 0 };
        let size = if self.below(2) == 0 { changes.len() } else { 1 };
        let mut declared = Batch::new();
        if self.below(20) == 0 {
            declared.entry(shard_of(&changes[0].0)).or_default().locks.all = true;
        }
        loop {
            let mut attempt =
                Attempt::new(links, id.advance(), 0, Client::default(), declared.clone());
            let result = async {
                let mut sum = 0;
                for chunk in changes.chunks(size) {
                    let replies = attempt.run(batch_of(chunk), size > 1).await?;
                    sum += replies
                        .values()
                        .flatten()
                        .map(|it| decode::<i64>(it).unwrap())
                        .sum::<i64>();
                }
                Ok(sum)
            };
            let result = result.await;
            match attempt.finish(result).await {
                Ok(sum) => return Some(sum),
                Err(Failure::Conflict(Locks { keys, .. })) => {
                    self.tally.borrow_mut().conflicts += 1;
                    for key in keys {
                        declared.entry(shard_of(&key)).or_default().locks.keys.insert(key);
                    }
                }
                Err(Failure::Unavailable) => self.tally.borrow_mut().unavailable += 1,
                Err(failure) => {
                    assert_eq!(failure, Failure::Unknown);
                    self.tally.borrow_mut().unknown += 1;
                    return None;
                }
            }
        }
    }

    async fn client(&self, number: usize) {
        let first = self.below(ACCOUNTS);
        let account = |offset: usize| vec![((first + offset) % ACCOUNTS) as u8];
        if self.below(4) == 0 {
            let reads: Vec<_> = (0..ACCOUNTS).map(|offset| (account(offset), 0)).collect();
            assert_eq!(
                self.transact(number, &reads).await,
                Some(0),
                "seed {}: an audit",
                self.seed
            );
            self.tally.borrow_mut().audits += 1;
            return;
        }
        let (from, to) = (account(0), account(1 + self.below(SHARDS - 1)));
        let (at, amount) =
            (self.transfers.borrow().len(), 1 + self.below(1_000).cast_signed() as i64);
        let receipts = [&from, &to].map(|account| [account, &at.to_le_bytes()[..]].concat());
        let [paid, received] = receipts.clone();
        self.transfers.borrow_mut().push(Transfer { receipts, is_acknowledged: false });
        let changes = [
            (account(self.below(ACCOUNTS)), 0),
            (from, -amount),
            (to, amount),
            (paid, 1),
            (received, 1),
        ];
        if self.transact(number, &changes).await.is_some() {
            self.transfers.borrow_mut()[at].is_acknowledged = true;
            self.tally.borrow_mut().commits += 1;
        }
    }

    /// One round of a master's recovery.
    async fn recover(&self, at: usize) {
        let (own, mut links) = (ShardId(at as u32), Caller { world: &self.world, number: at });
        let now = links.now();
        let questions = {
            let shard = &mut self.world.borrow_mut().shards[at];
            shard.table.take_released(now);
            while let Some(id) = participant::abandoned(&shard.table, own, now) {
                participant::end(shard.begin_group(), id, false);
            }
            participant::questions(&shard.table, own, now)
        };
        for (other, headers) in questions {
            let request = Request::Status(headers.iter().map(|header| header.id).collect());
            if let Some(Response::Status(states)) = links.call(other, request).await {
                let shard = &mut self.world.borrow_mut().shards[at];
                participant::resolve(
                    shard.begin_group(),
                    other,
                    headers.into_iter().zip(states),
                    now,
                );
            }
        }
    }

    /// Causes a fault. Returns the task that has died.
    fn fault(&self) -> Option<usize> {
        let mut world = self.world.borrow_mut();
        let (at, client, now) = (self.below(SHARDS), SHARDS + self.below(CLIENTS), world.now);
        let shard = &mut world.shards[at];
        match self.below(8) {
            0 => return Some(client),
            1 => world.time_out(client),
            2 => world.now = now.plus_ms(self.below(4_000) as u64),
            3 => shard
                .table
                .pause([Pause::Parts, Pause::Transactions][self.below(2)], now.plus_ms(50)),
            _ => {
                let groups =
                    shard.replicated + self.below(shard.groups.len() - shard.replicated + 1);
                world.fail_over(ShardId(at as u32), groups);
                return Some(at);
            }
        }
        None
    }

    /// A transfer within one shard, which takes no locks.
    fn transfer_locally(&self, at: usize) {
        let shard = &mut self.world.borrow_mut().shards[at];
        let changes = [(vec![at as u8], -1), (vec![(at + SHARDS) as u8], 1)];
        if changes.iter().all(|(key, _)| shard.table.holder(key).is_none()) {
            shard.begin_group();
            changes
                .into_iter()
                .for_each(|(key, amount)| shard.set(key.clone(), shard.get(&key) + amount));
        }
    }

    /// Checks the data, if the masters would take part in a cut for backups.
    fn cut(&self) {
        let shards = &self.world.borrow().shards;
        if shards.iter().any(|shard| shard.table.has_uncommitted()) {
            return;
        }
        let get = |key: &[u8]| shards[shard_of(key).0 as usize].get(key);
        let total: i64 = (0..ACCOUNTS).map(|account| get(&[account as u8])).sum();
        assert_eq!(total, 0, "seed {}: the total in a cut", self.seed);
        for Transfer { receipts, is_acknowledged } in self.transfers.borrow().iter() {
            let counts = receipts.each_ref().map(|key| get(key));
            let is_right = counts == [1, 1] || counts == [0, 0] && !is_acknowledged;
            assert!(is_right, "seed {}: a transfer ran {counts:?} times", self.seed);
        }
        self.tally.borrow_mut().cuts += 1;
    }
}

pub(crate) fn simulate(seed: u64, has_faults: bool, tally: &mut Tally) {
    let (rng, tally) = (Rng::new(seed).into(), tally.into());
    let bank = Bank { seed, world: RefCell::default(), rng, tally, transfers: RefCell::default() };
    // The recovery of each shard, and then the clients.
    let mut tasks: [Option<Task<'_>>; SHARDS + CLIENTS] = Default::default();
    let mut asleep_until = [0; SHARDS + CLIENTS];
    for turn in 0..20 * TURNS {
        let (is_open, at, shard) = (turn < TURNS, bank.below(tasks.len()), bank.below(SHARDS));
        match &mut tasks[at] {
            _ if turn < asleep_until[at] => {}
            task @ None if at < SHARDS => *task = Some(Box::pin(bank.recover(at))),
            task @ None if is_open => *task = Some(Box::pin(bank.client(at))),
            task => drop(task.take_if(|it| {
                it.as_mut().poll(&mut Context::from_waker(Waker::noop())).is_ready()
            })),
        }
        bank.world.borrow_mut().deliver(bank.below(1 << 16));
        match bank.below(100) {
            0 if has_faults && is_open => {
                if let Some(dead) = bank.fault() {
                    tasks[dead] = None;
                    bank.world.borrow_mut().disconnect(dead);
                }
            }
            1 if is_open => asleep_until[at] = turn + bank.below(400),
            2 | 3 => bank.cut(),
            4 | 5 => bank.transfer_locally(shard),
            6 => bank.world.borrow_mut().shards[shard].table.resume(Pause::Parts),
            7..20 => {
                let shard = &mut bank.world.borrow_mut().shards[shard];
                shard.replicated = shard.groups.len();
            }
            _ => {}
        }
        let now = bank.world.borrow().now.plus_ms(has_faults.into());
        bank.world.borrow_mut().now = now;
        let is_clean = bank.world.borrow().shards.iter().all(|shard| shard.table.is_empty());
        if !is_open && is_clean && tasks[SHARDS..].iter().all(Option::is_none) {
            return bank.cut();
        }
    }
    panic!("seed {seed}: transactions, locks or decisions remain");
}
