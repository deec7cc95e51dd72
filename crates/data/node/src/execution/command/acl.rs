//! ACL: users and their rules, and what was denied.

use std::collections::BTreeSet;

use acl::{LogEntry, SelectorRules, User};
use base::number::format_double;
use catalog::versions::ReplyChange;
use catalog::{COMMANDS as CATALOG, Category};
use protocol::message::{ChangeRequest, ChangeUser};
use tracing::warn;
use wire::resp::reply::{ErrorReply, ReplyWriter};

use super::{
    Args, Binding, CmdResult, CommandContext, Handler, NodeContext, Stop, TimeoutReply, wrong_form,
};
use crate::basics::clock::Times;
use crate::clients::users::aclfile;
use crate::server::instance::{ask_for, asker};

pub(crate) const COMMANDS: &[Binding] = &[
    ("acl|cat", Handler::Data(cat)),
    ("acl|deluser", Handler::Node(deluser)),
    ("acl|dryrun", Handler::Node(dryrun)),
    ("acl|genpass", Handler::Data(genpass)),
    ("acl|getuser", Handler::Node(getuser)),
    ("acl|list", Handler::Node(list)),
    ("acl|load", Handler::Node(load)),
    ("acl|log", Handler::Node(log)),
    ("acl|save", Handler::Node(save)),
    ("acl|setuser", Handler::Node(setuser)),
    ("acl|users", Handler::Node(users)),
    ("acl|whoami", Handler::Data(whoami)),
];

/// Bits of a password that GENPASS makes.
const PASSWORD_BITS: i64 = 256;
const PASSWORD_BITS_MAX: i64 = 4096;
/// Entries that LOG shows when it is not told how many.
const LOG_ENTRIES: i64 = 10;

const NO_FILE: ErrorReply = ErrorReply::new(
    "ERR This Redis instance is not configured to use an ACL file. You may want to specify users via the ACL \
     SETUSER command and then issue a CONFIG REWRITE (assuming you have a Redis configuration file set) in order \
     to store users in the Redis configuration.",
);

fn error(text: String) -> Stop {
    Stop::Error(text.into())
}

fn whoami(cx: &mut CommandContext<'_>, _: &Args<'_>) -> CmdResult {
    cx.reply.bulk(cx.session.user.name());
    Ok(())
}

fn users(cx: &mut NodeContext<'_>, _: &Args<'_>) -> CmdResult {
    let users = cx.node.front.acl.users();
    cx.command.reply.array(users.len());
    users.for_each(|user| cx.command.reply.bulk(user.name()));
    Ok(())
}

fn list(cx: &mut NodeContext<'_>, _: &Args<'_>) -> CmdResult {
    cx.command.reply.array(cx.node.front.acl.users().len());
    cx.node.front.acl.lines().for_each(|line| cx.command.reply.bulk(&line));
    Ok(())
}

fn setuser(cx: &mut NodeContext<'_>, args: &Args<'_>) -> CmdResult {
    let name = args.key(2);
    if acl::has_spaces(name) {
        let text = "ERR Usernames can't contain spaces or null characters";
        return Err(ErrorReply::new(text).into());
    }
    let user = cx.node.front.acl.changed_user(name, &args.from(3));
    let user = user.map_err(|refusal| error(format!("ERR {refusal}")))?;
    if !belongs_to_instance(cx) {
        cx.node.front.replace_user(cx.command.session, user);
    } else if cx.node.front.acl.user(name).is_none_or(|held| held.line() != user.line()) {
        let rules = args.iter_from(3).map(|rule| text(&acl::hash_password(rule)));
        let change =
            ChangeUser { name: text(name)?, rules: Some(rules.collect::<Result<_, _>>()?) };
        let by = asker(cx, "ACL SETUSER");
        if cx.command.session.runs_transaction {
            cx.node.check_wishes()?;
            cx.node.front.replace_user(cx.command.session, user);
        }
        return ask_for(
            cx,
            ChangeRequest { users: vec![change], by, ..ChangeRequest::default() },
            TimeoutReply::Ok,
        );
    }
    cx.command.reply.ok();
    Ok(())
}

