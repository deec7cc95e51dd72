//! Users and tokens that are limited to some instances: what they may ask for, and what is left out of the answers.
//!
//! The [`Scope`] of a route decides. By default they may use a route only if its path names one of their instances.

use std::collections::BTreeSet;

use api::routes::{self, Route, Scope};
use api::{
    ApiError, ChangeBackupPolicy, ChangeInstance, Destination, DrillKind, DrillRequest, ErrorCode,
    PersonRole, RestoreRequest, Undelete,
};
use auth::{Actor, forbidden};
use axum::body::{Body, Bytes, to_bytes};
use axum::extract::Query;
use axum::http::{Method, Uri, header};
use axum::response::{IntoResponse as _, Response};
use serde_json::Value;

use super::app::App;
use super::failure::{Failure, parse};
use super::query::decoded_part;

/// Largest answer that is cut down.
const ANSWER_BYTES_MAX: usize = 64 << 20;

/// Paths that begin like these have the name of an instance as their third segment.
const OF_INSTANCE: [&str; 3] =
    [routes::INSTANCE.route.path, routes::UNDELETE.route.path, routes::INSTANCE_HEALTH.route.path];
/// Paths that begin like this have the id of a backup as their third segment.
const OF_BACKUP: &str = routes::BACKUP.route.path;

/// What becomes of an answer.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(super) enum Share {
    All,
    /// These lists are cut down.
    Lists(&'static [(&'static str, &'static str)]),
    Metrics,
}

/// The instance that a path names; `template`: as the table has it.
pub(super) fn instance_of(template: &str, path: &str) -> Option<String> {
    // As the handler gets it: with an encoded hyphen a backup would seem to be of another instance.
    let named = decoded_part(path.split('/').nth(3)?)?;
    if OF_INSTANCE.iter().any(|of| template.starts_with(of)) {
        return Some(named);
    }
    // `shop-20261221-0300`
    let instance = named.rsplitn(3, '-').nth(2).filter(|_| template.starts_with(OF_BACKUP));
    instance.map(str::to_owned)
}

/// The instance of the global instance that a path names.
pub(super) fn instance_of_global(app: &App, template: &str, path: &str) -> Option<String> {
    let name = path.split('/').nth(3).filter(|_| template.starts_with(routes::GLOBAL.route.path));
    let state = app.controller.consensus.state();
    Some(state.global_named(&decoded_part(name?)?)?.instance.clone())
}

/// Refuses requests about what is none of their business.
pub(super) fn check(app: &App, actor: &Actor, route: &Route, uri: &Uri) -> Result<Share, ApiError> {
    if actor.instances.is_empty() {
        return Ok(Share::All);
    }
    // A change of a global instance reaches other clusters.
    let of_global =
        || instance_of_global(app, route.path, uri.path()).filter(|_| route.is_read_only);
    let named = instance_of(route.path, uri.path()).or_else(of_global);
    match route.scope {
        Scope::Unlimited => Ok(Share::All),
        Scope::Lists(lists) => Ok(Share::Lists(lists)),
        Scope::FilteredMetrics => Ok(Share::Metrics),
        Scope::RequestedMetrics if asks_for_own(app, actor, uri) => Ok(Share::All),
        Scope::NamedInstance | Scope::RequestedMetrics => match named {
            None => Err(beyond(actor, "this is about the whole cluster")),
            Some(instance) if !actor.sees(&instance) => {
                Err(beyond(actor, &format!("this is about {instance}")))
            }
            Some(_) => Ok(Share::All),
        },
    }
}

/// Refuses a body that asks for more than the route's rule covers, or that would reach others although the path names an instance of
/// theirs.
pub(super) fn check_body(
    app: &App,
    actor: &Actor,
    route: &Route,
    uri: &Uri,
    body: &Bytes,
) -> Result<(), ApiError> {
    if route.method == Method::GET {
        return Ok(());
    }
    let store = || {
        let instance = instance_of(route.path, uri.path()).unwrap_or_default();
        app.controller.consensus.state().backups_of(&instance).policy.store
    };
    check_rights(actor, route, body, store)?;
    match !actor.instances.is_empty() && reaches_others(actor, route, body, store) {
        false => Ok(()),
        true => Err(beyond(actor, "this would reach further")),
    }
}

