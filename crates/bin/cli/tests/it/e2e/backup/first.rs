//! Backups that nobody has asked for.

use testkit::cluster::list;
use testkit::site::Site;

use super::{ok, told, wait};

pub(super) fn the_first_backup_comes_by_itself(site: &Site) {
    assert_eq!(site.client().say("SET first 1"), ok());
    let backup = wait("a backup that is verified", || {
        let all = told(site, &["backup", "list", "default"]);
        let mut all = list(&all).iter();
        all.find(|backup| backup["check"]["outcome"] == "verified").cloned()
    });
    assert!(backup["is_complete"] == true && backup["keys"] == 1, "{backup}");

    let id = backup["id"].as_str().unwrap();
    let shown = site.run(&["backup", "show", id]);
    assert!(shown.starts_with(&format!("backup {id} of default: verified")), "{shown}");
    let policy = site.run(&["backup", "policy", "default"]);
    assert!(policy.contains("newest verified backup: "), "{policy}");
}
