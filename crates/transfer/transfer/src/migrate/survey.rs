//! The check before a migration. Nothing is changed on either side.

mod cost;
mod omissions;
mod settings;
mod usage;
mod values;

use std::collections::BTreeSet;
use std::sync::Arc;

use api::{ADDRESSES_COUNT_MAX, CopyOptions, KeyFilter, OldServer, Survey};
use base::clock::unix_ms;
use base::patterns;
use catalog::Flag;
use remote::{Connection, Info, fence};
use wire::resp::response::Response;

pub(crate) use self::usage::survey_use;
use super::definitions::{self, Difference};
use super::feed::{EVENTS_PATTERN, EVENTS_SETTING};
use super::read::{shortened, time_of};
use super::server::{Server, address_seen_from, at};
use super::side::{Master, Side};
use super::{indexes, libraries, method, scan};
use crate::keys::{Running, link};

/// Deadlines are copied as times of day, so clocks should agree within this time, ms.
const SKEW_MS_MAX: u64 = 1000;
/// A smaller backlog holds the writes of only a moment.
const BACKLOG_BYTES_MIN: u64 = 16 << 20;
const CLIENT_NAME: &str = "pollux-migration-check";
const NAMED_COUNT_MAX: usize = 20;
/// The search for selected keys ends after this many pages of SCAN.
const SEARCHED_PAGES_MAX: usize = 400;

/// `instance` has no masters if the instance is still to be created.
pub(crate) fn survey(
    spec: &OldServer,
    options: &CopyOptions,
    instance: Running<'_>,
) -> Result<Survey, String> {
    let mut server = Server::new(spec, CLIENT_NAME.to_owned(), Arc::default())?;
    find_sentinels(&mut server)?;
    let layout = server.layout()?;
    let mut side = Side::of_server(&server, &layout, false)?;
    let OldServer { mut addresses, sentinels, master_name, .. } = server.spec.clone();
    if layout.is_cluster || addresses.is_empty() {
        let replicas = layout.replicas.iter().filter(|_| layout.is_cluster);
        let found = layout.masters.iter().map(|it| &it.0).chain(replicas);
        addresses.extend(found.filter(|it| !server.spec.addresses.contains(it)).cloned());
        addresses.truncate(ADDRESSES_COUNT_MAX);
    }
    let mut survey = Survey { addresses, sentinels, master_name, ..Survey::default() };
    survey.plan.server = describe(&side, layout.is_cluster)?;
    survey.cluster_masters = if layout.is_cluster { side.masters.len() } else { 0 };
    survey.plan.keys = side.sum(Info::keys);
    survey.plan.data_bytes = side.sum(method::data_bytes);
    survey.version =
        format!("{:.20}", side.masters[0].info.field("redis_version").unwrap_or_default());
    survey.plan.events = options.events;
    survey.last_db = side.dbs().into_iter().rfind(|db| options.filter.has_db(*db)).unwrap_or(0);
    for master in &mut side.masters {
        let address = master.address.clone();
        check_reads(master, &options.filter, &mut survey).map_err(at(&address))?;
        check_feed(master, server.connect(&address)?, &mut survey).map_err(at(&address))?;
        survey.maxmemory =
            survey.maxmemory.saturating_add(maxmemory(master).map_err(at(&address))?);
        check_use(master, &mut survey).map_err(at(&address))?;
    }
    survey.plan.warnings.extend(check_selection(&mut side, &options.filter)?);
    let search = indexes::list(&mut side, &options.filter)?;
    survey.plan.warnings.extend(search.warnings());
    if !search.definitions.is_empty() {
        let text = "the search indexes of the source are not copied, because the instance has enable-search off";
        survey.gated.insert("enable-search".to_owned(), text.to_owned());
    }
    values::check(&mut side, options, &mut survey)?;
    settings::read(&mut side.masters[0], &mut survey)?;
    cost::describe(&mut side, options, &mut survey.plan)?;
    check_instance(instance, &mut side, &options.filter, &mut survey)?;
    for texts in [&mut survey.obstacles, &mut survey.plan.warnings] {
        *texts = BTreeSet::from_iter(texts.drain(..)).into_iter().collect();
    }
    let infos = Vec::from_iter(side.masters.iter().map(|master| &master.info));
    survey.plan.warnings.splice(..0, omissions::warnings(&infos));
    Ok(survey)
}