/// `store`: where the backups of the instance are.
fn check_rights(
    actor: &Actor,
    route: &Route,
    body: &Bytes,
    store: impl Fn() -> String,
) -> Result<(), ApiError> {
    let lacks = if route.is(routes::CHANGE_INSTANCE) && actor.role < Some(PersonRole::Administrator)
    {
        let is_file = |name: &String| name.trim().eq_ignore_ascii_case("aclfile");
        let changes_users = parse(body).is_ok_and(|change: ChangeInstance| {
            !change.users.is_empty() || change.set.keys().chain(&change.unset).any(is_file)
        });
        changes_users
            .then_some("change the users of an instance: that takes the role administrator")
    } else if route.is(routes::CHANGE_BACKUP_POLICY) && !actor.sees_data {
        changes_store(body, store)
            .then_some("choose where backups go: that takes the right to see keys and values")
    } else {
        None
    };
    lacks.map_or(Ok(()), |what| {
        Err(forbidden(format!("{} may not {what}", actor.who)).hint(actor.how_to_get_more()))
    })
}

fn changes_store(body: &Bytes, store: impl Fn() -> String) -> bool {
    parse(body).is_ok_and(|change: ChangeBackupPolicy| {
        change.encrypt_key_file.is_some() || change.store.is_some_and(|wanted| wanted != store())
    })
}

/// `store`: where the backups of the instance are. Bodies are read as the handlers read them, which refuse what they do not understand.
fn reaches_others(actor: &Actor, route: &Route, body: &Bytes, store: impl Fn() -> String) -> bool {
    if route.is(routes::RESTORE) {
        parse(body).is_ok_and(|request: RestoreRequest| {
            let is_foreign =
                matches!(&request.into, Destination::New { name, .. } if !actor.sees(name));
            is_foreign || request.store.is_some() || request.cluster.is_some()
        })
    } else if route.is(routes::CHANGE_BACKUP_POLICY) {
        // A store could give access to files on hosts, or to data of other clusters.
        changes_store(body, store)
    } else if route.is(routes::ERASE) {
        parse(body).is_ok_and(|request: api::EraseRequest| request.store.is_some())
    } else if route.is(routes::UNDELETE) {
        parse(body)
            .is_ok_and(|request: Undelete| request.name.is_some_and(|name| !actor.sees(&name)))
    } else if route.is(routes::DRILL) {
        // A host also runs nodes of other instances.
        parse(body).is_ok_and(|request: DrillRequest| request.kind != DrillKind::Process)
    } else {
        // An export writes a file on a host.
        route.is(routes::EXPORT_BACKUP)
    }
}

fn beyond(actor: &Actor, what: &str) -> ApiError {
    let Actor { who, instances, .. } = actor;
    forbidden(format!("{who} is limited to {}, and {what}", instances.join(", ")))
        .hint(actor.how_to_get_more())
}

/// What figures are called that belong to their instances.
fn subjects(app: &App, actor: &Actor) -> BTreeSet<String> {
    let state = app.controller.consensus.state();
    let instances = actor.instances.iter().filter_map(|name| state.instances.get(name));
    let mut subjects = BTreeSet::new();
    for instance in instances {
        subjects.insert(format!("instance/{}", instance.name));
        subjects.extend(instance.shards.iter().map(ToString::to_string));
        let nodes = state.nodes.values().filter(|node| instance.shards.contains(&node.shard));
        subjects.extend(nodes.map(|node| node.id.to_string()));
        subjects.extend(state.proxies_of(&instance.name).map(|proxy| proxy.id.to_string()));
    }
    subjects
}

fn asks_for_own(app: &App, actor: &Actor, uri: &Uri) -> bool {
    let Ok(Query(pairs)) = Query::<Vec<(String, String)>>::try_from_uri(uri) else { return false };
    let own = subjects(app, actor);
    let mut asked = pairs.iter().filter(|(name, _)| name == "subjects").peekable();
    asked.peek().is_some()
        && asked.all(|(_, subjects)| subjects.split(',').all(|subject| own.contains(subject)))
}

/// The answer as far as it is their business.
pub(super) async fn cut(app: &App, actor: &Actor, share: Share, response: Response) -> Response {
    let is_needed = match share {
        Share::All => false,
        Share::Lists(_) | Share::Metrics => response.status().is_success(),
    };
    if !is_needed {
        return response;
    }
    let (mut head, body) = response.into_parts();
    let body = to_bytes(body, ANSWER_BYTES_MAX).await.unwrap_or_default();
    let Ok(mut value) = serde_json::from_slice::<Value>(&body) else {
        let text = "this form of the answer cannot be cut down to some instances: ask for JSON";
        return Failure::from(ApiError::new(ErrorCode::Forbidden, text)).into_response();
    };
    match share {
        Share::Lists(lists) => cut_lists(actor, lists, &mut value),
        Share::Metrics => {
            let own = subjects(app, actor);
            if let Some(all) = value.get_mut("subjects").and_then(Value::as_object_mut) {
                all.retain(|subject, _| own.contains(subject));
            }
        }
        Share::All => {}
    }
    head.headers.remove(header::CONTENT_LENGTH);
    Response::from_parts(head, Body::from(value.to_string()))
}

