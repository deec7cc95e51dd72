//! Converts a client to the format in which it goes to another proxy. `commands::restore` is the way back.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use base::{ShardId, UnixMs};
use catalog::tracking::Tracked;
use wire::resp::reply::Protocol;

use super::subscriptions::Scope;
use super::tracking::{Tracking, tracking_options};
use super::transaction::Transaction;
use super::{Client, Session};
use crate::env::Env;
use crate::request::parse_commands;
use crate::saved::{Hex, SavedClient, SavedSubscriptions, SavedTracking, SavedTransaction};
use crate::scripts::parse_sha;

impl Client {
    pub(crate) fn save(&self, monitored: Vec<ShardId>, env: &Env) -> SavedClient {
        let session = &self.session;
        SavedClient {
            level: 1,
            id: self.id,
            addresses: self.peer.ip().zip(self.local.ip()),
            user: Hex::of(session.user.name()),
            has_logged_in: session.has_logged_in,
            db: session.db,
            is_resp3: session.protocol == Protocol::Resp3,
            name: Hex::of(&session.name),
            library_name: Hex::of(&session.library_name),
            library_version: Hex::of(&session.library_version),
            reply_mode: session.reply_mode,
            no_evict: session.no_evict,
            no_touch: session.no_touch,
            wants_debugger: session.wants_debugger,
            follows_redirects: session.follows_redirects,
            connected_at_ms: session.connected_at.0,
            idle_ms: env.now_ms.saturating_sub(session.active_ms),
            last_command: session.last_command.map(|spec| spec.name.to_owned()),
            commands: session.commands,
            received_bytes: session.received_bytes,
            unconfirmed: self.flow.unconfirmed.map(|(shard, _)| shard),
            transaction: self.transaction.as_ref().map(|it| save_transaction(it, env)),
            watched_slot: self.watch.as_ref().map(|watch| watch.slot.get()),
            subscriptions: self.subscriptions.as_ref().map(|it| SavedSubscriptions {
                names: Scope::ALL.map(|scope| it.names(scope).iter().map(Hex::of).collect()),
                parked: it.parked.clone().unwrap_or_default(),
            }),
            tracking: self.tracking.as_ref().map(|tracking| self.save_tracking(tracking)),
            is_redirect_target: env.hub.is_redirect_target(self.id),
            monitored,
        }
    }

    fn save_tracking(&self, tracking: &Tracking) -> SavedTracking {
        let tracked = &tracking.tracked;
        let is_caching_due = tracking.caching_at.is_none_or(|at| at == self.replies.asked())
            || self.transaction.is_some();
        let without_prefixes = Tracked { prefixes: BTreeSet::new(), ..*tracked };
        SavedTracking {
            options: tracking_options(&without_prefixes).iter().map(Hex::of).collect(),
            prefixes: tracked.prefixes.iter().map(Hex::of).collect(),
            redirect: tracked.redirect,
            is_redirect_broken: tracked.is_redirect_broken,
            is_caching_said: tracked.is_caching_said && is_caching_due,
        }
    }
}

fn save_transaction(transaction: &Transaction, env: &Env) -> SavedTransaction {
    let (mut requests, mut scripts) = (Vec::new(), BTreeMap::new());
    for queued in &transaction.queue {
        requests.extend_from_slice(&queued.request);
        if queued.spec.name.starts_with("evalsha")
            && let Some(sha) =
                parse_commands(&queued.request).pop().and_then(|it| parse_sha(it.args().key(1)))
            && let Some(script) = env.hub.scripts().find(&sha)
        {
            scripts.entry(sha).or_insert_with(|| (Hex::of(&script.text), script.stays));
        }
    }
    SavedTransaction {
        requests: Hex(requests),
        scripts: scripts.into_values().collect(),
        is_doomed: transaction.is_doomed,
    }
}

impl Session {
    /// `None`: the user no longer exists.
    pub(crate) fn restored(saved: &SavedClient, env: &Env) -> Option<Session> {
        let acl = &env.view.settings.acl;
        Some(Session {
            user: Arc::clone(acl.user(&saved.user.0)?),
            has_logged_in: saved.has_logged_in,
            is_authenticated: saved.has_logged_in || acl.is_open(),
            db: saved.db,
            protocol: if saved.is_resp3 { Protocol::Resp3 } else { Protocol::Resp2 },
            name: saved.name.0.clone(),
            library_name: saved.library_name.0.clone(),
            library_version: saved.library_version.0.clone(),
            reply_mode: saved.reply_mode,
            no_evict: saved.no_evict,
            no_touch: saved.no_touch,
            wants_debugger: saved.wants_debugger,
            connected_at: UnixMs(saved.connected_at_ms),
            active_ms: env.now_ms.saturating_sub(saved.idle_ms),
            last_command: saved
                .last_command
                .as_ref()
                .and_then(|name| catalog::find_full(name.as_bytes())),
            commands: saved.commands,
            received_bytes: saved.received_bytes,
            follows_redirects: saved.follows_redirects,
        })
    }
}