/// Hosted services refuse CONFIG, and the INFO of old versions lacks the setting.
fn maxmemory(master: &mut Master) -> Result<u64, String> {
    if let Some(bytes) = master.info.number("maxmemory") {
        return Ok(bytes);
    }
    let words = master.connection.list(&["CONFIG", "GET", "maxmemory"])?;
    Ok(words.get(1).and_then(|it| it.parse().ok()).unwrap_or(0))
}

/// If the first address is that of a Sentinel, finds the name of the master and the other Sentinels.
fn find_sentinels(server: &mut Server) -> Result<(), String> {
    let address = server.spec.addresses.first().cloned().unwrap_or_default();
    let asked = server
        .connect_sentinel(&address)
        .and_then(|mut it| Ok((it.call(&["SENTINEL", "MASTERS"])?, it)));
    let name = &mut server.spec.master_name;
    let (masters, mut connection) = match asked {
        Ok((Response::Array(masters), connection)) => (masters, connection),
        _ if name.is_empty() => return Ok(()),
        Ok((Response::Error(why), _)) | Err(why) => {
            return Err(format!("{address} does not answer as a Sentinel: {}", shortened(&why)));
        }
        Ok(_) => return Err(format!("{address} is not a Sentinel")),
    };
    let text = |item: &Response, field| {
        Some(String::from_utf8_lossy(item.get(field)?.as_bytes()?).into_owned())
    };
    let names: Vec<String> = masters.iter().filter_map(|it| text(it, "name")).collect();
    match &names[..] {
        [only] if name.is_empty() => name.clone_from(only),
        _ if names.contains(name) => {}
        _ => {
            return Err(format!(
                "name one of the masters that Sentinel {address} watches with --master-name: {}",
                named(names)
            ));
        }
    }
    let mut sentinels = vec![address.clone()];
    if let Response::Array(others) = connection.call(&["SENTINEL", "SENTINELS", name])? {
        let found = |it| Some(address_seen_from(&address, &text(it, "ip")?, text(it, "port")?));
        sentinels.extend(others.iter().filter_map(found).take(ADDRESSES_COUNT_MAX - 1));
    }
    (server.spec.sentinels, server.spec.addresses) = (sentinels, Vec::new());
    Ok(())
}

fn describe(side: &Side, is_cluster: bool) -> Result<String, String> {
    let Master { info, address, .. } = &side.masters[0];
    let products =
        [("Valkey", "valkey_version"), ("Pollux", "pollux_version"), ("Redis", "redis_version")];
    let product = products
        .iter()
        .find_map(|(name, field)| Some(format!("{name} {:.20}", info.field(field)?)));
    let product = product.ok_or_else(|| format!("INFO of {address} names no version"))?;
    Ok(match is_cluster {
        true => format!("{product}, a cluster of {} masters", side.masters.len()),
        false => format!("{product} at {address}"),
    })
}

/// The warning for a filter, or for patterns of a filter, that select no key of the server.
fn check_selection(side: &mut Side, filter: &KeyFilter) -> Result<Option<String>, String> {
    if filter.is_all() {
        return Ok(None);
    }
    let (mut unmatched, mut has_key, mut pages) = (filter.keys.clone(), false, 0);
    'search: for master in &mut side.masters {
        let dbs: Vec<u16> =
            master.info.databases().map(|it| it.db).filter(|db| filter.has_db(*db)).collect();
        for db in dbs {
            let mut cursor = Some(0);
            while let Some(from) = cursor {
                if has_key && unmatched.is_empty() || pages == SEARCHED_PAGES_MAX {
                    break 'search;
                }
                let (next, keys) = scan::page(master, db, from)?;
                has_key |= keys.iter().any(|key| filter.has_name(key));
                unmatched.retain(|pattern| !keys.iter().any(|key| patterns::selects(pattern, key)));
                (cursor, pages) = ((next != 0).then_some(next), pages + 1);
            }
        }
    }
    let nothing = (!has_key).then(|| "--db, --keys and --exclude select no key".to_owned());
    let unmatched = Vec::from_iter(unmatched.iter().map(|it| it.replace('\n', "\\n")));
    Ok(patterns::warning(&unmatched).or(nothing).map(|text| match pages {
        SEARCHED_PAGES_MAX => format!("{text} among the first {} keys", pages * scan::BATCH_KEYS),
        _ => text,
    }))
}

