//! The command line on another machine: without the cluster's directory, and with the rights of one user.

use std::fs;
use std::io::{BufRead as _, BufReader};
use std::os::unix::fs::PermissionsExt as _;
use std::process::{Command, Stdio};

use tempfile::TempDir;
use testkit::certificates::Authority;
use testkit::site::Site;
use testkit::wait::eventually;

use super::super::POLLUX;
use super::people::ask;

/// A home with nothing of the cluster in it.
struct Laptop {
    home: TempDir,
    variables: Vec<(&'static str, String)>,
}

impl Laptop {
    fn new(variables: &[(&'static str, &str)]) -> Laptop {
        let variables =
            variables.iter().map(|(name, value)| (*name, (*value).to_owned())).collect();
        Laptop { home: tempfile::tempdir().unwrap(), variables }
    }

    fn command(&self, line: &str) -> Command {
        let mut command = Command::new(POLLUX);
        command.args(line.split(' ')).current_dir(&self.home).stdin(Stdio::null()).env_clear();
        command.env("HOME", self.home.path()).env("PATH", std::env::var_os("PATH").unwrap());
        command.envs(self.variables.clone());
        command
    }

    /// Whether the command has succeeded, and all that it has printed.
    fn try_run(&self, line: &str) -> (bool, String) {
        let output = self.command(line).output().unwrap();
        let text = String::from_utf8([output.stdout, output.stderr].concat()).unwrap();
        (output.status.success(), text)
    }

    #[track_caller]
    fn run(&self, line: &str) -> String {
        let (is_done, text) = self.try_run(line);
        assert!(is_done, "{line}: {text}");
        text
    }

    #[track_caller]
    fn refused(&self, line: &str, reason: &str) {
        let (is_done, text) = self.try_run(line);
        assert!(!is_done && text.contains(reason), "{line}: {text}");
    }
}

fn walk_as_operator(bob: &Laptop) {
    for line in [
        "status",
        "instance set default timeout=100 --label team=shop",
        "instance failover default",
        "context use prod",
    ] {
        bob.run(line);
    }
    assert!(bob.run("instance list --label team=shop").contains("default"));
    assert!(!bob.run("instance list --label team=other").contains("default"));
    bob.refused("instance delete default --yes", "bob has the role operator");
}

/// A running instance gets TLS, and `connect` follows.
fn connect_with_tls(bob: &Laptop) {
    assert_eq!(bob.run("connect default -- SET key 1"), "OK\n");
    let port = testkit::ports::free_address().port();
    let wrong =
        bob.run(&format!("instance set default tls-port={port} tls-cert-file=/no/such/file"));
    assert!(wrong.contains("TLS does not work") && wrong.contains("/no/such/file"), "{wrong}");
    let (authority, dir) = (Authority::new("shop"), bob.home.path());
    let (ca, identity) = (authority.write(dir, "ca"), authority.issue(dir, "server"));
    bob.run(&format!(
        "instance set default tls-port={port} tls-required=yes tls-auth-clients=no tls-cert-file={} tls-key-file={} --yes",
        identity.certificate_file.display(),
        identity.key_file.display(),
    ));
    let get = format!("connect default --cacert {} -- GET key", ca.display());
    eventually("an answer with TLS", || (bob.try_run(&get).1 == "1\n").then_some(()));
    bob.refused("connect default --no-tls", "only TLS");
    bob.run("instance set default --unset tls-cert-file --unset tls-key-file");
    assert_eq!(bob.run("connect default -- GET key"), "1\n", "with the cluster's CA");
}

#[test]
fn a_user_works_without_the_directory_of_the_cluster() {
    let site = Site::running(POLLUX, &["--encrypt"]);
    let added = site.run(&["user", "add", "bob", "--role", "operator", "--password=correct horse"]);
    let login = added.lines().find_map(|line| line.strip_prefix("or with: pollux ")).expect(&added);
    let ["login", url, "--user", "bob", "--fingerprint", pin] =
        Vec::from_iter(login.split(' '))[..]
    else {
        panic!("{login}")
    };
    assert!(site.run_line("trust status").contains(pin));
    site.run_line("user open-reading off");

    // No password leaves the machine before the CA is known.
    let bob = Laptop::new(&[("POLLUX_PASSWORD", "correct horse")]);
    bob.refused("status", "pollux login URL");
    bob.refused(&format!("login {url} --user bob"), pin);
    bob.refused(&login.replace(pin, &"0".repeat(32)), "nothing was sent");
    assert!(!site.run_line("audit").contains("with a password"));
    bob.refused(&format!("{login} --password wrong"), "the name or the password is wrong");
    assert!(bob.run(&format!("{login} --context prod")).contains("as bob (operator)"));
    let file = bob.home.path().join(".config/pollux/contexts.json");
    assert_eq!(fs::metadata(&file).unwrap().permissions().mode() & 0o777, 0o600);
    assert!(!fs::read_to_string(&file).unwrap().contains("horse"));

    walk_as_operator(&bob);
    let audit = site.run_line("audit");
    assert!(audit.contains("bob from 127.0.0.1: PATCH /v1/instances/default: ok"), "{audit}");
    assert!(bob.run("context list").contains("prod"));
    bob.refused("status --context other", "there is no context");

    connect_with_tls(&bob);

    // A program has a token, and no file.
    let created = site.run_line("user token create ci --role viewer");
    let token = created.lines().next().unwrap();
    let mut ci =
        Laptop::new(&[("POLLUX_URL", url), ("POLLUX_TOKEN", token), ("POLLUX_FINGERPRINT", pin)]);
    ci.run("instance list");
    ci.refused("instance set default timeout=1", "token ci has the role viewer");
    ci.run(&format!("instance set default timeout=1 --dir {}", site.data().display()));
    ci.variables.pop();
    assert!(!ci.try_run("instance list").0, "the CA is not known");

    // A session that has ended says so, and a login without arguments renews it.
    site.run(&["user", "set", "bob", "--password=another horse"]);
    bob.refused("instance set default timeout=2", "pollux login --context prod");
    let dir = bob.home.path();
    fs::write(dir.join("password"), "another horse\r\n").unwrap();
    bob.run("login --password-file password");
    bob.run("logout");
    assert!(site.run_line("user sessions").contains("nobody"));
    bob.refused("status", "pollux login URL");

    let link = site.run_line("user link bob");
    assert!(
        bob.run(&format!("login {} --fingerprint {pin}", link.lines().next().unwrap()))
            .contains("as bob")
    );
    fs::write(dir.join("token"), token).unwrap();
    assert!(!bob.run(&format!("login {url} --token-file token --context ci")).contains(token));
    assert!(!bob.run("context list --json").contains(token));
    bob.refused(&format!("login {url} --token wrong"), "the token is not known");
}

/// The commands of the reference that have no subcommands.
fn all_commands() -> Vec<&'static str> {
    let page = include_str!("../../../../../../../docs/reference/command-line.md");
    let all = Vec::from_iter(page.lines().filter_map(|line| {
        line.trim_start_matches('#').strip_prefix(" pollux ").filter(|_| line.starts_with('#'))
    }));
    let has_subcommands =
        |name: &str| all.iter().any(|other| other.starts_with(&format!("{name} ")));
    all.iter().copied().filter(|name| !has_subcommands(name)).collect()
}

/// The files that the lines of rights.txt name.
fn write_files(laptop: &Laptop) {
    let access = protocol::global::GlobalAccess { id: "1".repeat(32), secret: "2".repeat(64) };
    let token = api::GlobalToken {
        name: "other".to_owned(),
        access,
        gateways: vec!["127.0.0.1:1".to_owned()],
    };
    let program = format!("#!/bin/sh\nexec '{POLLUX}' \"$@\"\n");
    for (name, text) in
        [("file", "10.0.0.0/8\n".to_owned()), ("token", token.to_string()), ("program", program)]
    {
        fs::write(laptop.home.path().join(name), text).unwrap();
    }
}

/// Approves the code of `login --browser` as the console does.
fn sign_in_by_browser(laptop: &Laptop, url: &str) {
    let mut login =
        laptop.command(&format!("login {url} --browser")).stdout(Stdio::piped()).spawn().unwrap();
    let mut lines = BufReader::new(login.stdout.take().unwrap()).lines().map(Result::unwrap);
    let code = lines.nth(1).unwrap().to_lowercase();
    let address = url.strip_prefix("http://").unwrap();
    let (_, answer) =
        ask(address, "POST /v1/session", "", r#"{"name": "bob", "password": "correct horse"}"#);
    let after =
        |mark: &str, end: char| answer.split_once(mark).unwrap().1.split(end).next().unwrap();
    let (cookie, csrf) = (after("set-cookie: ", ';'), after("\"csrf\":\"", '"'));
    let headers = format!("cookie: {cookie}\r\norigin: {url}\r\n{}: {csrf}\r\n", api::CSRF_HEADER);
    let body = format!(r#"{{"code": "{code}"}}"#);
    assert_eq!(ask(address, "POST /v1/session/approvals", "", &body).0, 401);
    assert_eq!(ask(address, "POST /v1/session/approvals", &headers, &body).0, 200);
    let rest = String::from_iter(lines);
    assert!(login.wait().unwrap().success() && rest.contains("as bob (operator)"), "{rest}");
}

#[test]
fn each_command_has_the_rights_of_its_user() {
    let table = include_str!("rights.txt").lines().filter(|line| !line.starts_with('#'));
    let table = Vec::from_iter(
        table.filter_map(|line| line.split_once(' ')).map(|(role, line)| (role, line.trim())),
    );
    for name in all_commands() {
        let is_listed =
            |(_, line): &(&str, &str)| format!("{line} ").starts_with(&format!("{name} "));
        assert!(table.iter().any(is_listed), "rights.txt lacks `{name}`");
    }
    let site = Site::running(POLLUX, &[]);
    let added = site.run(&["user", "add", "bob", "--role", "operator", "--password=correct horse"]);
    let url = added
        .split_whitespace()
        .find(|word| word.starts_with("http://"))
        .unwrap()
        .trim_end_matches('/');
    let operator = Laptop::new(&[]);
    sign_in_by_browser(&operator, url);
    let token = site.run_line("user token create ci --role viewer");
    let viewer =
        Laptop::new(&[("POLLUX_URL", url), ("POLLUX_TOKEN", token.lines().next().unwrap())]);
    let roles = ["viewer", "operator", "administrator"];
    let mut wrong = Vec::new();
    for (laptop, own) in [viewer, operator].iter().zip(0..) {
        write_files(laptop);
        for (role, line) in &table {
            let Some(needed) = roles.iter().position(|known| known == role).filter(|it| *it >= own)
            else {
                continue;
            };
            // An operator's changes must not take time, so they name no instance.
            let line = if own == 1 && needed == 1 {
                line.replace("default", "absent")
            } else {
                (*line).to_owned()
            };
            let (_, text) = laptop.try_run(&line);
            let is_refused = text.contains("the role ");
            if is_refused != (needed > own)
                || text.contains("pollux-data")
                || text.contains("Usage:")
            {
                wrong.push(format!("{} runs `{line}`: {text}", roles[own]));
            }
        }
    }
    assert!(wrong.is_empty(), "{}", wrong.join("\n"));
}