/// Whether the config servers keep the users, for all nodes alike.
fn belongs_to_instance(cx: &NodeContext<'_>) -> bool {
    cx.node.instance.is_some() && cx.node.env.config.settings().aclfile.is_empty()
}

fn text(bytes: &[u8]) -> Result<String, Stop> {
    String::from_utf8(bytes.to_vec()).map_err(|_| {
        error("ERR names and rules of the users of an instance must be UTF-8 text".to_owned())
    })
}

fn deluser(cx: &mut NodeContext<'_>, args: &Args<'_>) -> CmdResult {
    if args.iter_from(2).any(|name| name == acl::DEFAULT_USER) {
        return Err(ErrorReply::new("ERR The 'default' user cannot be removed").into());
    }
    if belongs_to_instance(cx) {
        let names: BTreeSet<&[u8]> = args.iter_from(2).collect();
        let known = names.into_iter().filter(|name| cx.node.front.acl.user(name).is_some());
        let change = |name| Ok(ChangeUser { name: text(name)?, rules: None });
        let users: Vec<ChangeUser> = known.map(change).collect::<Result<_, Stop>>()?;
        if !users.is_empty() {
            let (by, removed) = (asker(cx, "ACL DELUSER"), users.len());
            if cx.command.session.runs_transaction {
                cx.node.check_wishes()?;
                for user in &users {
                    cx.node.front.remove_user(cx.command.session, user.name.as_bytes());
                }
            }
            return ask_for(
                cx,
                ChangeRequest { users, by, ..ChangeRequest::default() },
                TimeoutReply::Count(removed),
            );
        }
    }
    let removed = args
        .iter_from(2)
        .filter(|name| cx.node.front.remove_user(cx.command.session, name))
        .count();
    cx.command.reply.count(removed);
    Ok(())
}

fn getuser(cx: &mut NodeContext<'_>, args: &Args<'_>) -> CmdResult {
    let reply = &mut cx.command.reply;
    let Some(user) = cx.node.front.acl.user(args.key(2)) else {
        reply.null();
        return Ok(());
    };
    let mut selectors = user.selector_rules();
    let root = selectors.next().expect("a user has a root selector");
    if !ReplyChange::UserSelectors.is_in(reply.version()) {
        write_user_of_redis_6(reply, user, &root);
        return Ok(());
    }
    reply.map(6 + usize::from(root.databases.is_some()));
    let shows_default = ReplyChange::PayloadFlag.is_in(reply.version());
    let flags = user.flags().filter(|flag| shows_default || *flag != "sanitize-payload");
    write_login(reply, user, &flags.collect::<Vec<_>>());
    write_rules(reply, &root);
    reply.bulk(b"selectors");
    reply.array(selectors.len());
    for rules in selectors {
        reply.map(3 + usize::from(rules.databases.is_some()));
        write_rules(reply, &rules);
    }
    Ok(())
}

fn write_login(reply: &mut ReplyWriter<'_>, user: &User, flags: &[&str]) {
    reply.bulk(b"flags");
    reply.set(flags.len());
    flags.iter().for_each(|flag| reply.bulk(flag.as_bytes()));
    reply.bulk(b"passwords");
    let hashes = user.password_hashes();
    reply.array(hashes.len());
    hashes.for_each(|hash| reply.bulk(hash.as_bytes()));
}

fn write_rules(reply: &mut ReplyWriter<'_>, rules: &SelectorRules) {
    let fields: [(&str, &[u8]); 3] = [
        ("commands", rules.commands.as_bytes()),
        ("keys", &rules.keys),
        ("channels", &rules.channels),
    ];
    let databases = rules.databases.as_ref().map(|rule| ("databases", rule.as_bytes()));
    for (name, value) in fields.into_iter().chain(databases) {
        reply.bulk(name.as_bytes());
        reply.bulk(value);
    }
}

