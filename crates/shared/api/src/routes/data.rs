//! Routes that look at or change the keys and clients of an instance.

use super::declaration::{Call, DATA_OPERATOR, DATA_VIEWER, OPERATOR, VIEWER, delete, get, post};
use super::query;
use crate::{
    BigKeys, ClientInfo, CloseClient, CommandAnswer, CommandHelp, CommandRequest, DeleteKeys,
    FindPrefixes, HotKeys, JobStatus, KeyPage, MessagePage, NewSubscription, SlowCommand,
    Subscription, ValuePage,
};

pub const HOT_KEYS: Call<(), HotKeys> =
    get("/v1/instances/{name}/hotkeys", DATA_VIEWER, "Keys that are used most")
        .query(&[query::LIMIT]);
pub const BIG_KEYS: Call<(), BigKeys> =
    get("/v1/instances/{name}/bigkeys", DATA_VIEWER, "The largest keys").query(&[query::LIMIT]);
pub const KEYS: Call<(), KeyPage> = get("/v1/instances/{name}/keys", DATA_VIEWER, "Find keys")
    .query(&[query::DB, query::MATCH, query::TYPE, query::CURSOR, query::LIMIT]);
pub const DELETE_KEYS: Call<DeleteKeys, JobStatus> = post(
    "/v1/instances/{name}/keys/delete",
    DATA_OPERATOR,
    "Remove keys by pattern, or count them",
);
pub const STOP_DELETING_KEYS: Call<(), ()> = post(
    "/v1/instances/{name}/keys/delete/stop",
    DATA_OPERATOR,
    "Stop all removals of keys in this instance",
);
pub const VALUE: Call<(), ValuePage> =
    get("/v1/instances/{name}/value", DATA_VIEWER, "A part of a value").query(&[
        query::DB,
        query::KEY,
        query::CURSOR,
        query::LIMIT,
        query::FIND,
        query::NEWEST,
        query::PATH,
    ]);
/// A command that writes adds its own entry to the audit log.
pub const COMMAND: Call<CommandRequest, CommandAnswer> =
    post("/v1/instances/{name}/command", DATA_VIEWER, "Send a command that the role allows")
        .read_only();
pub const COMMANDS: Call<(), Vec<CommandHelp>> =
    get("/v1/instances/{name}/commands", VIEWER, "Commands that the role allows, with help");
pub const SLOW_LOG: Call<(), Vec<SlowCommand>> =
    get("/v1/instances/{name}/slowlog", DATA_VIEWER, "Commands that took long")
        .query(&[query::LIMIT]);
pub const CLIENTS: Call<(), Vec<ClientInfo>> =
    get("/v1/instances/{name}/clients", DATA_VIEWER, "Who is connected").query(&[query::LIMIT]);
pub const CLOSE_CLIENT: Call<CloseClient, ()> =
    post("/v1/instances/{name}/clients/close", OPERATOR, "Close the connection of a client");
pub const PREFIXES: Call<FindPrefixes, JobStatus> =
    post("/v1/instances/{name}/prefixes", DATA_VIEWER, "Estimate the memory of keys by prefix")
        .read_only();
pub const SUBSCRIBE: Call<NewSubscription, Subscription> =
    post("/v1/instances/{name}/subscriptions", DATA_VIEWER, "Subscribe to channels and patterns")
        .read_only();
pub const MESSAGES: Call<(), MessagePage> =
    get("/v1/instances/{name}/subscriptions/{id}", DATA_VIEWER, "The messages of a subscription")
        .query(&[query::AFTER]);
pub const UNSUBSCRIBE: Call<(), ()> =
    delete("/v1/instances/{name}/subscriptions/{id}", DATA_VIEWER, "End a subscription")
        .read_only();
