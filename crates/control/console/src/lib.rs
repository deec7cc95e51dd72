//! The web console as files in the binary.
//!
//! ```text
//!   /                          -> page(): names all other files, with the version of this binary in their addresses
//!   /console/files/VERSION/... -> file(): may be kept for ever, as another version has other addresses
//! ```
//!
//! The files are in `web/`: HTML, styles and modules of JavaScript as browsers read them, without a build step.

use std::borrow::Cow;
use std::hash::{DefaultHasher, Hash as _, Hasher as _};
use std::sync::LazyLock;

/// Stands in the page for the version.
const VERSION: &str = "VERSION";
/// Stands in the page for modules that browsers fetch at once, and not one after the other.
const MODULES: &str = "<!-- modules -->";
/// Modules there are fetched when somebody goes to their page.
const PAGES: &str = "js/pages/";
const PAGE: &str = "index.html";
const FILES: &str = "/console/files/";

/// One file.
#[derive(Clone, Debug)]
pub struct File {
    /// In `web/`.
    pub path: &'static str,
    pub content_type: &'static str,
    pub bytes: Cow<'static, [u8]>,
    /// By the content, in quotes.
    pub etag: String,
}

macro_rules! embed {
    ($($path:literal),*) => {
        &[$(($path, include_bytes!(concat!(env!("CARGO_MANIFEST_DIR"), "/web/", $path)).as_slice()),)*]
    };
}

/// Path and content of each file in `web/`. The build script lists them.
const TABLE: &[(&str, &[u8])] = include!(concat!(env!("OUT_DIR"), "/files.rs"));

#[derive(Debug)]
struct Console {
    version: String,
    page: String,
    files: Vec<File>,
}

static CONSOLE: LazyLock<Console> = LazyLock::new(|| {
    let mut hasher = DefaultHasher::new();
    TABLE.hash(&mut hasher);
    let version = format!("{:016x}", hasher.finish());
    let files: Vec<File> =
        TABLE.iter().map(|(path, bytes)| embedded(path, Cow::Borrowed(*bytes))).collect();
    let text = files.iter().find(|file| file.path == PAGE).map(|file| &*file.bytes);
    let text = String::from_utf8_lossy(text.unwrap_or_default());
    let page = text.replace(MODULES, &preloads()).replace(VERSION, &version);
    Console { version, page, files }
});

fn embedded(path: &'static str, bytes: Cow<'static, [u8]>) -> File {
    let mut hasher = DefaultHasher::new();
    bytes.hash(&mut hasher);
    let etag = format!("\"{:016x}\"", hasher.finish());
    File { path, content_type: content_type(path), bytes, etag }
}

fn content_type(path: &str) -> &'static str {
    match path.rsplit_once('.').map(|(_, extension)| extension) {
        Some("html") => "text/html; charset=utf-8",
        Some("css") => "text/css; charset=utf-8",
        Some("js") => "text/javascript; charset=utf-8",
        Some("svg") => "image/svg+xml",
        _ => "application/octet-stream",
    }
}

fn preloads() -> String {
    let is_module = |path: &&str| path.starts_with("js/") && !path.starts_with(PAGES);
    let modules = TABLE.iter().map(|(path, _)| *path).filter(is_module);
    let link = |path| format!("<link rel=\"modulepreload\" href=\"{FILES}{VERSION}/{path}\" />");
    modules.map(link).collect::<Vec<String>>().join("\n    ")
}

/// The page that browsers begin with, whatever its address.
///
/// `prefix` is the path below which a reverse proxy serves the console, or empty. It is put into HTML without escaping.
pub fn page(prefix: &str) -> File {
    let text = CONSOLE.page.replace(FILES, &format!("{prefix}{FILES}"));
    embedded(PAGE, Cow::Owned(text.into_bytes()))
}

/// The file at `VERSION/PATH`, and whether it is that of this version. Otherwise a config server of another version has sent the page.
pub fn file(address: &str) -> Option<(&'static File, bool)> {
    let (version, path) = address.split_once('/')?;
    let file = CONSOLE.files.iter().find(|file| file.path == path && path != PAGE)?;
    Some((file, version == CONSOLE.version))
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Browsers are to ask nobody else, and examples are to lead nowhere.
    #[test]
    fn no_file_names_a_foreign_host() {
        for (path, bytes) in TABLE {
            let text = str::from_utf8(bytes).unwrap();
            for (at, _) in text.match_indices("://") {
                let rest = &text[at + 3..];
                let host = rest.split(|c: char| !c.is_ascii_alphanumeric() && !"-.".contains(c));
                let host = host.into_iter().next().unwrap_or_default().trim_matches('.');
                let is_example = host == "example.com" || host.ends_with(".example.com");
                let is_namespace = rest.starts_with("www.w3.org/2000/svg");
                let is_none = !host.contains('.');
                assert!(is_example || is_namespace || is_none, "{path} names {host}");
            }
        }
    }

    #[test]
    fn the_page_leads_to_files_of_this_version_and_runs_nothing_of_its_own() {
        let page = page("");
        let page = str::from_utf8(&page.bytes).unwrap();
        assert!(!page.contains(VERSION) && !page.contains(MODULES), "{page}");
        let addresses: Vec<&str> = page
            .split("/console/files/")
            .skip(1)
            .filter_map(|rest| rest.split('"').next())
            .collect();
        assert!(addresses.len() > 10, "{page}");
        for address in addresses {
            let (_, is_this) = file(address).unwrap_or_else(|| panic!("{address} is not there"));
            assert!(is_this, "{address}");
        }
        // The Content-Security-Policy would refuse it.
        assert!(!page.contains("<style") && !page.contains("style=") && !page.contains("onclick="));
        assert_eq!(page.matches("<script").count(), page.matches("<script ").count(), "{page}");
    }

    #[test]
    fn files_are_found_by_version_and_path() {
        let (main, is_this) = file("0/js/main.js").unwrap();
        assert_eq!((main.content_type, is_this), ("text/javascript; charset=utf-8", false));
        for wrong in ["", "js", "0/", "0/js/", "0/js/none.js", "0/../src/lib.rs", "0/index.html"] {
            assert!(file(wrong).is_none(), "{wrong}");
        }
        let (base, _) = file("0/css/base.css").unwrap();
        assert_ne!(main.etag, base.etag);
    }
}