/// Redis 6 shows keys and channels as lists of patterns, and has flags for `~*`, `&*` and `+@all`.
fn write_user_of_redis_6(reply: &mut ReplyWriter<'_>, user: &User, rules: &SelectorRules) {
    let has_channels = ReplyChange::UserChannels.is_in(reply.version());
    let flags = [
        (true, if user.is_enabled() { "on" } else { "off" }),
        (rules.keys == b"~*", "allkeys"),
        (rules.channels == b"&*" && has_channels, "allchannels"),
        (rules.commands == "+@all", "allcommands"),
        (user.needs_no_password(), "nopass"),
    ];
    let flags: Vec<&str> =
        flags.into_iter().filter_map(|(is_set, name)| is_set.then_some(name)).collect();
    reply.map(4 + usize::from(has_channels));
    write_login(reply, user, &flags);
    reply.bulk(b"commands");
    reply.bulk(rules.commands.as_bytes());
    let channels = has_channels.then_some(("channels", &rules.channels, b'&'));
    for (name, rules, sign) in [("keys", &rules.keys, b'~')].into_iter().chain(channels) {
        let rules = rules.split(|byte| *byte == b' ');
        let patterns = rules.filter_map(|rule| rule.splitn(2, |byte| *byte == sign).nth(1));
        reply.bulk(name.as_bytes());
        reply.array(patterns.clone().count());
        patterns.for_each(|pattern| reply.bulk(pattern));
    }
}

/// `ACL CAT [category]`
fn cat(cx: &mut CommandContext<'_>, args: &Args<'_>) -> CmdResult {
    match args.len() {
        2 => {
            cx.reply.array(Category::ALL.len());
            Category::ALL.iter().for_each(|category| cx.reply.bulk(category.name().as_bytes()));
        }
        3 => {
            let category = acl::find_category(args.key(2)).ok_or_else(|| {
                let name = &args.key(2)[..args.key(2).len().min(128)];
                error(format!("ERR Unknown category '{}'", String::from_utf8_lossy(name)))
            })?;
            let members = CATALOG.iter().filter(|spec| spec.categories.contains(category));
            cx.reply.array(members.clone().count());
            members.for_each(|spec| cx.reply.bulk(spec.name.as_bytes()));
        }
        _ => return Err(wrong_form(args)),
    }
    Ok(())
}

/// `ACL GENPASS [bits]`
fn genpass(cx: &mut CommandContext<'_>, args: &Args<'_>) -> CmdResult {
    let bits = match args.len() {
        2 => PASSWORD_BITS,
        3 => args.int(2)?,
        _ => return Err(wrong_form(args)),
    };
    if !(1..=PASSWORD_BITS_MAX).contains(&bits) {
        return Err(error(format!(
            "ERR ACL GENPASS argument must be the number of bits for the output password, a positive number up to \
             {PASSWORD_BITS_MAX}"
        )));
    }
    let digits = bits.unsigned_abs().div_ceil(4) as usize;
    let longest = base::random::token::<{ PASSWORD_BITS_MAX as usize / 8 }>();
    let longest = longest.map_err(|problem| error(format!("ERR no random numbers: {problem}")))?;
    cx.reply.bulk(&longest.as_bytes()[..digits]);
    Ok(())
}

