//! Makes the path and query of a request from a route and its arguments.

use base::percent::{encode_segment, encode_value};

use crate::routes::Route;
use crate::{ApiError, ErrorCode};

/// An argument goes into the path if the path names it, and otherwise into the query.
pub(super) fn of(route: &Route, arguments: &[(&str, &str)]) -> Result<String, ApiError> {
    let (mut path, mut query) = (route.path.to_owned(), String::new());
    for (name, value) in arguments {
        let placeholder = format!("{{{name}}}");
        if !path.contains(&placeholder) {
            debug_assert!(
                route.query.iter().any(|parameter| parameter.name == *name),
                "{} has no parameter {name}",
                route.path
            );
            query.push(if query.is_empty() { '?' } else { '&' });
            query.extend([name, "=", encode_value(value).as_str()]);
        } else if matches!(*value, "." | "..") {
            // No encoding helps: the URL parser would resolve these names to another path.
            return Err(ApiError::new(
                ErrorCode::NotFound,
                format!("{value:?} is not a valid name"),
            ));
        } else {
            path = path.replace(&placeholder, &encode_segment(value));
        }
    }
    debug_assert!(!path.contains('{'), "{path} lacks an argument");
    Ok(path + &query)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::routes::{AUDIT, REMOVE_HOST, STATUS};

    #[test]
    fn arguments_are_encoded_into_path_and_query() {
        assert_eq!(of(&STATUS.route, &[]).unwrap(), "/v1/status");
        let removal = of(&REMOVE_HOST.route, &[("host", "a/{lost}?"), ("lost", "true")]);
        assert_eq!(removal.unwrap(), "/v1/hosts/a%2F%7Blost%7D%3F?lost=true");
        let search = of(&AUDIT.route, &[("before", "9"), ("who", "secret (root@ä)&x")]);
        assert_eq!(search.unwrap(), "/v1/audit?before=9&who=secret%20%28root@%C3%A4%29%26x");
    }

    #[test]
    fn dots_are_refused_as_names() {
        for name in [".", ".."] {
            let refusal = of(&REMOVE_HOST.route, &[("host", name)]).unwrap_err();
            assert_eq!(refusal.code, ErrorCode::NotFound);
        }
    }
}
