//! The web console: each config server has its files, and answers without asking the leader.
//!
//! ```text
//!   /, /console/...                 the page; its script looks at the address
//!   /console/files/VERSION/PATH     styles, scripts, pictures
//! ```
//!
//! What the pages show comes from `/v1/...`, with the rights of the person who has signed in.

use api::{ApiError, ErrorCode, routes};
use auth::Actor;
use axum::Extension;
use axum::extract::Path;
use axum::http::{HeaderMap, StatusCode, header};
use axum::response::{IntoResponse as _, Response};
use console::File;

use super::failure::Failure;
use super::table::Table;

/// Nothing but files of this server, no code in the page itself, no page of others around it, and text never becomes markup.
const POLICY: &str = "default-src 'self'; base-uri 'none'; form-action 'self'; frame-ancestors 'none'; object-src 'none'; \
                      require-trusted-types-for 'script'";
/// The browser asks each time whether there is a newer one.
const ASK: &str = "no-cache";
/// Another version has another address.
const KEEP: &str = "public, max-age=31536000, immutable";

pub(super) fn routes(table: Table) -> Table {
    table
        .add(routes::HOME, page)
        .add(routes::CONSOLE, page)
        .add(routes::CONSOLE_SLASH, page)
        .add(routes::CONSOLE_PAGE, page)
        .add(routes::CONSOLE_FILE, file)
}

async fn page(Extension(actor): Extension<Actor>, headers: HeaderMap) -> Response {
    answer(&console::page(actor.prefix()), &headers, ASK)
}

async fn file(Path(path): Path<String>, headers: HeaderMap) -> Result<Response, Failure> {
    match console::file(&path) {
        Some((file, is_this_version)) => {
            Ok(answer(file, &headers, if is_this_version { KEEP } else { ASK }))
        }
        None => {
            let text = format!("the console has no file {path:?}");
            Err(ApiError::new(ErrorCode::NotFound, text).into())
        }
    }
}

fn answer(file: &File, headers: &HeaderMap, keep: &'static str) -> Response {
    let own = [
        (header::CONTENT_TYPE, file.content_type),
        (header::ETAG, file.etag.as_str()),
        (header::CACHE_CONTROL, keep),
        (header::CONTENT_SECURITY_POLICY, POLICY),
        (header::X_CONTENT_TYPE_OPTIONS, "nosniff"),
        (header::X_FRAME_OPTIONS, "DENY"),
        // Without any the browser would not say either from which page a change comes.
        (header::REFERRER_POLICY, "same-origin"),
    ];
    match is_known(headers, &file.etag) {
        true => (StatusCode::NOT_MODIFIED, own).into_response(),
        false => (own, file.bytes.clone()).into_response(),
    }
}

/// Whether the browser has this file already.
fn is_known(headers: &HeaderMap, etag: &str) -> bool {
    let known = headers.get_all(header::IF_NONE_MATCH).iter().filter_map(|it| it.to_str().ok());
    let mut known = known.flat_map(|list| list.split(',')).map(str::trim);
    known.any(|one| one == "*" || one.strip_prefix("W/").unwrap_or(one) == etag)
}

#[cfg(test)]
mod tests {
    use axum::http::HeaderValue;

    use super::*;

    #[test]
    fn a_file_is_known_by_one_of_the_tags() {
        let rows = [
            ("\"a\"", true),
            ("\"b\", \"a\"", true),
            ("W/\"a\"", true),
            ("*", true),
            ("\"b\"", false),
            ("a", false),
        ];
        for (sent, expect) in rows {
            let sent = HeaderValue::from_static(sent);
            let headers = HeaderMap::from_iter([(header::IF_NONE_MATCH, sent.clone())]);
            assert_eq!(is_known(&headers, "\"a\""), expect, "{sent:?}");
        }
        assert!(!is_known(&HeaderMap::new(), "\"a\""));
    }
}
