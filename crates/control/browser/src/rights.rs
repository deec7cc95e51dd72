//! Which role may use which command. The catalog's flags and categories decide, with exceptions by name.
//!
//! | role | commands |
//! |---|---|
//! | viewer | that read, and that show how a node is |
//! | operator | that write, run scripts or publish messages; CONFIG GET, without passwords |
//! | administrator | that change users, parameters and clients |
//!
//! No role may use commands that would tie up the connection, or that do the job of the config servers. The refusal
//! names an alternative.

use api::PersonRole;
use catalog::{Category, CommandSpec, Flag};

#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) enum Right {
    /// Users with this role or a higher role.
    Since(PersonRole),
    /// As `Since`, but the user must confirm with the instance's name: the command removes much data or pauses all
    /// clients.
    Confirmed(PersonRole),
    /// `NAME` in the text stands for the instance.
    Nobody(&'static str),
}

const CONNECTION: &str =
    "it is about the connection, which is shared here. Connect to the endpoint with redis-cli";
const DATABASE: &str = "the database is chosen beside the command (`db`)";
const MESSAGES: &str = "messages need a connection that stays open. Use the page Pub/Sub, or redis-cli at the endpoint";
const MONITOR: &str =
    "it costs every client, and never ends. See the slow log, or `pollux instance hotkeys NAME`";
const TRANSACTION: &str =
    "each command is sent by itself. Use EVAL for several at once, or redis-cli at the endpoint";
const KEYS: &str =
    "it holds up all clients while it goes through all keys. Search for keys instead";
const WAIT: &str = "a command here returns when the replicas in sync have it. `pollux instance set NAME --durability sync` makes all writes wait";
const SHUTDOWN: &str = "the agents would start the nodes again. `pollux instance delete NAME` removes the instance, and keeps its data for 7 days";
const TESTS: &str = "it is made for tests of a server, and can stop or spoil it";
const MASTERS: &str = "the config servers choose the masters: `pollux instance failover NAME`";
const SLOTS: &str = "the config servers decide about nodes and slots: `pollux instance scale NAME`";
const REPLICAS: &str = "it is for replicas. `pollux instance create NEW --from redis://HOST:PORT` makes an instance that follows a server";
const MIGRATE: &str = "the node would connect to another server. Use DUMP here and RESTORE there";
const MODULES: &str = "no module can be loaded. JSON, search and Bloom filters are built in";

pub(crate) fn right(spec: &CommandSpec) -> Right {
    if let Some(text) = instead(spec.name) {
        return Right::Nobody(text);
    }
    let role = role(spec);
    match spec.name {
        "client|pause" | "flushall" | "flushdb" | "ft.dropindex" | "function|flush" | "swapdb" => {
            Right::Confirmed(role)
        }
        _ => Right::Since(role),
    }
}

fn role(spec: &CommandSpec) -> PersonRole {
    let runs_scripts = spec.categories.contains(Category::Scripting);
    let is_for_admins = spec.has(Flag::Admin) || spec.categories.contains(Category::Dangerous);
    let shows_parameters = spec.name == "config|get";
    if spec.is_container() || spec.short_name() == "help" || only_shows(spec.name) {
        PersonRole::Viewer
    } else if spec.has(Flag::Write) || runs_scripts || shows_parameters || acts(spec.name) {
        PersonRole::Operator
    } else if is_for_admins && !spec.has(Flag::Readonly) {
        PersonRole::Administrator
    } else {
        PersonRole::Viewer
    }
}

/// Commands that are flagged as changes, but show only what every viewer can see anyway.
fn only_shows(name: &str) -> bool {
    matches!(
        name,
        "client|list"
            | "cluster|count-failure-reports"
            | "cluster|replicas"
            | "cluster|slaves"
            | "commandlog|get"
            | "commandlog|len"
            | "function|dump"
            | "function|list"
            | "function|stats"
            | "hotkeys|get"
            | "info"
            | "lastsave"
            | "latency|doctor"
            | "latency|graph"
            | "latency|histogram"
            | "latency|history"
            | "latency|latest"
            | "module|list"
            | "role"
            | "script|exists"
            | "slowlog|get"
            | "slowlog|len"
    )
}

/// Commands that have an effect although no flag says so.
fn acts(name: &str) -> bool {
    matches!(name, "memory|purge" | "publish" | "spublish")
}

