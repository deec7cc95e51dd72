//! Handlers with which browsers sign in and out, and for the list of sessions.

use std::fmt::Write as _;

use api::{OpenSession, SessionStatus, SignInWays, routes};
use auth::{Actor, approvals, openid, sessions};
use axum::body::Bytes;
use axum::extract::{Path, Query, State};
use axum::http::header::{CONTENT_SECURITY_POLICY, LOCATION, SET_COOKIE};
use axum::http::{HeaderMap, StatusCode, Uri};
use axum::response::{AppendHeaders, Html, IntoResponse as _, Response};
use axum::{Extension, Json};

use super::app::App;
use super::failure::{Failure, parse};
use super::table::Table;

/// The most characters of an error text on the page for a failed sign-in.
const TEXT_LENGTH_MAX: usize = 500;

pub(super) fn routes(table: Table) -> Table {
    table
        .add(routes::SESSION, show)
        .add(routes::SIGN_IN, sign_in)
        .add(routes::APPROVE_SIGN_IN, approve)
        .add(routes::SIGN_OUT, sign_out)
        .add(routes::SIGN_IN_WAYS, ways)
        .add(routes::OPENID_START, start_openid)
        .add(routes::OPENID_RETURN, finish_openid)
        .add(routes::SESSIONS, list)
        .add(routes::END_SESSION, end)
}

async fn show(
    State(app): State<App>,
    Extension(actor): Extension<Actor>,
) -> Result<Json<SessionStatus>, Failure> {
    Ok(Json(sessions::current(&app.auth, &actor)?))
}

async fn sign_in(
    State(app): State<App>,
    Extension(actor): Extension<Actor>,
    body: Bytes,
) -> Result<Response, Failure> {
    let (cookie, status) = sessions::sign_in(&app.auth, &actor, parse(&body)?).await?;
    Ok((AppendHeaders([(SET_COOKIE, cookie)]), Json(status)).into_response())
}

async fn approve(
    State(app): State<App>,
    Extension(actor): Extension<Actor>,
    body: Bytes,
) -> Result<Json<()>, Failure> {
    Ok(Json(approvals::approve(&app.auth, &actor, &parse(&body)?)?))
}

async fn sign_out(
    State(app): State<App>,
    Extension(actor): Extension<Actor>,
) -> Result<Response, Failure> {
    let cookie = sessions::sign_out(&app.auth, &actor).await?;
    Ok((AppendHeaders([(SET_COOKIE, cookie)]), Json(())).into_response())
}

async fn ways(State(app): State<App>) -> Json<SignInWays> {
    Json(sessions::ways(&app.auth))
}

async fn list(
    State(app): State<App>,
    Extension(actor): Extension<Actor>,
) -> Result<Json<Vec<OpenSession>>, Failure> {
    Ok(Json(sessions::list(&app.auth, &actor)?))
}

async fn end(
    State(app): State<App>,
    Extension(actor): Extension<Actor>,
    Path(id): Path<String>,
) -> Result<Json<Vec<OpenSession>>, Failure> {
    Ok(Json(sessions::end(&app.auth, &actor, &id).await?))
}

async fn start_openid(State(app): State<App>, Extension(actor): Extension<Actor>) -> Response {
    match openid::start(&app.auth, &actor).await {
        Ok((cookie, url)) => {
            let headers = AppendHeaders([(SET_COOKIE, cookie), (LOCATION, url)]);
            (StatusCode::SEE_OTHER, headers).into_response()
        }
        Err(why) => page(&actor, &why),
    }
}

async fn finish_openid(
    State(app): State<App>,
    Extension(actor): Extension<Actor>,
    headers: HeaderMap,
    uri: Uri,
) -> Response {
    let Ok(Query(callback)) = Query::try_from_uri(&uri) else {
        return page(
            &actor,
            "the provider has sent you back with something that is not understood",
        );
    };
    match openid::finish(&app.auth, &actor, &headers, callback).await {
        Ok([session, removal]) => {
            let home = format!("{}/", actor.prefix());
            let headers = [(SET_COOKIE, session), (SET_COOKIE, removal), (LOCATION, home)];
            (StatusCode::SEE_OTHER, AppendHeaders(headers)).into_response()
        }
        Err(why) => page(&actor, &why),
    }
}

/// The page that explains why a sign-in with OpenID Connect failed.
fn page(actor: &Actor, why: &str) -> Response {
    let prefix = actor.prefix();
    let mut text = String::new();
    for letter in why.chars().take(TEXT_LENGTH_MAX) {
        match letter {
            '<' | '>' | '&' | '"' | '\'' => {
                write!(text, "&#{};", u32::from(letter)).expect("a string takes everything");
            }
            letter => text.push(letter),
        }
    }
    let page = format!(
        "<!doctype html>\n<html lang=\"en\"><meta charset=\"utf-8\"><meta name=\"viewport\" content=\"width=device-width\">\n\
         <title>Not signed in</title>\n\
         <style>body{{font:16px/1.5 system-ui;max-width:36rem;margin:15vh auto;padding:0 1rem;color-scheme:light dark}}</style>\n\
         <h1>You are not signed in</h1>\n<p>{text}</p>\n<p><a href=\"{prefix}/\">Back to the console</a></p>\n</html>\n"
    );
    let policy = "default-src 'none'; style-src 'unsafe-inline'; frame-ancestors 'none'";
    let headers = [(CONTENT_SECURITY_POLICY, policy)];
    (StatusCode::FORBIDDEN, headers, Html(page)).into_response()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test]
    async fn a_page_shows_what_others_have_sent_as_text() {
        let response = page(&Actor::default(), "<script>x</script>");
        assert_eq!(response.status(), StatusCode::FORBIDDEN);
        let body = axum::body::to_bytes(response.into_body(), 10_000).await.expect("a page");
        let text = String::from_utf8_lossy(&body);
        assert!(text.contains("&#60;script&#62;x") && !text.contains("<script"), "{text}");
    }
}
