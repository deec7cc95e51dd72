//! Serves Redis replicas: requests checkpoints, and sends images and the stream.

use base::{Position, Tick};
use net::{Driver, Token, Wake};
use wire::rdb::save::Writer;

use super::{OUTPUT_AHEAD_BYTES, Source};
use crate::basics::clock::monotonic_clock;
use crate::clients::redis_replicas::downstream::{Downstream, Filter, Phase};
use crate::clients::redis_replicas::image::{ImageReader, Piece};
use crate::context::environment::Environment;
use crate::data::keyspace::Keyspace;
use crate::persistence::checkpoint::{Checkpointer, Saving, USELESS};
use crate::persistence::parts::Surroundings;

/// Bytes of the stream appended at once.
const PIECE_BYTES: usize = 256 << 10;
const BEAT_MS: u64 = 1000;

/// Whether a replica stays connected.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Fate {
    Stays,
    Gone,
}

/// Sends each replica as much data as its output buffer accepts.
///
/// `is_member`: the node belongs to an instance. `is_leaving`: the node hands over its role or shuts down.
pub(crate) fn serve_replicas(around: &mut Surroundings<'_>, is_member: bool, is_leaving: bool) {
    let (now, wake) = (monotonic_clock(), around.front.net.wake_handle());
    let mut source = std::mem::take(&mut around.front.source);
    let is_beat = now >= source.next_beat;
    if is_beat {
        source.next_beat = now.plus_ms(BEAT_MS);
        source.beat(around.env, around.keys, now, is_leaving);
    }
    if std::mem::take(&mut source.wants_acks) {
        around.keys.stream_mut().request_acks();
    }
    around.keys.note_milestone();
    gather(around, &source);
    give_up_useless_round(around, &source, is_member);
    let mut needed_from = around.keys.stream().offset();
    let mut replicas = std::mem::take(&mut source.replicas);
    replicas.retain(|token| {
        let fate = serve_replica(around, *token, is_beat, &wake);
        let session = around.front.clients.get(*token).filter(|_| fate == Fate::Stays);
        let replica = session.and_then(|session| session.downstream.as_deref());
        needed_from = needed_from.min(replica.map_or(u64::MAX, |replica| replica.sent));
        replica.is_some()
    });
    source.replicas = replicas;
    source.count_good(around);
    let bytes = around.env.config.settings().repl_backlog_size;
    around.keys.stream_mut().trim(bytes, needed_from);
    around.front.source = source;
    around.front.net.flush();
}

fn serve_replica(around: &mut Surroundings<'_>, token: Token, is_beat: bool, wake: &Wake) -> Fate {
    let Some(session) = around.front.clients.get_mut(token) else { return Fate::Gone };
    let Some(mut replica) = session.downstream.take() else { return Fate::Gone };
    // A replica sends empty lines while it loads its image, so any byte counts as a sign of life.
    replica.acked_at = replica.acked_at.max(session.active_at);
    let served = serve(around, token, &mut replica, is_beat, wake);
    if let Some(session) = around.front.clients.get_mut(token) {
        session.downstream = Some(replica);
    }
    if let Err(why) = served {
        tracing::warn!(why, "replica closed");
        around.front.disconnect(around.keys, token);
        return Fate::Gone;
    }
    Fate::Stays
}

impl Source {
    /// Runs once a second: pings the replicas, and frees a backlog that no replica needs.
    fn beat(&mut self, env: &Environment, keys: &mut Keyspace, now: Tick, is_leaving: bool) {
        let settings = env.config.settings();
        if !self.replicas.is_empty() {
            self.lonely_since = None;
            let period_ms = u64::from(settings.repl_ping_period_seconds) * 1000;
            // A node that is leaving waits for its replicas to catch up, so it adds no ping. Other holds may last long,
            // and a replica that receives nothing would treat its master as gone.
            if now.ms_since(self.pinged_at) >= period_ms && !is_leaving {
                self.pinged_at = now;
                keys.stream_mut().ping();
            }
            return;
        }
        let ttl_ms = settings.repl_backlog_ttl_seconds.saturating_mul(1000);
        let since = *self.lonely_since.get_or_insert(now);
        // A migration opens the stream before its feed connects.
        let is_needed = keys.is_replica() || keys.reservation.is_some();
        if ttl_ms > 0 && !is_needed && now.ms_since(since) >= ttl_ms {
            keys.stream_mut().close();
        }
    }

    fn count_good(&mut self, around: &Surroundings<'_>) {
        let lag_ms_max =
            u64::from(around.env.config.settings().min_replicas_max_lag_seconds) * 1000;
        let is_good = |token: &&Token| {
            let replica = around.front.clients.get(**token).and_then(|s| s.downstream.as_deref());
            replica.is_some_and(|replica| {
                let silent_ms = around.env.now.0.saturating_sub(replica.acked_at.0);
                // Redis measures the lag in whole seconds, so up to one more second is allowed.
                replica.is_online() && silent_ms < lag_ms_max + 1000
            })
        };
        self.good = self.replicas.iter().filter(is_good).count();
    }
}

