//! Users with their roles, and links for signing in once.

use api::{ApiError, ChangePerson, CreateLink, ErrorCode, Link, Person, is_person_name};
use base::clock;
use planner::users::model::{PeopleChange, PersonChange, SignInLink};

use crate::actor::{Actor, forbidden};
use crate::attempts::sources_of;
use crate::secrets::{hash_of, random_secret};
use crate::service::Auth;

/// The most instances that a user or a token can be limited to.
const INSTANCES_COUNT_MAX: usize = 100;
const LINK_SECONDS_MAX: u64 = 7 * 86_400;

/// All users, by name.
pub fn list(auth: &Auth) -> Result<Vec<Person>, ApiError> {
    let state = auth.server.leader_state()?;
    Ok(state.people.people.keys().filter_map(|name| state.people.person(name)).collect())
}

/// The user with this name, in any letter case.
pub fn find(auth: &Auth, name: &str) -> Result<Person, ApiError> {
    let name = normalized(name)?;
    auth.server.leader_state()?.people.person(&name).ok_or_else(|| {
        ApiError::new(ErrorCode::NotFound, format!("there is no user {name:?}"))
            .hint("`pollux user list` shows all, `pollux user add NAME` adds one")
    })
}

/// A user name as it is stored: trimmed, and in lower case.
fn normalized(name: &str) -> Result<String, ApiError> {
    let name = name.trim().to_ascii_lowercase();
    match is_person_name(&name) {
        true => Ok(name),
        false => {
            Err(ApiError::new(ErrorCode::Invalid, format!("{name:?} is not a valid user name"))
                .hint("1 to 128 of a-z, 0-9 and .@_+-, the first a letter or digit"))
        }
    }
}

/// Refuses names of instances that do not exist. Names in `known` were accepted earlier, and stay valid after their
/// instance is deleted.
pub(crate) fn check_instances(
    auth: &Auth,
    instances: &[String],
    known: &[String],
) -> Result<(), ApiError> {
    if instances.len() > INSTANCES_COUNT_MAX {
        let text = format!("at most {INSTANCES_COUNT_MAX} instances; none means all");
        return Err(ApiError::new(ErrorCode::Invalid, text));
    }
    let state = auth.server.leader_state()?;
    let is_unknown = |name: &&String| !known.contains(name) && !state.instances.contains_key(*name);
    match instances.iter().find(is_unknown) {
        Some(name) => {
            Err(ApiError::new(ErrorCode::NotFound, format!("there is no instance {name:?}")))
        }
        None => Ok(()),
    }
}

/// Adds or changes a user. Users who are not administrators may change only their own password.
pub async fn set(
    auth: &Auth,
    actor: &Actor,
    name: &str,
    request: ChangePerson,
) -> Result<Person, ApiError> {
    let name = normalized(name)?;
    let is_self = actor.user() == Some(name.as_str());
    let changes_rights =
        request.role.is_some() || request.instances.is_some() || request.sees_data.is_some();
    if !actor.is_administrator() && (changes_rights || !is_self) {
        let text = format!("{} may change their own password only", actor.who);
        return Err(forbidden(text).hint("an administrator can do this"));
    }
    if let Some(instances) = &request.instances {
        let known =
            auth.server.leader_state()?.people.people.get(&name).map(|user| user.instances.clone());
        check_instances(auth, instances, &known.unwrap_or_default())?;
    }
    let password = match request.password {
        None => None,
        Some(password) => {
            if is_self {
                check_old_password(auth, actor, &name, request.old_password).await?;
            }
            Some(auth.passwords.hash(password).await?)
        }
    };
    let (role, instances, sees_data) = (request.role, request.instances, request.sees_data);
    let change = PersonChange { role, password, instances, sees_data };
    let keeps = actor.session.clone().filter(|_| is_self);
    auth.server.commit(PeopleChange::Set { name: name.clone(), change, keeps }).await?;
    find(auth, &name)
}

/// Requires the old password, so that an unattended browser is not enough to take over the account. A session that
/// began with a link needs no old password.
async fn check_old_password(
    auth: &Auth,
    actor: &Actor,
    name: &str,
    old: Option<String>,
) -> Result<(), ApiError> {
    let hash = actor.session.clone().unwrap_or_default();
    let (is_by_link, stored) = auth
        .server
        .leader_state()?
        .people
        .session(&hash, clock::unix_ms())
        .map(|(session, user)| (session.is_by_link, user.password.clone()))
        .unwrap_or_default();
    if is_by_link {
        return Ok(());
    }
    if stored.is_none() {
        let text = format!("{name} signs in by a provider and has no password");
        return Err(forbidden(text).hint("an administrator can set the first one"));
    }
    let attempt = sources_of(actor, name);
    auth.begin_attempt(&attempt)?;
    if !auth.passwords.is_right(old.unwrap_or_default(), stored).await? {
        return Err(forbidden("the old password is wrong"));
    }
    auth.attempt_succeeded(&attempt);
    Ok(())
}

/// Removes a user, which also ends their sessions.
pub async fn remove(auth: &Auth, name: &str) -> Result<Person, ApiError> {
    let user = find(auth, name)?;
    auth.server.commit(PeopleChange::Remove { name: user.name.clone() }).await?;
    Ok(user)
}

/// Makes a link with which a user can sign in once.
pub async fn create_link(auth: &Auth, request: &CreateLink) -> Result<Link, ApiError> {
    if !(60..=LINK_SECONDS_MAX).contains(&request.seconds) {
        let text = format!("seconds: 60 to {LINK_SECONDS_MAX}");
        return Err(ApiError::new(ErrorCode::Invalid, text));
    }
    let name = normalized(&request.name)?;
    // If there is no user yet, the link creates the first user as an administrator.
    if !auth.server.leader_state()?.people.people.is_empty() {
        find(auth, &name)?;
    }
    let secret = random_secret::<32>()?;
    let until = clock::unix_ms().plus_ms(request.seconds * 1000);
    let link = SignInLink { person: name.clone(), until };
    auth.server.commit(PeopleChange::AddLink { hash: hash_of(&secret), link }).await?;
    // Browsers do not send the fragment after `#`, so the secret reaches no proxy and no log.
    Ok(Link { name, path: format!("/#sign-in={secret}"), until_ms: until })
}
