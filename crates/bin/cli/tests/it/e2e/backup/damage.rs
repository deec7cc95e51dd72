//! Files of a backup that are not what they were.

use std::fs;
use std::path::{Path, PathBuf};

use serde_json::Value;
use testkit::cluster::list;
use testkit::differential::contents;
use testkit::site::{Site, files_in};

use super::{Own, fill, new_instance, ok, refused, told, wait};

type Damage = fn(&Path, &[u8]);

/// Each gets the file, and what was in it.
const DAMAGES: [(&str, Damage); 3] = [
    ("a flipped bit", |file, whole| {
        let mut bytes = whole.to_vec();
        bytes[whole.len() / 2] ^= 1;
        fs::write(file, bytes).unwrap();
    }),
    ("cut", |file, whole| fs::write(file, &whole[..whole.len() / 2]).unwrap()),
    ("missing", |file, _| fs::remove_file(file).unwrap()),
];

pub(super) fn what_is_damaged_is_named_and_not_restored(site: &Site) {
    let ledger = Own::create(site, "ledger", "single");
    site.run(&["backup", "policy", "ledger", "--schedule", "off"]);
    let mut client = ledger.client();
    fill(&mut client);
    // So the set has an image, and the log since then.
    assert_eq!(client.say("SAVE"), ok());
    assert_eq!(client.say("SET later 1"), ok());
    let before = contents(&mut client).unwrap();
    let backup = told(site, &["backup", "create", "ledger"]);
    let id = backup["id"].as_str().unwrap();
    // An archive that goes on would write what is missing again.
    site.run(&["backup", "policy", "ledger", "--recovery-window", "off"]);
    // The worker tests each new backup by itself. A late result would replace those below.
    let outcome = || told(site, &["backup", "show", id])["check"]["outcome"].clone();
    wait("the first test of the backup", || outcome().is_string().then_some(()));
    let files = files_of(site, id);
    assert!(files.len() >= 2, "{files:?}");

    for (name, file) in &files {
        let whole = fs::read(file).unwrap();
        for (damage, spoil) in DAMAGES {
            spoil(file, &whole);
            let why = refused(site, &["backup", "verify", id]);
            assert!(why.contains("is damaged") && why.contains(name), "{name} {damage}: {why}");
            wait("the damage in the list", || {
                let backup = told(site, &["backup", "show", id]);
                backup["check"]["why"].as_str()?.contains(name).then_some(())
            });
            let why = refused(site, &["restore", "ledger", "--backup", id, "--as", "spoiled"]);
            assert!(why.contains("is damaged") && why.contains(name), "{name} {damage}: {why}");
        }
        fs::write(file, whole).unwrap();
    }
    let sound = site.run(&["backup", "verify", id]);
    assert!(sound.contains("has the data of its moment"), "{sound}");
    wait("the end of the damage in the list", || (outcome() != "damaged").then_some(()));
    assert_eq!(client.say("SET later 2"), ok());
    let then = ["restore", "ledger", "--backup", id, "--as", "ledger-then"];
    assert_eq!(contents(&mut new_instance(site, &then)).unwrap(), before);
}

/// The files that the manifest of a backup names, with these names.
fn files_of(site: &Site, id: &str) -> Vec<(String, PathBuf)> {
    let manifest = Path::new("backup").join(format!("{id}.json"));
    let all = files_in(&site.data().join("backups"));
    let manifest = all.iter().find(|file| file.ends_with(&manifest)).expect("a manifest");
    let shard = manifest.parent().and_then(Path::parent).expect("the folder of a shard");
    let told: Value = serde_json::from_slice(&fs::read(manifest).unwrap()).unwrap();
    let names = list(&told["files"]).iter().map(|file| file["name"].as_str().unwrap());
    names.map(|name| (name.to_owned(), shard.join(name))).collect()
}