/// What to do in place of a command that does not work here.
fn instead(name: &str) -> Option<&'static str> {
    Some(match name {
        "asking"
        | "auth"
        | "client|caching"
        | "client|capa"
        | "client|getname"
        | "client|getredir"
        | "client|id"
        | "client|import-source"
        | "client|info"
        | "client|no-evict"
        | "client|no-touch"
        | "client|reply"
        | "client|setinfo"
        | "client|setname"
        | "client|tracking"
        | "client|trackinginfo"
        | "hello"
        | "quit"
        | "readonly"
        | "readwrite"
        | "reset"
        | "script|debug" => CONNECTION,
        "select" => DATABASE,
        "psubscribe" | "punsubscribe" | "ssubscribe" | "subscribe" | "sunsubscribe"
        | "unsubscribe" => MESSAGES,
        "monitor" => MONITOR,
        "discard" | "exec" | "multi" | "unwatch" | "watch" => TRANSACTION,
        "keys" => KEYS,
        "wait" | "waitaof" => WAIT,
        "shutdown" => SHUTDOWN,
        "debug" | "pfdebug" | "pfselftest" | "restore-asking" => TESTS,
        "cluster|failover" | "failover" | "replicaof" | "slaveof" => MASTERS,
        "cluster|addslots"
        | "cluster|addslotsrange"
        | "cluster|bumpepoch"
        | "cluster|delslots"
        | "cluster|delslotsrange"
        | "cluster|flushslots"
        | "cluster|forget"
        | "cluster|meet"
        | "cluster|replicate"
        | "cluster|reset"
        | "cluster|saveconfig"
        | "cluster|set-config-epoch"
        | "cluster|setslot" => SLOTS,
        "psync" | "replconf" | "sync" => REPLICAS,
        "migrate" => MIGRATE,
        "module|load" | "module|loadex" | "module|unload" => MODULES,
        _ => return None,
    })
}

#[cfg(test)]
mod tests {
    use catalog::COMMANDS;

    use super::*;

