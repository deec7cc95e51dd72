//! New instances with the data of another one: as of a second, as of an op, as of now.

use std::thread;

use testkit::client::Client;
use testkit::differential::contents;
use testkit::oracle::{Oracle, judge};
use testkit::site::Site;

use super::{Own, moment, new_instance, ok};

/// The list of the only writer.
const WRITTEN: &str = "0 oracle:0";

pub(super) fn a_second_and_an_op_come_back_while_clients_write(site: &Site) {
    let sensor = Own::create(site, "sensor", "single");
    let mut client = sensor.client();
    let writer = Oracle::start(&sensor.address, 1);
    let mark = |client: &mut Client, text: &str| {
        writer.wait_for(50);
        assert_eq!(client.say(&format!("SET mark {text}")), ok());
    };
    mark(&mut client, "first");
    let second = moment();
    mark(&mut client, "second");
    let op = newest_op(&mut client);
    mark(&mut client, "third");

    let restore = |name: &str, option: &str, value: &str| {
        let words = ["restore", "sensor", option, value, "--as", name];
        contents(&mut new_instance(site, &words)).unwrap()
    };
    let (at_second, at_op) = thread::scope(|scope| {
        let at_second = scope.spawn(|| restore("sensor-second", "--at", &second));
        let at_op = restore("sensor-op", "--op", &op);
        (at_second.join().unwrap(), at_op)
    });
    writer.wait_for(50);
    let accounts = writer.stop();
    let now = contents(&mut client).unwrap();
    for (then, mark) in [(at_second, "first"), (at_op, "second")] {
        assert_eq!(then["0 mark"].value, format!("\"{mark}\""));
        // All that was written until then, without a gap.
        let (part, all) = (&then[WRITTEN].value, &now[WRITTEN].value);
        let is_beginning = all.starts_with(part.trim_end_matches(']'));
        assert!(is_beginning && part.len() < all.len(), "{mark}: {part}");
    }
    // The instance itself has noticed nothing.
    assert!(judge(&mut client, &accounts).is_clean() && accounts[0].disconnected == 0);

    let mut copy = new_instance(site, &["instance", "clone", "sensor", "sensor-copy"]);
    assert_eq!(contents(&mut copy).unwrap(), now);
}

/// As `--op` takes it.
fn newest_op(client: &mut Client) -> String {
    let info = client.say("INFO pollux");
    let info = String::from_utf8_lossy(info.as_bytes().unwrap()).into_owned();
    let field = |name: &str| info.lines().find_map(|line| line.strip_prefix(name)).unwrap();
    format!("{}-{}", field("pollux_epoch:"), field("pollux_opid:"))
}
