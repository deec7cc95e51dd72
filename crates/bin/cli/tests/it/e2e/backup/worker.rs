//! The worker, which makes the backups, is killed in the middle of one.

use rustix::process::{Pid, Signal, getpriority_process};
use serde_json::Value;
use testkit::cluster::list;
use testkit::dataset::Dataset;
use testkit::site::{Site, files_in};
use testkit::wait::eventually;

use super::{Own, ok, told, wait};

const KILLS: usize = 2;

/// Others that use the worker would notice it as well.
pub(super) fn a_backup_is_made_although_the_worker_dies(site: &Site) {
    let vault = Own::create(site, "vault", "single");
    let mut client = vault.client();
    Dataset { keys: 50_000, fields: 0 }.fill(&mut client);
    assert_eq!(client.say("SAVE"), ok());
    let store = site.data().join("backups");
    let create = site.begin(&["backup", "create", "vault", "--json"]);
    let mut worker = 0;
    for _ in 0..KILLS {
        let before = files_in(&store);
        eventually("a new file in the store", || (files_in(&store) != before).then_some(()));
        worker = eventually("a worker", || site.pid_of("transfer"));
        site.signal(worker, Signal::KILL);
        all_are_whole(&told(site, &["backup", "list", "vault"]));
        // There is something to archive at any time.
        client.say("INCR kills");
    }
    let made = create.wait_with_output().unwrap();
    let errors = String::from_utf8_lossy(&made.stderr);
    assert!(made.status.success(), "{errors}\n{}", site.everything_printed());

    let made: Value = serde_json::from_slice(&made.stdout).unwrap();
    // The last kill may have come after the backup. Without a worker no backup is listed or verified.
    let next = wait("the next worker", || site.pid_of("transfer").filter(|pid| *pid != worker));
    let all = wait("the backup in the list", || {
        let all = told(site, &["backup", "list", "vault"]);
        let is_listed = list(&all).iter().any(|backup| backup["id"] == made["id"]);
        is_listed.then_some(all)
    });
    all_are_whole(&all);
    // The threads that archive logs inherit this priority. With a lower priority they starve on a busy host.
    assert_eq!(getpriority_process(Pid::from_raw(next.cast_signed())), getpriority_process(None));
    for backup in list(&all) {
        let sound = site.run(&["backup", "verify", backup["id"].as_str().unwrap()]);
        assert!(sound.contains("has the data of its moment"), "{sound}");
    }
}

fn all_are_whole(backups: &Value) {
    for backup in list(backups) {
        let is_whole = backup["is_complete"] == true && backup["check"]["outcome"] != "damaged";
        assert!(is_whole, "{backup}");
    }
}