    /// Every command of the catalog. A new command must be added here, with the role that may use it.
    const TABLE: [(&str, &str); 6] = [
        (
            "viewer",
            "acl acl|cat acl|genpass acl|help acl|whoami bitcount bitfield_ro bitpos client \
             client|help client|list cluster clusterscan cluster|count-failure-reports \
             cluster|countkeysinslot cluster|getkeysinslot cluster|help cluster|info \
             cluster|keyslot cluster|links cluster|myid cluster|myshardid cluster|nodes \
             cluster|replicas cluster|shards cluster|slaves cluster|slot-stats cluster|slots \
             command commandlog commandlog|get commandlog|help commandlog|len command|count \
             command|docs command|getkeys command|getkeysandflags command|help command|info \
             command|list config config|help dbsize digest dump echo exists expiretime function \
             function|dump function|help function|list function|stats geodist geohash geopos \
             georadius_ro georadiusbymember_ro geosearch get getbit getrange hexists hexpiretime \
             hget hgetall hkeys hlen hmget hotkeys hotkeys|get hotkeys|help hpexpiretime hpttl \
             hrandfield hscan hstrlen httl hvals info lastsave latency latency|doctor \
             latency|graph latency|help latency|histogram latency|history latency|latest lcs \
             lindex llen lolwut lpos lrange memory memory|doctor memory|help memory|malloc-stats \
             memory|stats memory|usage mget module module|help module|list object object|encoding \
             object|freq object|help object|idletime object|refcount pexpiretime pfcount ping pttl \
             pubsub pubsub|channels pubsub|help pubsub|numpat pubsub|numsub pubsub|shardchannels \
             pubsub|shardnumsub randomkey role scan scard script script|exists script|help sdiff \
             sinter sintercard sismember slowlog slowlog|get slowlog|help slowlog|len smembers \
             smismember sort_ro srandmember sscan strlen substr sunion time touch ttl type xgroup \
             xgroup|help xinfo xinfo|consumers xinfo|groups xinfo|help xinfo|stream xlen xpending \
             xrange xread xrevrange zcard zcount zdiff zinter zintercard zlexcount zmscore \
             zrandmember zrange zrangebylex zrangebyscore zrank zrevrange zrevrangebylex \
             zrevrangebyscore zrevrank zscan zscore zunion \
             ft._list ft.aggregate ft.aliaslist ft.cursor ft.cursor|del ft.cursor|read ft.hybrid \
             ft.info ft.search ft.sugget ft.suglen ft.tagvals \
             json.arrindex json.arrlen json.debug json.debug|help json.debug|memory \
             json.get json.mget json.objkeys json.objlen json.resp json.strlen json.type \
             bf.card bf.debug bf.exists bf.info bf.mexists bf.scandump",
        ),
        (
            "operator",
            "append bitfield bitop blmove blmpop blpop brpop brpoplpush bzmpop bzpopmax bzpopmin \
             config|get copy decr decrby del delex delifeq eval eval_ro evalsha evalsha_ro expire \
             expireat fcall fcall_ro function|delete function|kill function|load function|restore \
             geoadd georadius georadiusbymember geosearchstore getdel getex getset hdel hexpire \
             hexpireat hgetdel hgetex hincrby hincrbyfloat hmset hpersist hpexpire hpexpireat hset \
             hsetex hsetnx incr incrby incrbyfloat increx linsert lmove lmpop lpop lpush lpushx \
             lrem lset ltrim memory|purge move mset msetex msetnx persist pexpire pexpireat pfadd \
             pfmerge psetex publish rename renamenx restore rpop rpoplpush rpush rpushx sadd \
             script|flush script|kill script|load script|show sdiffstore set setbit setex setnx \
             setrange sinterstore smove sort spop spublish srem sunionstore unlink xack xackdel \
             xadd xautoclaim xcfgset xclaim xdel xdelex xgroup|create xgroup|createconsumer \
             xgroup|delconsumer xgroup|destroy xgroup|setid xidmprecord xnack xreadgroup xsetid \
             xtrim zadd zdiffstore zincrby zinterstore zmpop zpopmax zpopmin zrangestore zrem \
             zremrangebylex zremrangebyrank zremrangebyscore zunionstore \
             ft.aliasadd ft.aliasdel ft.aliasupdate ft.alter ft.create ft.sugadd ft.sugdel \
             json.arrappend \
             json.arrinsert json.arrpop json.arrtrim json.clear json.del json.forget json.merge \
             json.mset json.numincrby json.nummultby json.numpowby json.set json.strappend \
             json.toggle bf.add bf.insert bf.loadchunk bf.madd bf.reserve",
        ),
        (
            "administrator",
            "acl|deluser acl|dryrun acl|getuser acl|list acl|load acl|log acl|save acl|setuser \
             acl|users bgrewriteaof bgsave client|kill client|unblock client|unpause \
             commandlog|reset config|resetstat config|rewrite config|set hotkeys|reset \
             hotkeys|start hotkeys|stop latency|reset save slowlog|reset",
        ),
        ("confirmed operator", "flushall flushdb ft.dropindex function|flush swapdb"),
        ("confirmed administrator", "client|pause"),
        (
            "nobody",
            "asking auth client|caching client|capa client|getname client|getredir client|id \
             client|import-source client|info client|no-evict client|no-touch client|reply \
             client|setinfo client|setname client|tracking client|trackinginfo cluster|addslots \
             cluster|addslotsrange cluster|bumpepoch cluster|delslots cluster|delslotsrange \
             cluster|failover cluster|flushslots cluster|forget cluster|meet cluster|replicate \
             cluster|reset cluster|saveconfig cluster|set-config-epoch cluster|setslot debug \
             discard exec failover hello keys migrate module|load module|loadex module|unload \
             monitor multi pfdebug pfselftest psubscribe psync punsubscribe quit readonly \
             readwrite replconf replicaof reset restore-asking script|debug select shutdown \
             slaveof ssubscribe subscribe sunsubscribe sync unsubscribe unwatch wait waitaof watch",
        ),
    ];

    fn word(right: Right) -> String {
        match right {
            Right::Since(role) => role.to_string(),
            Right::Confirmed(role) => format!("confirmed {role}"),
            Right::Nobody(_) => "nobody".to_owned(),
        }
    }

    #[test]
    fn every_command_has_its_people() {
        let mut listed = 0;
        for (expect, names) in TABLE {
            for name in names.split(' ') {
                let spec = catalog::find_full(name.as_bytes()).expect(name);
                assert_eq!(word(right(spec)), expect, "{name}");
                listed += 1;
            }
        }
        let is_listed =
            |name: &str| TABLE.iter().any(|(_, all)| all.split(' ').any(|it| it == name));
        let missing: Vec<&str> =
            COMMANDS.iter().map(|spec| spec.name).filter(|name| !is_listed(name)).collect();
        assert!(missing.is_empty(), "who may use these? {missing:?}");
        assert_eq!(listed, COMMANDS.len(), "a command is listed twice");
    }

    #[test]
    fn no_viewer_writes() {
        for spec in &COMMANDS {
            let is_for_viewers = right(spec) == Right::Since(PersonRole::Viewer);
            assert!(!(is_for_viewers && spec.has(Flag::Write)), "{}", spec.name);
        }
    }
}