/// Advances the sync of one replica, as far as its output buffer allows.
fn serve(
    around: &mut Surroundings<'_>,
    token: Token,
    replica: &mut Downstream,
    is_beat: bool,
    wake: &Wake,
) -> Result<(), String> {
    if let (Phase::Gathering { .. }, Some(filter)) = (&replica.phase, replica.filter) {
        send_filtered(around, token, replica, filter);
    }
    if is_beat && matches!(replica.phase, Phase::Gathering { .. } | Phase::Waiting { .. }) {
        put(&mut around.front.net, token, b"\n");
    }
    if let Phase::Waiting { rounds, announced } = replica.phase {
        if announced.is_none() && !replica.is_old {
            announce(around, token, replica, rounds);
        }
        match around.checkpointer.requests.wait(rounds, std::time::Duration::ZERO) {
            None => {}
            Some(Err(why)) => return Err(format!("no checkpoint: {why}")),
            Some(Ok(position)) => begin_image(around, token, replica, position, wake)?,
        }
    }
    if matches!(replica.phase, Phase::Loading(_)) {
        send_image(around, token, replica)?;
    }
    if replica.is_online() {
        if is_silent(around, replica) {
            return Err("it acknowledged nothing for repl-timeout".to_owned());
        }
        send_stream(around, token, replica)?;
    }
    Ok(())
}

fn is_silent(around: &Surroundings<'_>, replica: &Downstream) -> bool {
    let timeout_ms = u64::from(around.env.config.settings().repl_timeout_seconds) * 1000;
    !replica.is_old && around.env.now.0.saturating_sub(replica.acked_at.0) > timeout_ms
}

/// Sends a replica the offset of the checkpoint that is being made, so that the replica knows that an image will follow.
fn announce(around: &mut Surroundings<'_>, token: Token, replica: &mut Downstream, rounds: u64) {
    let Some(op) = around.checkpointer.round_op else { return };
    // The round may have begun before the stream did, or have ended by now.
    let Some(offset) = around.keys.stream().offset_of_checkpoint(op) else { return };
    if around.checkpointer.requests.rounds() != rounds {
        return;
    }
    replica.phase = Phase::Waiting { rounds, announced: Some(op) };
    put(
        &mut around.front.net,
        token,
        format!("+FULLRESYNC {} {offset}\r\n", around.keys.stream().id()).as_bytes(),
    );
}

/// Handles the finished checkpoint at `position`. The replica gets this checkpoint if the stream has an offset for it.
fn begin_image(
    around: &mut Surroundings<'_>,
    token: Token,
    replica: &mut Downstream,
    position: Position,
    wake: &Wake,
) -> Result<(), String> {
    let stream = around.keys.stream();
    let announced = match replica.phase {
        Phase::Waiting { announced, .. } => announced,
        _ => None,
    };
    if announced.is_some_and(|op| op != position.opid) {
        return Err("another checkpoint than it was told of".to_owned());
    }
    let Some(offset) = stream.offset_of_checkpoint(position.opid) else {
        // The checkpoint began before the stream did, so the replica needs a new checkpoint.
        replica.phase =
            Phase::Waiting { rounds: around.checkpointer.requests.want(), announced: None };
        return Ok(());
    };
    let log = around.keys.log().ok_or("the log was closed")?.log();
    let checkpoints = log.manifest().checkpoints;
    let found = checkpoints.iter().rfind(|checkpoint| checkpoint.position == position);
    let file = &found.ok_or("the checkpoint has been replaced")?.file;
    let (image, length) = ImageReader::start(&log.directory().join(file), wake.clone())
        .map_err(|error| format!("its checkpoint cannot be read: {error}"))?;
    if !replica.is_old && announced.is_none() {
        put(
            &mut around.front.net,
            token,
            format!("+FULLRESYNC {} {offset}\r\n", stream.id()).as_bytes(),
        );
    }
    put(&mut around.front.net, token, format!("${length}\r\n").as_bytes());
    tracing::info!(bytes = length, offset, "sending a checkpoint to a replica");
    replica.sent = offset;
    replica.phase = Phase::Loading(image);
    Ok(())
}

/// An image without keys needs no checkpoint. It is built at once, at the current offset of the stream.
fn send_filtered(
    around: &mut Surroundings<'_>,
    token: Token,
    replica: &mut Downstream,
    filter: Filter,
) {
    let mut writer = Writer::new(true);
    writer.aux("redis-ver", base::RedisVersion::BASELINE.to_string().as_bytes());
    if let Some(db) = around.keys.stream().relayed_db() {
        writer.aux("repl-stream-db", db.to_string().as_bytes());
    }
    if filter.has_functions {
        around.keys.store().libraries().iter().for_each(|(_, code)| writer.function(code));
    }
    let image = writer.finish();
    let stream = around.keys.stream_mut();
    stream.select_anew();
    if !replica.is_old {
        let begin = format!("+FULLRESYNC {} {}\r\n", stream.id(), stream.offset());
        put(&mut around.front.net, token, begin.as_bytes());
    }
    replica.sent = stream.offset();
    put(&mut around.front.net, token, format!("${}\r\n", image.len()).as_bytes());
    put(&mut around.front.net, token, &image);
    go_online(around, token, replica);
}

