//! Commands that name the shard they are for: IINFO, ISCAN, IMONITOR, IMEMORY.

use catalog::routing::{ForOneShard, for_one_shard};
use net::Token;
use wire::resp::reply::ErrorReply;
use wire::resp::response::encode_command;

use super::{forward, monitor};
use crate::relay::Relay;
use crate::request::Request;

/// Forwards the request to the shard that it names. Returns `false` if the request is none of these commands.
pub(super) fn perform(relay: &mut Relay, token: Token, request: &Request<'_>) -> bool {
    let found = for_one_shard(&request.args, relay.router.map.shards().len());
    let (Some(found), Some(client)) = (found, relay.clients.get(token)) else { return false };
    if client.transaction.is_some() {
        return false;
    }
    let found = match client.session.is_authenticated {
        true => found,
        false => Err(ErrorReply::NOT_LOGGED_IN),
    };
    match found {
        Err(error) => relay.answer(token, |reply| reply.error(&error)),
        Ok(ForOneShard { spec, shard }) if spec.name == "monitor" => {
            monitor::start(relay, token, vec![shard], request);
        }
        Ok(ForOneShard { spec, shard }) => {
            // The shard gets the command without the `I` and without the shard's number.
            let mut words = vec![&request.args.key(0)[1..]];
            words.extend(request.args.iter_from(2));
            let mut bytes = Vec::new();
            encode_command(&mut bytes, &words);
            forward::to_shard(relay, token, spec, shard, &bytes);
        }
    }
    true
}
