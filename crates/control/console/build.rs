//! Lists the files of `web/` in `OUT_DIR/files.rs`, so that the library can embed them.

use std::path::{Path, PathBuf};
use std::{env, fs, io};

/// Other files, such as the backups of an editor, are not embedded.
const EXTENSIONS: [&str; 4] = ["css", "html", "js", "svg"];

fn main() -> io::Result<()> {
    println!("cargo::rerun-if-changed=web");
    let mut paths = Vec::new();
    collect(Path::new("web"), &mut paths)?;
    paths.sort();
    let paths: Vec<&Path> = paths.iter().filter_map(|path| path.strip_prefix("web").ok()).collect();
    let out = PathBuf::from(env::var_os("OUT_DIR").expect("cargo sets OUT_DIR"));
    fs::write(out.join("files.rs"), format!("embed!{paths:?}"))
}

fn collect(folder: &Path, paths: &mut Vec<PathBuf>) -> io::Result<()> {
    for entry in fs::read_dir(folder)? {
        let path = entry?.path();
        if path.is_dir() {
            collect(&path, paths)?;
        } else if path.extension().is_some_and(|own| EXTENSIONS.iter().any(|known| own == *known)) {
            paths.push(path);
        }
    }
    Ok(())
}
