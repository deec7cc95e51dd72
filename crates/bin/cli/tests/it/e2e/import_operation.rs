//! The import of a file as an operation: done, cancelled, and failed because its command is gone.

use std::process::Child;

use rustix::process::Signal;
use serde_json::Value;
use testkit::cluster::list;
use testkit::site::{Site, signal};
use testkit::wait::eventually;

use super::POLLUX;

/// Begins an import, and returns the command with the ID of its operation.
fn begin(site: &Site, name: &str) -> (Child, String) {
    let file = site.data().join(format!("{name}.aof"));
    std::fs::write(&file, "*3\r\n$3\r\nSET\r\n$1\r\na\r\n$1\r\n1\r\n").unwrap();
    let (file, port) = (file.to_str().unwrap(), testkit::ports::free_address().port().to_string());
    let command = site.begin(&["instance", "create", name, "--port", &port, "--from", file]);
    let id = eventually("the operation", || {
        let output = site.pollux(&["operation", "list", "--json"]);
        let all: Value = serde_json::from_slice(&output.stdout).ok()?;
        let found = list(&all).iter().find(|operation| operation["instance"] == name)?;
        assert_eq!(found["description"], format!("import {name} from {file}"));
        Some(found["id"].to_string())
    });
    (command, id)
}

#[test]
fn an_import_has_a_result_or_fails_with_its_command() {
    let site = Site::running(POLLUX, &[]);
    let (done, id) = begin(&site, "done");
    let output = done.wait_with_output().unwrap();
    assert!(output.status.success(), "{output:?}");
    let ended: Value =
        serde_json::from_str(&site.run(&["operation", "wait", &id, "--json"])).unwrap();
    assert_eq!(ended["result"]["source"]["keys"], 1, "{ended}");

    // No node starts while the agent is stopped, so the import cannot end.
    let agent = site.pid_of("agent").unwrap();
    signal(agent, Signal::STOP);
    let (mut killed, id) = begin(&site, "killed");
    killed.kill().unwrap();
    killed.wait().unwrap();
    signal(agent, Signal::CONT);
    let output = site.pollux(&["operation", "wait", &id]);
    let said = String::from_utf8([output.stdout, output.stderr].concat()).unwrap();
    assert!(!output.status.success() && said.contains("state: failed"), "{said}");
    assert_eq!(said.matches("that command must keep running").count(), 1, "{said}");
}

#[test]
fn a_cancelled_import_leaves_no_instance() {
    let site = Site::running(POLLUX, &[]);
    let agent = site.pid_of("agent").unwrap();
    signal(agent, Signal::STOP);
    let (cancelled, id) = begin(&site, "shop");
    site.run(&["operation", "cancel", &id]);
    signal(agent, Signal::CONT);
    let output = cancelled.wait_with_output().unwrap();
    let said = String::from_utf8_lossy(&output.stderr);
    assert!(!output.status.success() && said.contains("has cancelled"), "{output:?}");
    eventually("the instance to be gone", || {
        (list(&site.status()?["instances"]).len() == 1).then_some(())
    });
}
