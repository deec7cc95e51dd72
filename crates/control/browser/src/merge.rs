//! Merges the replies of all shards into one reply.

use api::Reply;
use catalog::CommandSpec;
use wire::resp::response::Response;

use crate::reply::{number, shown};

/// Returns the sum of the replies if the catalog asks for a sum, or the common reply if all shards agree. Otherwise
/// returns a map from shard to reply.
pub(crate) fn merged(spec: &CommandSpec, mut replies: Vec<(String, Response)>) -> Reply {
    let policy = spec.tips.iter().find_map(|tip| tip.strip_prefix("response_policy:"));
    let is_error = |reply: &Response| matches!(reply, Response::Error(_));
    let has_error = replies.iter().any(|(_, reply)| is_error(reply));
    if policy == Some("agg_sum") && !has_error {
        let sum: u64 = replies.iter().map(|(_, reply)| number(reply)).sum();
        return Reply::Integer(i64::try_from(sum).unwrap_or(i64::MAX));
    }
    // Only one shard runs the script that is to be killed; the other shards reply with an error.
    if policy == Some("one_succeeded")
        && let Some(at) = replies.iter().position(|(_, reply)| !is_error(reply))
    {
        return shown(replies.swap_remove(at).1);
    }
    if replies.windows(2).all(|pair| pair[0].1 == pair[1].1) {
        return replies.pop().map_or(Reply::Nil, |(_, reply)| shown(reply));
    }
    let by_name = |(shard, reply)| (Reply::Status(shard), shown(reply));
    Reply::Map(replies.into_iter().map(by_name).collect())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn replies_of_shards_become_one() {
        let check = |command: &str, replies: &[Response], expect: Reply| {
            let spec = catalog::find_full(command.as_bytes()).expect(command);
            let name =
                |(index, reply): (usize, &Response)| (format!("shard-{index}"), reply.clone());
            let replies = replies.iter().enumerate().map(name).collect();
            assert_eq!(merged(spec, replies), expect, "{command}");
        };
        let (ok, busy) = (Response::Simple("OK".into()), Response::Error("NOTBUSY".into()));
        check("dbsize", &[Response::Integer(3), Response::Integer(4)], Reply::Integer(7));
        check("flushall", &[ok.clone(), ok.clone()], Reply::Status("OK".into()));
        check("script|kill", &[busy.clone(), ok.clone()], Reply::Status("OK".into()));
        check("script|kill", &[busy.clone(), busy.clone()], Reply::Error("NOTBUSY".into()));
        check("info", &[], Reply::Nil);
        let of = |shard: &str, reply| (Reply::Status(shard.to_owned()), reply);
        let both = vec![
            of("shard-0", Reply::Status("OK".into())),
            of("shard-1", Reply::Error("NOTBUSY".into())),
        ];
        check("flushall", &[ok, busy], Reply::Map(both));
    }
}
