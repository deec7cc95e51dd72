//! A change says what it costs: at a terminal it asks first, and a script goes on with warnings.

use std::fs::File;
use std::io::{Read as _, Write as _};
use std::process::{Command, Stdio};

use rustix::pty::{OpenptFlags, grantpt, ioctl_tiocgptpeer, openpt, unlockpt};
use testkit::site::Site;
use testkit::wait::until;

use super::POLLUX;

/// Runs a command at a terminal, where the user has typed `answer`. Returns its success, and the screen.
fn at_terminal(site: &Site, line: &str, answer: &str) -> (bool, String) {
    let flags = OpenptFlags::RDWR | OpenptFlags::NOCTTY | OpenptFlags::CLOEXEC;
    let terminal = openpt(flags).expect("a terminal");
    grantpt(&terminal).and_then(|()| unlockpt(&terminal)).expect("the terminal is ours");
    let end = || Stdio::from(ioctl_tiocgptpeer(&terminal, flags).expect("the other end"));
    let mut child = Command::new(POLLUX)
        .args(line.split(' '))
        .arg("--dir")
        .arg(site.data())
        .stdin(end())
        .stdout(end())
        .stderr(end())
        .spawn()
        .expect("pollux starts");
    let (mut terminal, mut screen) = (File::from(terminal), Vec::new());
    writeln!(terminal, "{answer}").expect("the terminal takes input");
    // The read ends with an error when the command has closed the other end.
    let _ = terminal.read_to_end(&mut screen);
    (child.wait().expect("pollux ends").success(), String::from_utf8_lossy(&screen).into_owned())
}

#[test]
fn changes_name_what_they_stop_or_make_dearer() {
    let site = Site::running(POLLUX, &["--edition", "single"]);
    let mut client = site.client();
    for command in
        ["BF.ADD seen a", "SETBIT users 60000000 1", "SET a 1", "RENAME a b", "JSON.SET d $ 1"]
    {
        client.say(command);
    }

    let create = "global create orders --instance default";
    let dry_run = |options: &str| site.run_line(&format!("{create} --dry-run{options}"));
    until("the large key is known", || dry_run("").contains("1 string (users) above 4 MiB"));
    assert!(dry_run("").contains("1 Bloom filter (seen) will take no more items"));
    let of_others = dry_run(" --keys b");
    assert!(!of_others.contains("seen") && !of_others.contains("users"), "{of_others}");
    let (is_done, screen) = at_terminal(&site, create, "no");
    assert!(!is_done && screen.contains("1 call of BF.ADD"), "{screen}");
    assert_eq!(site.get("/v1/global"), Some(serde_json::json!([])));

    let (is_done, screen) = at_terminal(&site, "instance set default timeout=100", "no");
    assert!(is_done && !screen.contains("Type yes"), "{screen}");
    let (is_done, screen) = at_terminal(&site, "instance set default enable-json=no", "yes");
    assert!(is_done && screen.matches("1 call of JSON.SET").count() == 1, "{screen}");

    let total: u64 = client.info_field("memory", "total_system_memory").expect("the field");
    let is_short = |line: &str| site.run_line(line).contains("has too little memory");
    until("the host is measured", || {
        is_short(&format!("instance set default maxmemory={total} --dry-run"))
    });
    assert!(!is_short(&format!("instance set default maxmemory={}", total / 2)));

    let printed = site.run_line("instance set default --edition cluster --proxies 1");
    assert!(printed.contains("warning: 1 client will be disconnected once"), "{printed}");
    assert!(is_short("instance scale default --shards 2 --dry-run"), "a second node");
    let _client = site.client();
    let printed = site.run_line("instance scale default --shards 2 --dry-run");
    assert!(printed.contains("several times the CPU time: 1 call of RENAME"), "{printed}");
    let printed = site.run_line("instance set default --edition single --dry-run");
    assert!(!printed.contains("cluster-aware"), "{printed}");
}
