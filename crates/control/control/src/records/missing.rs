//! What this server lacks since it was away, or since its file was damaged: other config servers are asked for it.
//!
//! ```text
//!   file: 1 ... 700 | 4001 ...      GET /v1/raft/records?kind=events&first=701&first_ms=0&last=4000
//!                    `- a gap       --> pages of records, the oldest first, until there are no more
//! ```
//!
//! A gap is closed, or it stays when every other server has been asked: nobody remembers these numbers, or they were left out by a restore.

use std::collections::BTreeSet;
use std::io;
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;

use base::clock;
use reqwest::{Method, StatusCode};
use tokio::time::sleep;

use super::{Kind, Record, Records, Span};
use crate::consensus::{Consensus, ServerId};
use crate::peers::Peers;

const LOOK_EVERY: Duration = Duration::from_secs(2);
/// Another server gives a page within this, or is asked again later.
const ANSWER: Duration = Duration::from_secs(10);

/// Numbers that are missing, the first and the last included.
#[derive(Clone, PartialEq, Eq, Debug)]
struct Gap {
    kind: Kind,
    first: u64,
    last: u64,
    /// Servers that have given what they have.
    asked: BTreeSet<ServerId>,
}

impl Records {
    /// Looks for gaps, and asks others, until it is dropped.
    pub(super) async fn fetch_missing(self: &Arc<Records>, consensus: &Consensus, peers: &Peers) {
        let mut gaps = Vec::new();
        loop {
            match self.new_gaps(consensus).await {
                Ok(Some(found)) => gaps = found,
                Ok(None) => {}
                // Whoever writes to the file says it louder.
                Err(error) => tracing::debug!(%error, "not known what is missing"),
            }
            gaps = self.fill(consensus, peers, gaps).await;
            self.is_fetching.store(gaps.iter().any(|gap| gap.asked.is_empty()), Ordering::SeqCst);
            sleep(LOOK_EVERY).await;
        }
    }

    /// Whether numbers after `after` and up to `last` are missing that other servers may still give.
    pub(crate) async fn still_lacks(
        self: &Arc<Records>,
        kind: Kind,
        after: u64,
        last: u64,
    ) -> io::Result<bool> {
        let records = Arc::clone(self);
        self.with(move |file| {
            let may_get = file.has_unseen_gaps() || records.is_fetching.load(Ordering::SeqCst);
            Ok(may_get && !file.gaps(kind, after.saturating_add(1), last)?.is_empty())
        })
        .await
    }

    /// All gaps, if there may be others than before.
    async fn new_gaps(self: &Arc<Records>, consensus: &Consensus) -> io::Result<Option<Vec<Gap>>> {
        let state = consensus.state();
        let newest = [(Kind::Events, state.events_made), (Kind::Audit, state.audit.made)];
        drop(state);
        let records = Arc::clone(self);
        self.with(move |file| {
            records.is_fetching.fetch_or(file.has_unseen_gaps(), Ordering::SeqCst);
            if !file.may_lack_more() {
                return Ok(None);
            }
            let mut found = Vec::new();
            for (kind, newest) in newest {
                let gap = |(first, last)| Gap { kind, first, last, asked: BTreeSet::new() };
                found.extend(file.gaps(kind, 1, newest)?.into_iter().map(gap));
            }
            Ok(Some(found))
        })
        .await
    }

    /// Asks others for what is missing. Returns the gaps of which not all of them could be asked.
    async fn fill(
        self: &Arc<Records>,
        consensus: &Consensus,
        peers: &Peers,
        mut gaps: Vec<Gap>,
    ) -> Vec<Gap> {
        if gaps.is_empty() {
            return gaps;
        }
        let servers = consensus.servers();
        let mut others = servers.members;
        others.remove(&servers.own_id);
        let (mut silent, mut left) = (BTreeSet::new(), Vec::new());
        while let Some(gap) = gaps.pop() {
            let unasked: Vec<(ServerId, &str)> = others
                .iter()
                .filter(|(id, _)| !gap.asked.contains(*id))
                .map(|(id, address)| (*id, address.as_str()))
                .collect();
            if unasked.is_empty() {
                continue;
            }
            let next = unasked.into_iter().find(|(id, _)| !silent.contains(id));
            let Some((id, address)) = next else {
                left.push(gap);
                continue;
            };
            match self.ask(peers, (id, address), &gap).await {
                Ok(rest) => gaps.extend(rest),
                Err(why) => {
                    tracing::debug!(why, address, "it does not give its events and audit entries");
                    silent.insert(id);
                    gaps.push(gap);
                }
            }
        }
        left
    }

    /// Copies what another server has of the numbers, and returns what is still missing.
    async fn ask(
        self: &Arc<Records>,
        peers: &Peers,
        (id, address): (ServerId, &str),
        gap: &Gap,
    ) -> Result<Vec<Gap>, String> {
        let (kind, first, last) = (gap.kind, gap.first, gap.last);
        let mut next = (first, 0);
        while let Some(newest) = self.copy_page(peers, address, (kind, next, last)).await? {
            next = newest;
        }
        let mut asked = gap.asked.clone();
        asked.insert(id);
        let rest = self.with(move |file| file.gaps(kind, first, last)).await;
        let rest = rest.map_err(|error| error.to_string())?.into_iter();
        Ok(rest.map(|(first, last)| Gap { kind, first, last, asked: asked.clone() }).collect())
    }

    /// Copies one page, and returns where the next one begins. `None`: there are no more.
    async fn copy_page(
        self: &Arc<Records>,
        peers: &Peers,
        address: &str,
        (kind, (first, first_ms), last): (Kind, (u64, u64), u64),
    ) -> Result<Option<(u64, u64)>, String> {
        let path = format!(
            "{}?kind={}&first={first}&first_ms={first_ms}&last={last}",
            api::routes::SERVER_RECORDS.route.path,
            kind.name()
        );
        let answer = peers.call(Method::GET, address, &path).timeout(ANSWER).send().await;
        let answer = answer.map_err(|error| error.to_string())?;
        if matches!(answer.status(), StatusCode::NOT_FOUND | StatusCode::METHOD_NOT_ALLOWED) {
            // One of an older version has none.
            return Ok(None);
        }
        let answer = answer.error_for_status().map_err(|error| error.to_string())?;
        let page: Vec<Record> = answer.json().await.map_err(|error| error.to_string())?;
        let Some(newest) = page.last().map(|record| (record.number, record.at_ms + 1)) else {
            return Ok(None);
        };
        let written = self.with(move |file| file.write(kind, &page, false, clock::unix_ms()));
        written.await.map_err(|error| error.to_string())?;
        Ok(Some(newest))
    }

    /// For another server: its records with these numbers, the oldest first, as far as one page takes them.
    pub(crate) async fn numbered(
        self: &Arc<Records>,
        consensus: &Consensus,
        kind: Kind,
        first: (u64, u64),
        last: u64,
    ) -> io::Result<Vec<Record>> {
        let state = consensus.state();
        self.with(move |file| {
            file.take_in(state, clock::unix_ms())?;
            file.page(&mut Span::numbers(kind, first, last))
        })
        .await
    }
}
