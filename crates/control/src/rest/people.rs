//! People with their roles, and links with which they sign in once.

use api::{ApiError, ChangePerson, CreateLink, ErrorCode, Link, Person, is_person_name, routes};
use axum::body::Bytes;
use axum::extract::{Path, State};
use axum::http::StatusCode;
use axum::{Extension, Json};
use base::clock;
use cluster::users::model::{PeopleChange, PersonChange, SignInLink};

use super::actor::{Actor, forbidden, hash_of};
use super::app::App;
use super::commit::commit;
use super::failure::{Failure, parse};
use super::session::{attempt, secret};
use super::table::Table;
use super::{openid, session, tokens};

/// Instances that a person or a token can be limited to.
const INSTANCES_COUNT_MAX: usize = 100;
const LINK_SECONDS_MAX: u64 = 7 * 86_400;

pub(super) fn routes(table: Table) -> Table {
    table
        .add(routes::USERS, list)
        .add(routes::USER, show)
        .add(routes::SET_USER, set)
        .add(routes::DELETE_USER, remove)
        .add(routes::CREATE_LINK, link)
        .add(routes::SESSION, session::show)
        .add(routes::SIGN_IN, session::sign_in)
        .add(routes::SIGN_OUT, session::sign_out)
        .add(routes::SIGN_IN_WAYS, session::ways)
        .add(routes::OPENID_START, openid::start)
        .add(routes::OPENID_RETURN, openid::end)
        .add(routes::SESSIONS, session::list)
        .add(routes::END_SESSION, session::end)
        .add(routes::TOKENS, tokens::list)
        .add(routes::CREATE_TOKEN, tokens::create)
        .add(routes::DELETE_TOKEN, tokens::remove)
        .add(routes::OPENID, openid::show)
        .add(routes::SET_OPENID, openid::set)
        .add(routes::REMOVE_OPENID, openid::remove)
}

async fn list(State(app): State<App>) -> Result<Json<Vec<Person>>, Failure> {
    let people = app.controller.with(|state, _, _| {
        state.people.people.keys().filter_map(|name| state.people.person(name)).collect()
    })?;
    Ok(Json(people))
}

fn find(app: &App, name: &str) -> Result<Person, ApiError> {
    let found = app.controller.with(|state, _, _| state.people.person(name))?;
    found.ok_or_else(|| {
        ApiError::new(ErrorCode::NotFound, format!("there is no person {name:?}"))
            .hint("`pollux user list` shows all, `pollux user add NAME` adds one")
    })
}

async fn show(State(app): State<App>, Path(name): Path<String>) -> Result<Json<Person>, Failure> {
    Ok(Json(find(&app, &named(&name)?)?))
}

/// People may write their names as they like.
pub(super) fn named(name: &str) -> Result<String, ApiError> {
    let name = name.trim().to_ascii_lowercase();
    match is_person_name(&name) {
        true => Ok(name),
        false => Err(ApiError::new(ErrorCode::Invalid, format!("{name:?} is no name of a person"))
            .hint("1 to 128 of a-z, 0-9 and .@_+-, the first a letter or digit")),
    }
}

/// Refuses names that belong to no instance. Those in `known` were accepted before, and may be deleted since.
pub(super) fn check_instances(
    app: &App,
    instances: &[String],
    known: &[String],
) -> Result<(), ApiError> {
    if instances.len() > INSTANCES_COUNT_MAX {
        let text = format!("at most {INSTANCES_COUNT_MAX} instances; none means all");
        return Err(ApiError::new(ErrorCode::Invalid, text));
    }
    let unknown = app.controller.with(|state, _, _| {
        let is_unknown =
            |name: &&String| !known.contains(name) && !state.instances.contains_key(*name);
        instances.iter().find(is_unknown).cloned()
    })?;
    unknown.map_or(Ok(()), |name| Err(super::instances::no_instance(&name)))
}