fn cut_lists(actor: &Actor, lists: &[(&str, &str)], value: &mut Value) {
    for (place, field) in lists {
        let Some(list) = value.pointer_mut(place).and_then(Value::as_array_mut) else { continue };
        list.retain(|element| {
            let instance = element.get(field).and_then(Value::as_str);
            instance.is_some_and(|instance| actor.sees(instance))
        });
    }
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    fn limited() -> Actor {
        Actor { who: "bob".into(), instances: vec!["shop".into()], ..Actor::default() }
    }

    #[test]
    fn paths_name_instances() {
        for (template, path, expect) in [
            ("/v1/instances/{name}", "/v1/instances/shop", Some("shop")),
            ("/v1/instances/{name}/scale", "/v1/instances/shop/scale", Some("shop")),
            ("/v1/instances", "/v1/instances", None),
            ("/v1/backups/{id}", "/v1/backups/web-shop-20261221-0300", Some("web-shop")),
            ("/v1/backups/{id}/verify", "/v1/backups/shop-20261221-030517/verify", Some("shop")),
            ("/v1/backups/{id}", "/v1/backups/shop", None),
            ("/v1/backups/{id}", "/v1/backups/web-shop-20261221%2D0300", Some("web-shop")),
            ("/v1/instances/{name}", "/v1/instances/sh%6Fp", Some("shop")),
            ("/v1/instances/{name}", "/v1/instances/%ff", None),
            ("/v1/specs/{name}", "/v1/specs/shop", None),
        ] {
            assert_eq!(instance_of(template, path).as_deref(), expect, "{path}");
        }
    }

    #[test]
    fn lists_are_cut_down() {
        let check = |route: Route, mut value: Value, expect: Value| {
            let Scope::Lists(lists) = route.scope else { panic!("{} has no lists", route.path) };
            cut_lists(&limited(), lists, &mut value);
            assert_eq!(value, expect, "{}", route.path);
        };
        check(
            routes::STATUS.route,
            json!({
                "instances": [{"name": "shop"}, {"name": "other"}],
                "hosts": [{"name": "a"}], "warnings": ["other is slow"], "revision": 7,
            }),
            json!({"instances": [{"name": "shop"}], "hosts": [], "warnings": [], "revision": 7}),
        );
        check(
            routes::EVENTS.route,
            json!([{"id": 1}, {"id": 2, "instance": "shop"}, {"id": 3, "instance": "other"}]),
            json!([{"id": 2, "instance": "shop"}]),
        );
    }

    #[test]
    fn what_reaches_others_is_refused() {
        let check = |route: Route, body: Value, expect: bool| {
            let text = Bytes::from(body.to_string());
            let found = reaches_others(&limited(), &route, &text, || "s3://own".to_owned());
            assert_eq!(found, expect, "{} {body}", route.path);
        };
        let restore = routes::RESTORE.route;
        check(restore, json!({"target": "newest", "into": "in-place"}), false);
        check(restore, json!({"target": "newest", "into": {"new": {"name": "shop"}}}), false);
        check(restore, json!({"target": "newest", "into": {"new": {"name": "other"}}}), true);
        // Fields may come as a list.
        check(restore, json!(["newest", null, null, null, {}, false, {"new": ["other"]}]), true);
        let elsewhere = json!({"target": "newest", "into": "in-place", "store": "s3://other"});
        check(restore, elsewhere, true);
        let policy = routes::CHANGE_BACKUP_POLICY.route;
        check(policy, json!({"store": "s3://own", "keep_seconds": 60}), false);
        check(policy, json!({"store": "/etc"}), true);
        check(routes::UNDELETE.route, json!({"port": 7000}), false);
        check(routes::UNDELETE.route, json!({"name": "other"}), true);
        check(routes::DRILL.route, json!({"kind": "process"}), false);
        check(routes::DRILL.route, json!({"kind": "host"}), true);
        check(routes::SCALE.route, json!({"replicas": 2}), false);
    }

    #[test]
    fn people_change_what_is_their_own_and_remove_nobody() {
        assert_eq!(routes::SET_USER.route.scope, Scope::Unlimited);
        assert_eq!(routes::DELETE_USER.route.scope, Scope::NamedInstance);
    }
}
