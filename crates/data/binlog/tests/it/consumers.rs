//! Named consumers: they keep their place over restarts, and the records behind it, up to a bound.

use base::{Epoch, Position};
use binlog::{Appender, NAMED_CONSUMERS_MAX, Options, Prune, Retention, Survey, SyncPolicy};

use crate::rig::{group, open, opid, options};

const UNBOUNDED: Retention =
    Retention { bytes_max: 0, age_seconds_max: u64::MAX, consumer_bytes_max: u64::MAX };

fn at(opid: u64) -> Position {
    Position { epoch: Epoch(1), opid }
}

fn start(path: &std::path::Path, retention: Retention) -> Appender {
    let options = Options { retention, ..options(1000, SyncPolicy::Never) };
    open(path).start(options).unwrap()
}

/// A hundred ops in some ten segments, then a checkpoint: nothing else needs them.
fn write(appender: &mut Appender) {
    for _ in 0..100 {
        group(appender, 1, 50);
        assert!(appender.log().wait_durable(appender.position().opid));
    }
    for _ in 0..binlog::CHECKPOINTS_KEPT {
        group(appender, 1, 50);
        let log = appender.log();
        let image = log.directory().join("image.tmp");
        std::fs::write(&image, b"image").unwrap();
        log.install_checkpoint(&image, appender.position()).unwrap();
    }
}

#[test]
fn a_place_survives_restarts_and_is_held() {
    let dir = tempfile::tempdir().unwrap();
    let mut appender = start(dir.path(), UNBOUNDED);
    appender.begin_mastership(Epoch(1)).unwrap();
    let log = appender.log();
    assert_eq!(log.register_named("backup", at(0)).unwrap(), at(0));
    write(&mut appender);
    assert_eq!(log.oldest(), Some(opid(1)));
    assert!(log.pass_named("backup", at(50)) && !log.pass_named("nobody", at(50)));
    // With the process gone, not only stopped.
    drop(appender.stop().unwrap());
    let mut appender = start(dir.path(), UNBOUNDED);
    let log = appender.log();
    assert_eq!(log.register_named("backup", at(0)).unwrap(), at(50), "it goes on where it was");
    write(&mut appender);
    let oldest = log.oldest().unwrap();
    assert!(oldest > opid(30) && oldest <= opid(51), "{oldest}");

    let survey = Survey::take(dir.path()).unwrap();
    let slowest = survey.slowest();
    assert_eq!((slowest.name.as_deref(), slowest.position), (Some("backup"), at(50)));
    assert!(slowest.bytes > 5000 && !slowest.has_lost_place);
    assert!(log.forget_named("backup").unwrap() && !log.forget_named("backup").unwrap());
    assert!(log.oldest() > Some(opid(100)));
}

#[test]
fn one_that_tells_its_place_again_and_again_needs_no_disk() {
    let dir = tempfile::tempdir().unwrap();
    let mut appender = start(dir.path(), UNBOUNDED);
    appender.begin_mastership(Epoch(1)).unwrap();
    let log = appender.log();
    for opid in [0, 50, 20] {
        log.place_named("archive", at(opid)).unwrap();
    }
    write(&mut appender);
    let oldest = log.oldest().unwrap();
    assert!(oldest > opid(5) && oldest <= opid(21), "{oldest}");
    assert!(log.leave_named("archive") && !log.leave_named("archive"));
    write(&mut appender);
    assert!(log.oldest() > Some(opid(100)));
}

#[test]
fn a_forgotten_consumer_does_not_fill_the_disk() {
    let dir = tempfile::tempdir().unwrap();
    let bounded = Retention { consumer_bytes_max: 20_000, ..UNBOUNDED };
    let mut appender = start(dir.path(), bounded);
    appender.begin_mastership(Epoch(1)).unwrap();
    let log = appender.log();
    log.register_named("forgotten", at(0)).unwrap();
    log.register_named("busy", at(0)).unwrap();
    write(&mut appender);
    assert_eq!(log.oldest(), Some(opid(1)));
    for _ in 0..3 {
        log.pass_named("busy", log.position());
        write(&mut appender);
    }
    let (oldest, bytes) = (log.oldest().unwrap(), log.bytes_on_disk());
    assert!(oldest > opid(200) && bytes < 20_000, "{oldest}, {bytes} bytes");
    drop(appender.stop().unwrap());
    // It is still known, and by hand nothing is held back for it either.
    let survey = Survey::take(dir.path()).unwrap();
    let holders = survey.holders();
    let lost = holders.iter().find(|holder| holder.has_lost_place).unwrap();
    assert_eq!((lost.to_string().as_str(), lost.position), ("consumer forgotten", at(0)));
    assert_eq!(survey.slowest().name.as_deref(), Some("busy"));
    let mut directory = open(dir.path());
    let everything = Prune { keep_bytes: Some(0), ..Prune::default() };
    directory.prune(&everything).unwrap();
    let oldest = directory.oldest().unwrap();
    assert!(oldest <= opid(307) && directory.forget_named("busy").unwrap(), "{oldest}");
    directory.prune(&everything).unwrap();
    assert!(directory.oldest().unwrap() > oldest);
}

#[test]
fn names_and_their_number_are_bounded() {
    let dir = tempfile::tempdir().unwrap();
    let appender = start(dir.path(), UNBOUNDED);
    let log = appender.log();
    for name in ["", "two words", "line\n", "é", &"x".repeat(65)] {
        assert!(log.register_named(name, at(0)).is_err(), "{name:?}");
    }
    for number in 0..NAMED_CONSUMERS_MAX {
        log.register_named(&format!("site-{number}"), at(0)).unwrap();
    }
    let refused = log.register_named("one-more", at(0)).unwrap_err().to_string();
    assert!(refused.contains("64 consumers already"), "{refused}");
    drop(appender.stop().unwrap());
    assert_eq!(Survey::take(dir.path()).unwrap().manifest.consumers.len(), NAMED_CONSUMERS_MAX);
}
