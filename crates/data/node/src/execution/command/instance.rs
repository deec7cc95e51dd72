//! POLLUX SETTINGS: parameters and users of the instance become those of this node.

use std::collections::BTreeSet;
use std::sync::Arc;

use acl::User;
use protocol::message::NodeSettings;
use tracing::{info, warn};
use wire::resp::reply::ErrorReply;

use super::config::enact;
use super::{NodeContext, Stop};

/// Makes parameters and users those of the instance.
pub(crate) fn adopt(cx: &mut NodeContext<'_>, told: &NodeSettings) -> Result<(), ErrorReply> {
    // Users and parameters decide replies, too.
    cx.command.keys.interest.caches.recall_all();
    let (next, mut problems) = cx.node.env.config.with_instance(&told.params);
    // No listener moves here: a master follows this port in its turn. Bad files do not keep plain clients admitted.
    cx.node.env.config.take_from(&next, &["tls-port", "tls-required"]);
    let changed = cx.node.env.config.differing(&next);
    // The files of TLS fit together or not, and have to be read again also when their names are the same.
    let (of_tls, others): (Vec<&str>, Vec<&str>) =
        changed.iter().partition(|name| name.starts_with("tls-"));
    let has_tls = told.params.keys().any(|name| name.starts_with("tls-"));
    let groups = others.iter().map(std::slice::from_ref).chain([of_tls.as_slice()]);
    for names in groups.filter(|names| !names.is_empty() || has_tls) {
        let before = cx.node.env.config.clone();
        cx.node.env.config.take_from(&next, names);
        let said: &[&str] = if names.is_empty() { &["tls-cert-file"] } else { names };
        if let Err(Stop::Error(error)) = enact(cx, before, names, said) {
            problems.push(error.to_string());
        }
    }
    if cx.node.env.config.settings().aclfile.is_empty() || !told.users.is_empty() {
        adopt_users(cx, told, &mut problems);
    }
    cx.node.env.remote_nodes.clone_from(&told.remote_nodes);
    cx.command.keys.has_unicode_search = told.capabilities.has(protocol::Capability::UnicodeSearch);
    let reservation = &cx.command.keys.reservation;
    if reservation.as_ref().map(|it| &it.ticket) != told.reservation.as_ref().map(|it| &it.ticket) {
        cx.node.front.close_where(|session| session.is_migrator);
        // After a cutover, the way back joins the stream here.
        cx.command.keys.stream_mut().select_anew();
    }
    cx.command.keys.reservation = told.reservation.clone().map(Box::new);
    let instance = cx.node.instance.get_or_insert_default();
    instance.instance.clone_from(&told.instance);
    instance.endpoint = told.endpoint;
    instance.has_no_plain_port = told.params.get("port").is_some_and(|port| port == "0");
    cx.node.close_plain_clients();
    if !changed.is_empty() {
        info!(changed = changed.join(" "), "parameters of the instance have changed");
    }
    if problems.is_empty() {
        return Ok(());
    }
    let problems = problems.join("; ");
    warn!(problems, "not all settings of the instance can be followed");
    Err(ErrorReply::from(format!(
        "ERR settings of the instance that this node cannot follow: {problems}"
    )))
}

fn adopt_users(cx: &mut NodeContext<'_>, told: &NodeSettings, problems: &mut Vec<String>) {
    let settings = cx.node.env.config.settings();
    let (requirepass, opens_channels) = (&settings.requirepass, settings.acl_pubsub_opens);
    let (users, wrong) = acl::users_of_instance(&told.users, requirepass, opens_channels);
    problems.extend(wrong);
    let names: BTreeSet<&[u8]> = users.iter().map(User::name).collect();
    let held = cx.node.front.acl.users().map(|user| user.name());
    let gone: Vec<Vec<u8>> =
        held.filter(|name| !names.contains(name)).map(<[u8]>::to_vec).collect();
    for name in gone {
        cx.node.front.remove_user(cx.command.session, &name);
    }
    for user in users {
        let is_same = |held: &Arc<User>| held.line() == user.line();
        if !cx.node.front.acl.user(user.name()).is_some_and(is_same) {
            cx.node.front.replace_user(cx.command.session, user);
        }
    }
}