/// Tries the commands of the copy on a real key.
fn check_reads(master: &mut Master, filter: &KeyFilter, survey: &mut Survey) -> Result<(), String> {
    let db = master.info.databases().map(|it| it.db).filter(|db| filter.has_db(*db)).last();
    let (_, keys) = scan::page(master, db.unwrap_or(0), 0)?;
    let Some(key) = keys.iter().find(|key| filter.has_name(key)) else { return Ok(()) };
    // No key has this name, so DUMP cannot meet a large value.
    let absent = [key.as_slice(), b":pollux-migration-check"].concat();
    let deadline = if master.info.major_version() >= 7 { "PEXPIRETIME" } else { "PTTL" };
    let mut refusal = |command: &str, key: &[u8]| {
        let words = Vec::from_iter(command.split(' ').map(str::as_bytes).chain([key]));
        Ok::<_, String>(match master.connection.call(&words)? {
            Response::Error(why) if why.starts_with("ERR") || why.starts_with("NOPERM") => {
                Some(shortened(&why))
            }
            _ => None,
        })
    };
    for (command, key) in [("TYPE", key), ("EXISTS", key), (deadline, key), ("DUMP", &absent)] {
        survey.obstacles.extend(
            refusal(command, key)?.map(|why| format!("the server refuses {command}: {why}")),
        );
    }
    if refusal("MEMORY USAGE", key)?.is_some() {
        let text =
            "without MEMORY USAGE, large keys are read in one piece, which stalls the server";
        survey.plan.warnings.push(text.to_owned());
    }
    Ok(())
}

/// `spare` is of no use afterwards.
fn check_feed(
    master: &mut Master,
    mut spare: Connection,
    survey: &mut Survey,
) -> Result<(), String> {
    if !survey.plan.events && allows_psync(master, &mut spare)? {
        if master.info.number("repl_backlog_size").is_some_and(|bytes| bytes < BACKLOG_BYTES_MIN) {
            let text = "the source's repl-backlog-size is below 16mb: after a short break, all keys may be compared again";
            survey.plan.warnings.push(text.to_owned());
        }
        return Ok(());
    }
    survey.plan.events = true;
    let warnings = &mut survey.plan.warnings;
    warnings.push("if keyspace events may have missed a change, the cutover compares all keys while writers are stopped".to_owned());
    let setting = master.connection.ask_if_allowed(&["CONFIG", "GET", EVENTS_SETTING])?;
    match setting.unwrap_or_default().get(1).map(String::as_str) {
        None => warnings.push(format!("{EVENTS_SETTING} cannot be read: make sure that it has the letters E and A")),
        Some("") => {
            survey.enables_events = true;
            warnings.push(format!("the migration sets {EVENTS_SETTING} to EA on the source"));
        }
        Some(flags) if flags.contains('E') && flags.contains('A') => {}
        Some(flags) => survey.obstacles.push(format!(
            "the server sends too few events. If its subscribers can take more: CONFIG SET {EVENTS_SETTING} {flags:.30}EA"
        )),
    }
    spare
        .ask(&["PSUBSCRIBE", EVENTS_PATTERN])
        .map(drop)
        .map_err(|why| format!("the server allows neither PSYNC nor events: {why}"))
}

/// Finds that out without making the server write an image.
fn allows_psync(master: &Master, connection: &mut Connection) -> Result<bool, String> {
    if master.info.field("repl_backlog_active").is_none() || connection.say(&["REPLCONF"])? != "+OK"
    {
        return Ok(false);
    }
    if master.info.major_version() >= 7 {
        return Ok(connection.say(&["PSYNC", "?", "none"])?.contains("not an integer"));
    }
    // Older versions take a wrong offset as a request for an image, but queue the command in a transaction.
    if connection.say(&["MULTI"])? != "+OK" {
        return Ok(false);
    }
    let is_queued = connection.say(&["PSYNC", "?", "-1"])? == "+QUEUED";
    connection.say(&["DISCARD"]).map(|_| is_queued)
}

