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
    ($($path:literal,)*) => {
        &[$(($path, include_bytes!(concat!("../web/", $path)).as_slice()),)*]
    };
}

/// Everything in `web/`, as a test checks.
const TABLE: &[(&str, &[u8])] = embed![
    "arrow.svg",
    "css/base.css",
    "css/controls.css",
    "css/data.css",
    "css/figures.css",
    "css/frame.css",
    "index.html",
    "js/actions/backup.js",
    "js/actions/data.js",
    "js/actions/fit.js",
    "js/actions/instance.js",
    "js/actions/settings.js",
    "js/api/data.js",
    "js/api/instances.js",
    "js/api/operation.js",
    "js/api/people.js",
    "js/core/api.js",
    "js/core/bytes.js",
    "js/core/clock.js",
    "js/core/command-line.js",
    "js/core/edits.js",
    "js/core/events.js",
    "js/core/feeds.js",
    "js/core/format.js",
    "js/core/health.js",
    "js/core/live.js",
    "js/core/prefs.js",
    "js/core/router.js",
    "js/core/session.js",
    "js/core/view.js",
    "js/frame.js",
    "js/instance-head.js",
    "js/main.js",
    "js/pages.js",
    "js/pages/access.js",
    "js/pages/account.js",
    "js/pages/alarms.js",
    "js/pages/audit.js",
    "js/pages/backups.js",
    "js/pages/charts.js",
    "js/pages/commands.js",
    "js/pages/create.js",
    "js/pages/data.js",
    "js/pages/deleted.js",
    "js/pages/events.js",
    "js/pages/host.js",
    "js/pages/hosts.js",
    "js/pages/instance-settings.js",
    "js/pages/instance.js",
    "js/pages/overview.js",
    "js/pages/people.js",
    "js/pages/settings.js",
    "js/pages/sign-in.js",
    "js/pages/usage.js",
    "js/parts/basics.js",
    "js/parts/bytes-view.js",
    "js/parts/chart.js",
    "js/parts/charts.js",
    "js/parts/dialog.js",
    "js/parts/figures.js",
    "js/parts/form.js",
    "js/parts/happened.js",
    "js/parts/icon-button.js",
    "js/parts/icon.js",
    "js/parts/instance-select.js",
    "js/parts/key-search.js",
    "js/parts/moment.js",
    "js/parts/painter.js",
    "js/parts/plot.js",
    "js/parts/preview.js",
    "js/parts/range.js",
    "js/parts/search.js",
    "js/parts/sessions.js",
    "js/parts/sparkline.js",
    "js/parts/table.js",
    "js/parts/terminal.js",
    "js/parts/toast.js",
    "js/parts/value.js",
    "logo.svg",
    "theme.js",
];

#[derive(Debug)]
struct Console {
    version: String,
    page: File,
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
    let text = text.replace(MODULES, &preloads()).replace(VERSION, &version);
    Console { version, page: embedded(PAGE, Cow::Owned(text.into_bytes())), files }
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
    let link =
        |path| format!("<link rel=\"modulepreload\" href=\"/console/files/{VERSION}/{path}\" />");
    modules.map(link).collect::<Vec<String>>().join("\n    ")
}

/// The page that browsers begin with, whatever its address.
pub fn page() -> &'static File {
    &CONSOLE.page
}

/// The file at `VERSION/PATH`, and whether it is that of this version. Otherwise a config server of another version has sent the page.
pub fn file(address: &str) -> Option<(&'static File, bool)> {
    let (version, path) = address.split_once('/')?;
    let file = CONSOLE.files.iter().find(|file| file.path == path && path != PAGE)?;
    Some((file, version == CONSOLE.version))
}

#[cfg(test)]
mod tests {
    use std::fs;
    use std::path::{Path, PathBuf};

    use super::*;

    fn web() -> PathBuf {
        Path::new(env!("CARGO_MANIFEST_DIR")).join("web")
    }

    fn collect(folder: &Path, found: &mut Vec<PathBuf>) {
        for entry in fs::read_dir(folder).unwrap() {
            let path = entry.unwrap().path();
            if path.is_dir() { collect(&path, found) } else { found.push(path) }
        }
    }

    #[test]
    fn the_table_names_every_file() {
        let (root, mut found) = (web(), Vec::new());
        collect(&root, &mut found);
        let mut found: Vec<String> = found
            .iter()
            .map(|path| path.strip_prefix(&root).unwrap().to_string_lossy().into_owned())
            .collect();
        found.sort();
        let named: Vec<&str> = TABLE.iter().map(|(path, _)| *path).collect();
        assert_eq!(named, found, "web/ and TABLE differ");
    }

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
        let page = str::from_utf8(&page().bytes).unwrap();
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