async fn set(
    State(app): State<App>,
    Extension(actor): Extension<Actor>,
    Path(name): Path<String>,
    body: Bytes,
) -> Result<Json<Person>, Failure> {
    let request: ChangePerson = parse(&body)?;
    let name = named(&name)?;
    let is_self = actor.person() == Some(name.as_str());
    let changes_rights =
        request.role.is_some() || request.instances.is_some() || request.sees_data.is_some();
    if !actor.is_administrator() && (changes_rights || !is_self) {
        let text = format!("{} may change their own password only", actor.who);
        return Err(forbidden(text).hint("an administrator can do this").into());
    }
    if let Some(instances) = &request.instances {
        let known = app.controller.with(|state, _, _| {
            state.people.people.get(&name).map(|person| person.instances.clone())
        })?;
        check_instances(&app, instances, &known.unwrap_or_default())?;
    }
    let password = match request.password {
        None => None,
        Some(password) => {
            if is_self {
                check_old_password(&app, &actor, &name, request.old_password).await?;
            }
            Some(app.sign_ins.passwords.hash(password).await?)
        }
    };
    let (role, instances, sees_data) = (request.role, request.instances, request.sees_data);
    let change = PersonChange { role, password, instances, sees_data };
    let keeps = actor.session.filter(|_| is_self);
    commit(&app, PeopleChange::Set { name: name.clone(), change, keeps }).await?;
    Ok(Json(find(&app, &name)?))
}

/// Whoever finds an open browser must not be able to take the person's place. A link is proof enough.
async fn check_old_password(
    app: &App,
    actor: &Actor,
    name: &str,
    old: Option<String>,
) -> Result<(), ApiError> {
    let hash = actor.session.clone().unwrap_or_default();
    let (is_by_link, kept) = app
        .controller
        .with(|state, _, _| {
            let session = state.people.session(&hash, clock::unix_ms());
            session.map(|(session, person)| (session.is_by_link, person.password.clone()))
        })?
        .unwrap_or_default();
    if is_by_link {
        return Ok(());
    }
    if kept.is_none() {
        let text = format!("{name} signs in by a provider and has no password");
        return Err(forbidden(text).hint("an administrator can set the first one"));
    }
    let attempt = attempt(actor, name);
    app.sign_ins.begin(&attempt)?;
    if !app.sign_ins.passwords.is_right(old.unwrap_or_default(), kept).await? {
        return Err(forbidden("the old password is wrong"));
    }
    app.sign_ins.succeeded(&attempt);
    Ok(())
}

async fn remove(State(app): State<App>, Path(name): Path<String>) -> Result<Json<Person>, Failure> {
    let person = find(&app, &named(&name)?)?;
    commit(&app, PeopleChange::Remove { name: person.name.clone() }).await?;
    Ok(Json(person))
}

async fn link(State(app): State<App>, body: Bytes) -> Result<(StatusCode, Json<Link>), Failure> {
    let request: CreateLink = parse(&body)?;
    if !(60..=LINK_SECONDS_MAX).contains(&request.seconds) {
        let text = format!("seconds: 60 to {LINK_SECONDS_MAX}");
        return Err(ApiError::new(ErrorCode::Invalid, text).into());
    }
    let name = named(&request.name)?;
    // The first one becomes administrator with the link.
    if app.controller.with(|state, _, _| !state.people.people.is_empty())? {
        find(&app, &name)?;
    }
    let secret = secret::<32>()?;
    let until = clock::unix_ms().plus_ms(request.seconds * 1000);
    let link = SignInLink { person: name.clone(), until };
    commit(&app, PeopleChange::AddLink { hash: hash_of(&secret), link }).await?;
    // What follows `#` stays in the browser: no server and no log on the way sees it.
    let link = Link { name, path: format!("/#sign-in={secret}"), until_ms: until };
    Ok((StatusCode::CREATED, Json(link)))
}