/// Warns of modules, of commands that Pollux lacks, of a wrong clock, and of missing rights for the cutover.
fn check_use(master: &mut Master, survey: &mut Survey) -> Result<(), String> {
    let warnings = &mut survey.plan.warnings;
    let modules = master.info.fields().filter(|(name, _)| *name == "module");
    // Redis 8 and Valkey 9 list parts of themselves as modules. JSON documents are copied, and search has no keys.
    let mut modules = Vec::from_iter(modules.filter_map(|(_, it)| Info::part(it, "name")));
    if modules.contains(&"bf") && master.info.field("pollux_version").is_none() {
        warnings.push("of the keys of the module bf, only Bloom filters can be copied".to_owned());
    }
    modules.retain(|it| !["vectorset", "lua", "ReJSON", "json", "search", "bf"].contains(it));
    if !modules.is_empty() {
        warnings.push(format!(
            "the server has modules, whose keys cannot be copied: {}",
            named(modules)
        ));
    }
    let connection = &mut master.connection;
    let statistics = Info::from(
        connection.ask_if_allowed(&["INFO", "commandstats"])?.unwrap_or_default().concat(),
    );
    for (name, counts) in statistics.fields() {
        let spec = name.strip_prefix("cmdstat_").and_then(|it| catalog::find_full(it.as_bytes()));
        if spec.is_some_and(|it| !it.has(Flag::Admin) && it.name != "cluster|nodes") {
            survey.statistics += &format!("{name}:{counts}\n");
        }
    }
    let used = statistics
        .fields()
        .filter_map(|(name, _)| name.strip_prefix("cmdstat_")?.split('|').next());
    let lacking = BTreeSet::from_iter(used.filter(|name| catalog::find(name.as_bytes()).is_none()));
    if !lacking.is_empty() {
        warnings.push(format!("clients have used commands that Pollux lacks: {}", named(lacking)));
    }
    let (before, time, after) = (unix_ms(), time_of(&connection.call(&["TIME"])?), unix_ms());
    if time.is_some_and(|it| {
        before.0.saturating_sub(it.0).max(it.0.saturating_sub(after.0)) > SKEW_MS_MAX
    }) {
        warnings.push(format!(
            "the clock of {} is off by more than a second: keys expire at other times",
            master.address
        ));
    }
    if fence::Setting::read(connection)?.is_err() {
        warnings.push("the server refuses CONFIG: its settings are not taken over, and the cutover needs --writers-stopped".to_owned());
    }
    // Pollux may have functions although it shows an older version.
    if (master.info.major_version() >= 7 || master.info.field("pollux_version").is_some())
        && matches!(connection.call(&["FUNCTION", "LIST"])?, Response::Error(_))
    {
        warnings.push(
            "the server refuses FUNCTION LIST: libraries of functions are not copied".to_owned(),
        );
    }
    Ok(())
}

fn check_instance(
    instance: Running<'_>,
    old: &mut Side,
    filter: &KeyFilter,
    survey: &mut Survey,
) -> Result<(), String> {
    let (wanted, mut masters) = (libraries::list(old)?.unwrap_or_default(), Vec::new());
    for node in instance.masters {
        let (mut connection, _) =
            link::connect(node, (instance.cluster, instance.access), &[], &Arc::default())?;
        let info = connection.info()?;
        if old.masters.iter().any(|master| master.info.field("run_id") == info.field("run_id")) {
            return Err("that address leads to the instance itself".to_owned());
        }
        survey.instance_keys += info.keys();
        let mut master = Master::new(node.node.to_string(), node.slots.clone(), connection);
        let mut rivals = libraries::of_master(&mut master)?.unwrap_or_default();
        rivals.retain(|own| wanted.iter().any(|it| it.conflicts_with(own)));
        if !rivals.is_empty() {
            survey.plan.warnings.push(format!(
                "libraries of the source {} these libraries of the instance, which use the same names: {}",
                if filter.is_all() { "replace" } else { "are not copied over" },
                named(rivals.iter().map(|it| &it.name))
            ));
        }
        for db in info.databases().map(|it| it.db).filter(|db| filter.has_db(*db)) {
            let mut cursor = Some(0);
            while let Some(from) = cursor.filter(|_| !survey.has_selected_keys) {
                let (next, keys) = scan::page(&mut master, db, from)?;
                survey.has_selected_keys = keys.iter().any(|key| filter.has_name(key));
                cursor = (next != 0).then_some(next);
            }
        }
        masters.push(master);
    }
    let differences = definitions::compare(old, &mut Side::new(masters, &Arc::default())?, filter)?;
    let own = differences.into_iter().filter(|(_, difference)| *difference == Difference::Extra);
    survey.own_definitions = definitions::bounded(own.map(|(name, _)| name.to_string()));
    Ok(())
}

fn named(names: impl IntoIterator<Item: std::fmt::Display>) -> String {
    Vec::from_iter(names.into_iter().take(NAMED_COUNT_MAX).map(|name| format!("{name:.60}")))
        .join(", ")
}
