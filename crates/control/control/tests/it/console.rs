//! The files of the console, as a browser asks for them.

use reqwest::Response;
use trust::Name;

use crate::world::{CLUSTER, single};

fn header<'a>(response: &'a Response, name: &str) -> &'a str {
    response.headers().get(name).and_then(|value| value.to_str().ok()).unwrap_or_default()
}

#[tokio::test]
async fn a_browser_gets_the_page_and_its_files() {
    let world = single().await;
    let http = crate::world::http(Name::agent(CLUSTER, "h"));
    let url = |path: &str| format!("https://127.0.0.1:{}{path}", world.ports[0]);
    let get = async |path: &str| http.get(url(path)).send().await.expect("an answer");

    let page = get("/").await;
    assert_eq!((page.status().as_u16(), header(&page, "cache-control")), (200, "no-cache"));
    assert!(header(&page, "content-type").starts_with("text/html"), "{page:?}");
    assert!(header(&page, "content-security-policy").contains("default-src 'self';"), "{page:?}");
    assert!(header(&page, "content-security-policy").contains("frame-ancestors 'none'"));
    assert_eq!(header(&page, "x-content-type-options"), "nosniff");
    let tag = header(&page, "etag").to_owned();
    let text = page.text().await.expect("text");

    // What a browser knows is not sent again, and each address of a page leads to the same one.
    let known = http.get(url("/console/")).header("if-none-match", &tag).send().await.expect("304");
    assert_eq!((known.status().as_u16(), header(&known, "etag")), (304, tag.as_str()));
    for path in ["/console", "/console/instances/shop/data?key=a%00b", "/console/nothing"] {
        assert_eq!(get(path).await.text().await.expect("text"), text, "{path}");
    }
    let head = http.head(url("/")).send().await.expect("an answer");
    assert_eq!((head.status().as_u16(), header(&head, "etag")), (200, tag.as_str()));

    let script = text.split('"').find(|part| part.ends_with("/js/main.js")).expect("a script");
    let found = get(script).await;
    assert!(header(&found, "cache-control").contains("immutable"), "{found:?}");
    assert!(header(&found, "content-type").starts_with("text/javascript"), "{found:?}");
    // A page of another version may ask for it, too.
    let other = get("/console/files/0/js/main.js").await;
    assert_eq!((other.status().as_u16(), header(&other, "cache-control")), (200, "no-cache"));

    // Below the path of a reverse proxy, the page names its files with that path.
    for (prefix, expect) in [("/pollux/", "\"/pollux/console/"), ("//example.com", "\"/console/")] {
        let page = http.get(url("/")).header("x-forwarded-prefix", prefix).send().await;
        let page = page.expect("an answer").text().await.expect("text");
        assert_eq!(page, text.replace("\"/console/", expect), "{prefix}");
    }

    for missing in ["/console/files/0/js/none.js", "/v1/nothing", "/nothing"] {
        let answer = get(missing).await;
        assert_eq!(answer.status().as_u16(), 404, "{missing}");
        assert!(header(&answer, "content-type").starts_with("application/json"), "{missing}");
    }
    world.server.stop().await;
}
