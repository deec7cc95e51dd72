//! Change feeds. Creating or deleting a feed changes the parameter `feeds` of its instance.

use api::{ApiError, Capability, CreateFeed, ErrorCode, FeedStatus, routes};
use auth::Actor;
use axum::body::Bytes;
use axum::extract::{Path, State};
use axum::http::StatusCode;
use axum::{Extension, Json};
use base::clock;
use planner::instances::feeds;
use planner::instances::settings::{Wanted, change};
use planner::state::Command;
use protocol::feeds::{Feed, Feeds};
use protocol::parameters::FEEDS;

use super::app::App;
use super::failure::{Failure, parse};
use super::settings::{check_capability, commit_planned};
use super::table::Table;
use crate::changes::commit::after_commit;
use crate::changes::facts::no_instance;

pub(super) fn routes(table: Table) -> Table {
    table
        .add(routes::FEEDS, list)
        .add(routes::CREATE_FEED, create)
        .add(routes::FEED, show)
        .add(routes::DELETE_FEED, delete)
}

async fn list(
    State(app): State<App>,
    Path(name): Path<String>,
) -> Result<Json<Vec<FeedStatus>>, Failure> {
    Ok(Json(all(&app, &name)?))
}

async fn show(
    State(app): State<App>,
    Path((name, feed)): Path<(String, String)>,
) -> Result<Json<FeedStatus>, Failure> {
    Ok(Json(find(&app, &name, &feed)?))
}

async fn create(
    State(app): State<App>,
    Extension(actor): Extension<Actor>,
    Path(name): Path<String>,
    body: Bytes,
) -> Result<(StatusCode, Json<FeedStatus>), Failure> {
    let feed = new_feed(parse(&body)?)?;
    check_capability(&app, Capability::Feeds, "change feeds")?;
    let what = format!("feed {} created for {}", feed.name, feed.patterns.join(","));
    let late = edit(&app, &name, (&what, &actor.who), |feeds| {
        let code = feeds.get(&feed.name).map_or(ErrorCode::Conflict, |_| ErrorCode::Exists);
        feeds.insert(feed.clone()).map_err(|why| ApiError::new(code, why))
    });
    let late = late.await?;
    let mut status = find(&app, &name, &feed.name).map_err(after_commit)?;
    status.warnings = Vec::from_iter(late);
    Ok((StatusCode::CREATED, Json(status)))
}

/// Answers with the feed as it was before.
async fn delete(
    State(app): State<App>,
    Extension(actor): Extension<Actor>,
    Path((name, feed)): Path<(String, String)>,
) -> Result<Json<FeedStatus>, Failure> {
    let (status, what) = (find(&app, &name, &feed)?, format!("feed {feed} deleted"));
    let late = edit(&app, &name, (&what, &actor.who), |feeds| {
        feeds.remove(&feed).map(drop).ok_or_else(|| no_feed(&name, &feed))
    });
    Ok(Json(FeedStatus { warnings: Vec::from_iter(late.await?), ..status }))
}

fn new_feed(request: CreateFeed) -> Result<Feed, ApiError> {
    let CreateFeed { name, mut patterns, from_ms, snapshot } = request;
    if snapshot && from_ms.is_some() {
        return Err(invalid("a feed begins at a time or with a snapshot, not both"));
    }
    let now = clock::unix_ms();
    if from_ms.is_some_and(|from| from > now) {
        return Err(
            invalid("a feed cannot begin in the future").hint("without a time, it begins now")
        );
    }
    if patterns.is_empty() {
        patterns.push("*".to_owned());
    }
    let feed = Feed::new(&name, from_ms.unwrap_or(now), patterns).map_err(invalid)?;
    Ok(Feed { has_snapshot: snapshot, ..feed })
}

/// Commits an edit of the feeds. Returns a warning if a process has not applied the edit.
///
/// Each attempt reads the feeds and the version of the settings from one state, so a concurrent edit is never lost.
async fn edit(
    app: &App,
    name: &str,
    (description, by): (&str, &str),
    apply: impl Fn(&mut Feeds) -> Result<(), ApiError>,
) -> Result<Option<String>, ApiError> {
    let plan = || {
        app.controller.with(|state, _, _| {
            let instance = state.instances.get(name).ok_or_else(|| no_instance(name))?;
            let (mut feeds, mut wanted) = (instance.feeds(), Wanted { by, ..Wanted::default() });
            apply(&mut feeds)?;
            // An empty parameter would be in the way of a roll-back.
            match feeds.is_empty() {
                true => _ = wanted.unset.insert(FEEDS.to_owned()),
                false => _ = wanted.set.insert(FEEDS.to_owned(), feeds.to_string()),
            }
            let planned = change(instance, &wanted);
            let mut command =
                planned.map_err(|why| invalid(format!("parameter {FEEDS}: {why}")))?;
            if let Some(Command::ChangeSettings { what, .. }) = &mut command {
                description.clone_into(what);
            }
            Ok(command)
        })?
    };
    commit_planned(app, name, plan).await
}

fn all(app: &App, name: &str) -> Result<Vec<FeedStatus>, ApiError> {
    app.controller.with(|state, observed, now| {
        let instance = state.instances.get(name).ok_or_else(|| no_instance(name))?;
        Ok(feeds::shown((state, observed, now), instance, clock::unix_ms()))
    })?
}

fn find(app: &App, name: &str, feed: &str) -> Result<FeedStatus, ApiError> {
    all(app, name)?.into_iter().find(|it| it.name == feed).ok_or_else(|| no_feed(name, feed))
}

fn no_feed(name: &str, feed: &str) -> ApiError {
    ApiError::new(ErrorCode::NotFound, format!("instance {name} has no feed {feed:?}"))
        .hint(format!("`pollux feed list --instance {name}` shows its feeds"))
}

fn invalid(text: impl Into<String>) -> ApiError {
    ApiError::new(ErrorCode::Invalid, text)
}