/// The replica has the whole image.
fn go_online(around: &mut Surroundings<'_>, token: Token, replica: &mut Downstream) {
    replica.acked_at = around.env.now;
    replica.phase = Phase::Online;
    tracing::info!("replica online");
    if replica.is_rdb_only {
        around.front.net.close_after_flush(token);
    }
}

fn send_image(
    around: &mut Surroundings<'_>,
    token: Token,
    replica: &mut Downstream,
) -> Result<(), String> {
    let Phase::Loading(image) = &mut replica.phase else { return Ok(()) };
    while around.front.net.output_pending(token) < OUTPUT_AHEAD_BYTES {
        match image.next() {
            Piece::Bytes(bytes) => put(&mut around.front.net, token, &bytes),
            Piece::NotYet => break,
            Piece::Failed(error) => return Err(format!("its checkpoint cannot be read: {error}")),
            Piece::End => {
                go_online(around, token, replica);
                break;
            }
        }
    }
    Ok(())
}

fn send_stream(
    around: &mut Surroundings<'_>,
    token: Token,
    replica: &mut Downstream,
) -> Result<(), String> {
    if replica.is_rdb_only {
        return Ok(());
    }
    while replica.sent < around.keys.stream().offset()
        && around.front.net.output_pending(token) < OUTPUT_AHEAD_BYTES
    {
        let Some(output) = around.front.net.output(token) else {
            return Err("it is gone".to_owned());
        };
        let copied = around.keys.stream().copy(replica.sent, PIECE_BYTES, output.chunk());
        output.release();
        replica.sent += copied.ok_or("the backlog was lost")? as u64;
    }
    Ok(())
}

fn put(net: &mut Driver, token: Token, bytes: &[u8]) {
    if let Some(output) = net.output(token) {
        output.chunk().extend_from_slice(bytes);
        output.release();
    }
}

/// Requests the checkpoint for the gathering replicas, once they have waited long enough or enough replicas have
/// gathered.
fn gather(around: &mut Surroundings<'_>, source: &Source) {
    let settings = around.env.config.settings();
    let delay_ms = u64::from(settings.sync.delay_seconds) * 1000;
    let enough = match settings.sync.delay_replicas_max {
        0 => usize::MAX,
        count => count as usize,
    };
    let gathering: Vec<(Token, Tick)> = (source.replicas.iter())
        .filter_map(|token| {
            let replica = around.front.clients.get(*token)?.downstream.as_deref()?;
            match replica.phase {
                Phase::Gathering { since } if replica.filter.is_none() => Some((*token, since)),
                _ => None,
            }
        })
        .collect();
    let now = monotonic_clock();
    let has_waited = |(_, since): &(Token, Tick)| now.ms_since(*since) >= delay_ms;
    if gathering.is_empty() || !(gathering.iter().any(has_waited) || gathering.len() >= enough) {
        return;
    }
    let rounds = around.checkpointer.requests.want();
    for (token, _) in gathering {
        let session = around.front.clients.get_mut(token);
        if let Some(replica) = session.and_then(|session| session.downstream.as_deref_mut()) {
            replica.phase = Phase::Waiting { rounds, announced: None };
        }
    }
}

/// Cancels a checkpoint that was requested for replicas when no replica waits for it any more, unless the node
/// keeps checkpoints for itself.
fn give_up_useless_round(around: &mut Surroundings<'_>, source: &Source, is_member: bool) {
    let is_waiting = |token: &Token| {
        let replica = around.front.clients.get(*token).and_then(|s| s.downstream.as_deref());
        replica.is_some_and(|replica| {
            matches!(replica.phase, Phase::Gathering { .. } | Phase::Waiting { .. })
        })
    };
    let is_wanted = is_member
        || !around.env.config.settings().save_points.is_empty()
        || !around.checkpointer.serves_only_replicas()
        || source.replicas.iter().any(is_waiting);
    if !is_wanted {
        tracing::info!("checkpoint given up: no replica waits for it any more");
        around.checkpointer.give_up(around.keys, USELESS);
    }
}

/// The oldest offset that the backlog must keep for a replica that requests a full sync now.
pub(crate) fn full_from(checkpointer: &Checkpointer, keys: &Keyspace) -> u64 {
    let is_round = matches!(checkpointer.saving, Saving::Running(_));
    keys.stream().newest_mark().filter(|_| is_round).unwrap_or_else(|| keys.stream().offset())
}
