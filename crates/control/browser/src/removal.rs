//! Removes keys by pattern, a few at a time, and provides the command that restores them.

use api::{ApiError, Bytes, DeleteKeys, ErrorCode, KeysDeleted};
use base::UnixMs;
use base::calendar::DateTime;
use wire::resp::response::Response;

use crate::client::{InstanceClient, SendOptions};
use crate::keys::Walk;
use crate::link::Batch;
use crate::reply::text;
use crate::target::{Access, Selector};

const EXAMPLES_COUNT_MAX: usize = 20;
/// The keys that one step scans, and the keys that one batch removes.
const STEP_KEYS: usize = 500;
const REMOVED_AT_ONCE: usize = 50;

pub fn check(name: &str, request: &DeleteKeys) -> Result<(), ApiError> {
    if request.pattern.is_empty() {
        let text = "match: say which keys, `*` for all of them";
        return Err(ApiError::new(ErrorCode::Invalid, text));
    }
    if !request.dry_run && request.confirm != name {
        let text = "keys are removed when `confirm` names the instance again";
        return Err(
            ApiError::new(ErrorCode::Conflict, text).hint("`dry_run` counts them, and shows some")
        );
    }
    Ok(())
}

/// `report_progress` gets a percentage and a text. If it fails, the removal stops.
pub async fn remove(
    client: &InstanceClient,
    request: &DeleteKeys,
    report_progress: impl Fn(u8, &str) -> Result<(), ApiError>,
) -> Result<KeysDeleted, ApiError> {
    let undo = if request.dry_run { String::new() } else { undo(client, request).await? };
    let mut done = KeysDeleted { undo, ..KeysDeleted::default() };
    let mut walk = Walk::new(request.db, request.pattern.as_bytes(), "", 0);
    loop {
        let step = walk.step(client, STEP_KEYS).await;
        let Some(step) = step.map_err(|error| stopped(error, request, &done))? else { break };
        let room = EXAMPLES_COUNT_MAX - done.examples.len();
        done.examples.extend(step.keys.iter().take(room).map(|key| Bytes::of(key)));
        if request.dry_run {
            done.keys += step.keys.len() as u64;
        } else {
            for keys in step.keys.chunks(REMOVED_AT_ONCE) {
                let removed = unlink(client, request.db, step.selector, keys).await;
                done.keys += removed.map_err(|error| stopped(error, request, &done))?;
            }
        }
        let verb = if request.dry_run { "found" } else { "removed" };
        let reported = report_progress(walk.percent(), &format!("{} keys {verb}", done.keys));
        reported.map_err(|error| stopped(error, request, &done))?;
    }
    Ok(done)
}

/// Extends an error with the number of keys that were already removed, and with the command that restores them.
fn stopped(error: ApiError, request: &DeleteKeys, done: &KeysDeleted) -> ApiError {
    if request.dry_run {
        return error;
    }
    let message = format!("{} keys were removed, then: {}", done.keys, error.message);
    let error = ApiError { message, ..error };
    if done.undo.is_empty() {
        return error;
    }
    error.hint(format!("ask again, or bring them back: {}", done.undo))
}

/// Removes keys of one shard, and returns how many of them existed.
async fn unlink(
    client: &InstanceClient,
    db: u16,
    selector: Selector,
    keys: &[Vec<u8>],
) -> Result<u64, ApiError> {
    let mut batch = Batch::default();
    for key in keys {
        batch.add(&[b"UNLINK", key]);
    }
    let received = client.send(selector, SendOptions::new(db, Access::Write), &batch).await?;
    let mut removed = 0;
    for reply in received.replies {
        match reply {
            Response::Integer(count) => removed += u64::try_from(count).unwrap_or(0),
            other => {
                let text = format!("{} answers: {}", received.node, text(&other));
                return Err(ApiError::new(ErrorCode::NotEligible, text));
            }
        }
    }
    Ok(removed)
}

/// The command that restores the keys; empty if the instance has no archive.
async fn undo(client: &InstanceClient, request: &DeleteKeys) -> Result<String, ApiError> {
    let name = &client.instance;
    let is_archived =
        client.browser.with(|state, _, _| state.backups_of(name).policy.window_seconds > 0)?;
    if !is_archived {
        return Ok(String::new());
    }
    // The time comes from the masters, because their clocks stamp the logs.
    let mut at = u64::MAX;
    for shard in client.shards()? {
        let options = SendOptions::new(0, Access::Write);
        let received = client.send(Selector::Shard(shard), options, &Batch::of(&[b"TIME"])).await?;
        at = at.min(time(&received.first()).unwrap_or(u64::MAX));
    }
    Ok(undo_text(name, UnixMs(at.saturating_sub(1)), request))
}

/// The answer to TIME, ms.
fn time(reply: &Response) -> Option<u64> {
    let Response::Array(parts) = reply else { return None };
    let [seconds, micros] = parts.as_slice() else { return None };
    let (seconds, micros): (u64, u64) = (text(seconds).parse().ok()?, text(micros).parse().ok()?);
    Some(seconds * 1000 + micros / 1000)
}

fn undo_text(name: &str, at: UnixMs, request: &DeleteKeys) -> String {
    let pattern = base::patterns::escape(&request.pattern).replace('\'', r"'\''");
    let db = request.db;
    let at = DateTime::of(at);
    format!("pollux restore {name} --at {at} --keys '{pattern}' --db {db} --keep-new")
}

#[cfg(test)]
mod tests {
    use super::*;

    fn request(pattern: &str, dry_run: bool, confirm: &str) -> DeleteKeys {
        DeleteKeys { db: 3, pattern: pattern.into(), dry_run, confirm: confirm.into() }
    }

    #[test]
    fn keys_go_when_the_instance_was_named_again() {
        let check = |request: DeleteKeys, expect: Option<ErrorCode>| {
            let code = check("shop", &request).err().map(|error| error.code);
            assert_eq!(code, expect, "{request:?}");
        };
        check(request("a*", false, "shop"), None);
        check(request("a*", true, ""), None);
        check(request("a*", false, ""), Some(ErrorCode::Conflict));
        check(request("a*", false, "Shop"), Some(ErrorCode::Conflict));
        check(request("", true, ""), Some(ErrorCode::Invalid));
    }

    #[test]
    fn the_way_back_can_be_pasted_into_a_shell() {
        let at = UnixMs(1_795_263_296_789);
        assert_eq!(
            undo_text("shop", at, &request("it's:*", false, "shop")),
            r"pollux restore shop --at 2026-11-21T12:14:56.789Z --keys 'it'\''s:*' --db 3 --keep-new"
        );
    }

    #[test]
    fn the_time_of_a_node_is_read() {
        let bulk = |text: &str| Response::Bulk(text.into());
        let reply = Response::Array(vec![bulk("1795263296"), bulk("789123")]);
        assert_eq!(time(&reply), Some(1_795_263_296_789));
        assert_eq!(time(&Response::Null), None);
    }
}