/// `ACL DRYRUN user command [arg ...]`
fn dryrun(cx: &mut NodeContext<'_>, args: &Args<'_>) -> CmdResult {
    let name = |at: usize| String::from_utf8_lossy(args.key(at));
    let user = cx.node.front.acl.user(args.key(2));
    let user = user.ok_or_else(|| error(format!("ERR User '{}' not found", name(2))))?;
    let inner = args.tail(3);
    let container = catalog::find(inner.key(0));
    let spec = match (container.filter(|spec| spec.is_container()), inner.get(1)) {
        (Some(container), Some(word)) => catalog::find_subcommand(container, word),
        (_, _) => container,
    };
    let spec = spec.ok_or_else(|| error(format!("ERR Command '{}' not found", name(3))))?;
    if !spec.accepts(inner.len()) {
        return Err(ErrorReply::wrong_arity(spec.name).into());
    }
    match acl::check(user, Some(cx.command.session.db), spec, &inner) {
        Ok(()) => cx.command.reply.ok(),
        Err(denial) => cx.command.reply.bulk(&denial.detail(user, spec, &inner)),
    }
    Ok(())
}

/// `ACL LOG [count | RESET]`
fn log(cx: &mut NodeContext<'_>, args: &Args<'_>) -> CmdResult {
    let count = match args.len() {
        2 => LOG_ENTRIES,
        3 if args.is(2, "RESET") => {
            cx.node.front.acl.log.clear();
            cx.command.reply.ok();
            return Ok(());
        }
        3 => args.int(2)?,
        _ => return Err(wrong_form(args)),
    };
    let count = usize::try_from(count).unwrap_or(0);
    let entries = cx.node.front.acl.log.entries().take(count);
    cx.command.reply.array(entries.len());
    for entry in entries {
        let age_ms = cx.node.env.now.0.saturating_sub(entry.incident.at.0);
        write_entry(&mut cx.command.reply, entry, cx.node.env.clock.times(), age_ms);
    }
    Ok(())
}

fn write_entry(reply: &mut ReplyWriter<'_>, entry: &LogEntry, times: Times, age_ms: u64) {
    let incident = &entry.incident;
    let number = |value: u64| i64::try_from(value).unwrap_or(i64::MAX);
    reply.map(10);
    reply.bulk(b"count");
    reply.integer(number(entry.count));
    let texts: [(&str, &[u8]); 4] = [
        ("reason", incident.reason.name().as_bytes()),
        ("context", incident.context.name().as_bytes()),
        ("object", &incident.object),
        ("username", &incident.username),
    ];
    for (name, text) in texts {
        reply.bulk(name.as_bytes());
        reply.bulk(text);
    }
    reply.bulk(b"age-seconds");
    reply.double_text(&format_double(age_ms as f64 / 1000.0));
    reply.bulk(b"client-info");
    reply.bulk(&incident.client);
    for (name, value) in [
        ("entry-id", entry.id),
        ("timestamp-created", times.to_system(entry.created_at).0),
        ("timestamp-last-updated", times.to_system(incident.at).0),
    ] {
        reply.bulk(name.as_bytes());
        reply.integer(number(value));
    }
}

fn load(cx: &mut NodeContext<'_>, _: &Args<'_>) -> CmdResult {
    if belongs_to_instance(cx) {
        // They are those of the config servers already.
        cx.command.reply.ok();
        return Ok(());
    }
    let settings = cx.node.env.config.settings();
    if settings.aclfile.is_empty() {
        return Err(NO_FILE.into());
    }
    let users = aclfile::load(settings, settings.acl_pubsub_opens);
    let users = users.map_err(|problems| error(format!("ERR {problems}")))?;
    cx.node.front.replace_all_users(cx.command.session, users);
    cx.command.reply.ok();
    Ok(())
}

fn save(cx: &mut NodeContext<'_>, _: &Args<'_>) -> CmdResult {
    if belongs_to_instance(cx) {
        // The config servers have them already.
        cx.command.reply.ok();
        return Ok(());
    }
    let path = aclfile::path(cx.node.env.config.settings()).ok_or(NO_FILE)?;
    if let Err(problem) = aclfile::save(&path, cx.node.front.acl.lines()) {
        warn!(path = %path.display(), error = %problem, "the aclfile was not written");
        return Err(ErrorReply::new(
            "ERR There was an error trying to save the ACLs. Please check the server logs for more information",
        )
        .into());
    }
    cx.command.reply.ok();
    Ok(())
}
