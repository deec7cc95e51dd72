//! Disks that fail: whatever goes wrong, and wherever, the log waits, claims nothing, and goes on by itself.

use std::fs::File;
use std::io;
use std::path::Path;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicUsize, Ordering};

use base::Epoch;
use binlog::{
    Appender, Directory, Disk, Health, Log, Margin, OpenError, Options, RealDisk, Retention, Room,
    SyncPolicy,
};
use crossbeam_channel::{Receiver, Sender};
use testkit::faults::{Call, FaultyDisk, Illness, Plan};
use testkit::wait::until;

use crate::rig::{PATIENCE, check_directory, follow, group, open, opid, options, owner, waker};

/// Cases that wait for their disks at the same time.
const THREADS: usize = 48;
/// Calls that fail in a case.
const FAILURES_MAX: usize = 3;

fn start(path: &Path, disk: &Arc<FaultyDisk>, more: Options) -> Appender {
    let directory = Directory::open_on(path, owner(), Arc::clone(disk) as Arc<dyn Disk>).unwrap();
    let mut appender = directory.start(more).unwrap();
    appender.begin_mastership(Epoch(1)).unwrap();
    appender
}

/// Waits until everything is durable, whatever the log has to go through for it.
fn settle(log: &Log, end: u64, woken: &Receiver<()>) {
    while !log.wait_durable(end) {
        woken.recv_timeout(PATIENCE).expect("the log tells when it goes on");
    }
}

#[test]
fn a_full_disk_is_waited_for() {
    for illness in [Illness::Full, Illness::Quota] {
        let dir = tempfile::tempdir().unwrap();
        let disk = Arc::new(FaultyDisk::default());
        let (waker, woken) = waker();
        let more = options(2000, SyncPolicy::Always);
        let mut appender =
            start(dir.path(), &disk, Options { waker, unwritten_bytes_max: 1000, ..more });
        let log = appender.log();
        group(&mut appender, 3, 100);
        assert!(log.wait_durable(3));
        disk.fall_ill(illness);
        group(&mut appender, 3, 100);
        woken.recv_timeout(PATIENCE).unwrap();
        assert!(matches!(log.health(), Health::Full { .. }));
        assert_eq!((log.is_sound(), appender.written()), (false, 3));
        for _ in 0..10 {
            group(&mut appender, 3, 100);
        }
        assert!(appender.backpressure());
        disk.heal();
        assert!(log.wait_durable(36));
        assert!(!appender.backpressure());
        assert_eq!((log.troubles().full, log.troubles().failed), (1, 0));
        let directory = appender.stop().unwrap();
        assert_eq!(check_directory(&directory, 1), 36);
    }
}

#[test]
fn after_a_failed_fsync_the_file_is_replaced() {
    let dir = tempfile::tempdir().unwrap();
    let disk = Arc::new(FaultyDisk::default());
    let (waker, woken) = waker();
    let mut appender =
        start(dir.path(), &disk, Options { waker, ..options(2000, SyncPolicy::Always) });
    let log = appender.log();
    group(&mut appender, 1, 100);
    assert!(log.wait_durable(1));
    disk.fall_ill(Illness::Broken);
    group(&mut appender, 1, 100);
    woken.recv_timeout(PATIENCE).unwrap();
    assert!(!log.wait_durable(2), "it must not claim what it does not know");
    assert!(matches!(log.health(), Health::Failed { .. }));
    group(&mut appender, 1, 100);
    // What is in memory can still be read: replicas may be saved by it.
    follow(&mut log.cursor(opid(2)), 3);
    assert_eq!(appender.durable(), 1);
    disk.heal();
    settle(&log, 3, &woken);
    assert_eq!(log.troubles().failed, 1);
    assert!(log.troubles().failed_ms_ago.is_some());
    let directory = appender.stop().unwrap();
    assert_eq!(check_directory(&directory, 1), 3);
}

#[test]
fn a_log_that_is_stopped_on_a_broken_disk_says_what_it_lacks() {
    let dir = tempfile::tempdir().unwrap();
    let disk = Arc::new(FaultyDisk::default());
    let mut appender = start(dir.path(), &disk, options(2000, SyncPolicy::Always));
    group(&mut appender, 1, 100);
    assert!(appender.log().wait_durable(1));
    disk.fall_ill(Illness::ReadOnly);
    group(&mut appender, 2, 100);
    let refused = appender.stop().unwrap_err();
    assert!(matches!(refused, OpenError::Unwritten { count: 2, .. }), "{refused}");
    assert!(open(dir.path()).position().opid >= 1);
}

/// The kernel takes the pages of a failed fsync for clean, and shows them to whoever reads.
#[test]
fn what_no_fsync_has_vouched_for_is_written_again_at_the_next_start() {
    let (dir, copied) = (tempfile::tempdir().unwrap(), tempfile::tempdir().unwrap());
    let disk = Arc::new(FaultyDisk::default());
    let mut appender = start(dir.path(), &disk, options(1 << 20, SyncPolicy::Never));
    group(&mut appender, 3, 100);
    follow(&mut appender.log().cursor(opid(1)), 3);
    until("the write", || appender.written() >= 3);
    crate::rig::copy(dir.path(), copied.path());
    let segment = copied.path().join("00000000000000000001.binlog");
    let records = std::fs::metadata(&segment).unwrap().len() - 64;
    let disk = Arc::new(FaultyDisk::default());
    let directory = Directory::open_on(copied.path(), owner(), Arc::clone(&disk) as _).unwrap();
    assert_eq!(check_directory(&directory, 1), 3);
    assert_eq!(disk.bytes_written(), records);
}

#[test]
fn the_reserve_pays_for_what_must_be_written_on_a_full_disk() {
    let dir = tempfile::tempdir().unwrap();
    let disk = Arc::new(FaultyDisk::default());
    let (waker, woken) = waker();
    let margin = Margin { reserve_bytes: 1 << 20, low_bytes: 1 << 20 };
    let more = options(1 << 20, SyncPolicy::Always);
    let mut appender = start(dir.path(), &disk, Options { waker, margin, ..more });
    let (log, reserve) = (appender.log(), dir.path().join("RESERVE"));
    assert_eq!(log.room(), Room::Ample);
    assert!(reserve.exists());
    group(&mut appender, 1, 100);
    assert!(log.wait_durable(1));
    while woken.try_recv().is_ok() {}
    // The thread that watches the disk must not restore the reserve before the test has looked.
    log.set_margin(Margin { reserve_bytes: u64::MAX / 4, ..margin });
    // One write finds no space. What it needs is there when the reserve is gone.
    disk.fall_ill_for(Illness::Quota, 1);
    group(&mut appender, 1, 100);
    assert!(log.wait_durable(2));
    assert_eq!((log.room(), log.is_sound()), (Room::Scarce, true));
    // The reserve stands again when there is room for it, and that is told.
    log.set_margin(margin);
    while log.room() != Room::Ample {
        woken.recv_timeout(PATIENCE).unwrap();
    }
    assert!(reserve.exists());
    appender.stop().unwrap();
}

#[test]
fn the_space_that_a_log_takes_in_advance_grows_with_its_data() {
    use std::os::unix::fs::MetadataExt as _;
    let dir = tempfile::tempdir().unwrap();
    let margin = Margin { reserve_bytes: 16 << 20, low_bytes: 1 << 20 };
    let more = options(64 << 20, SyncPolicy::Always);
    let mut appender = start(dir.path(), &Arc::default(), Options { margin, ..more });
    let log = appender.log();
    let mebibytes = |name: &str| std::fs::metadata(dir.path().join(name)).unwrap().blocks() / 2048;
    for (records, segment, reserve) in [(1, 1, 1), (300, 1, 4), (2500, 4, 16)] {
        group(&mut appender, records, 1000);
        assert!(log.wait_durable(appender.position().opid));
        log.look_at_space();
        assert_eq!(
            [format!("{:020}.binlog", 1).as_str(), "RESERVE"].map(mebibytes),
            [segment, reserve]
        );
    }
    appender.stop().unwrap();
}

#[test]
fn who_starts_on_a_disk_that_is_nearly_full_counts_the_reserve_at_once() {
    let dir = tempfile::tempdir().unwrap();
    // There would be room above the mark, if it were not for the reserve.
    let disk = Arc::new(FaultyDisk::of_size((4 << 20) + (512 << 10)));
    let margin = Margin { reserve_bytes: 1 << 20, low_bytes: 4 << 20 };
    let more = options(1 << 20, SyncPolicy::Always);
    let appender = start(dir.path(), &disk, Options { margin, ..more });
    assert_eq!(appender.log().room(), Room::Scarce);
    assert!(dir.path().join("RESERVE").exists());
    appender.stop().unwrap();
}

#[test]
fn on_a_disk_that_gets_full_nothing_stays_that_is_not_needed() {
    let dir = tempfile::tempdir().unwrap();
    let disk = Arc::new(FaultyDisk::default());
    let mut appender = start(dir.path(), &disk, options(1 << 20, SyncPolicy::Never));
    let log = appender.log();
    let checkpoint = |appender: &Appender, name: &str| {
        let image = dir.path().join(name);
        std::fs::write(&image, name).unwrap();
        log.install_checkpoint(&image, appender.position()).unwrap();
    };
    for name in ["a.tmp", "b.tmp"] {
        group(&mut appender, 3, 100);
        checkpoint(&appender, name);
    }
    assert_eq!((log.manifest().checkpoints.len(), log.oldest()), (2, Some(opid(1))));
    // More than any disk has.
    log.set_margin(Margin { reserve_bytes: 0, low_bytes: u64::MAX / 4 });
    log.look_at_space();
    assert_eq!(log.room(), Room::Scarce);
    group(&mut appender, 3, 100);
    checkpoint(&appender, "c.tmp");
    assert_eq!(log.manifest().checkpoints.len(), 1);
    group(&mut appender, 1, 100);
    let directory = appender.stop().unwrap();
    assert_eq!(directory.oldest(), Some(opid(10)));
    assert_eq!(check_directory(&directory, 10), 10);
}

#[test]
fn the_older_checkpoint_gives_way_to_the_claims_of_the_host_if_the_newest_is_sound() {
    use machine::budget::disk::{Claims, device};
    for is_sound in [true, false] {
        let (dir, host) = (tempfile::tempdir().unwrap(), tempfile::tempdir().unwrap());
        let file = host.path().join("claims");
        let more = Options { claims: Some(file.clone()), ..options(100, SyncPolicy::Always) };
        let mut appender = start(dir.path(), &Arc::default(), more);
        let log = appender.log();
        for _ in 0..3 {
            group(&mut appender, 1, 100);
            // A checksum of 0 fits any image.
            let image = dir.path().join("image.tmp");
            std::fs::write(&image, [u8::from(!is_sound); 16]).unwrap();
            log.install_checkpoint(&image, appender.position()).unwrap();
        }
        assert_eq!((log.manifest().checkpoints.len(), log.oldest()), (2, Some(opid(1))));
        let claims = Claims::sum([(device(dir.path()).unwrap(), u64::MAX / 8)]);
        std::fs::write(file, claims.to_string()).unwrap();
        let kept = if is_sound { 1 } else { 2 };
        testkit::wait::until("spare files go", || {
            log.oldest() == Some(opid(3)) && log.manifest().checkpoints.len() == kept
        });
        assert_eq!(log.room(), Room::Ample, "nothing is refused");
        assert_eq!(appender.stop().unwrap().checkpoints().len(), kept);
    }
}

/// Whatever a log does, through a disk with a fault somewhere. Returns with everything that was appended on disk.
fn live(path: &Path, disk: &Arc<FaultyDisk>) {
    let (waker, woken) = waker();
    let margin = Margin { reserve_bytes: 64 << 10, low_bytes: 64 << 10 };
    let retention =
        Retention { bytes_max: 1500, age_seconds_max: u64::MAX, ..Retention::default() };
    let more = options(900, SyncPolicy::Always);
    let more = Options { waker, margin, retention, tail_bytes_max: 1 << 20, ..more };
    // Who cannot open or start a log tries again; its disk is well some time.
    let mut appender = insist(|| {
        let disk = Arc::clone(disk) as Arc<dyn Disk>;
        Directory::open_on(path, owner(), disk)?.start(more.clone())
    });
    let log = appender.log();
    for epoch in 1..=3 {
        insist(|| appender.begin_mastership(Epoch(epoch)));
        insist(|| appender.note_epoch(Epoch(epoch)));
        for _ in 0..4 {
            group(&mut appender, 2, 100);
            settle(&log, appender.position().opid, &woken);
        }
        insist(|| {
            let image = path.join("image.tmp");
            std::fs::write(&image, "an image")?;
            log.install_checkpoint(&image, appender.position())
        });
        // Behind what the checkpoint has no more use for.
        group(&mut appender, 3, 100);
    }
    settle(&log, 33, &woken);
    assert_eq!(appender.durable(), 33);
    // Each look makes good what has failed, or meets a failure.
    (0..=FAILURES_MAX).for_each(|_| log.look_at_space());
    // What a stop cannot write any more is no longer of interest: the next start reads what there is.
    drop(appender.stop());
}

fn insist<T, E: std::fmt::Debug>(mut act: impl FnMut() -> Result<T, E>) -> T {
    let mut attempts = 0;
    loop {
        match act() {
            Ok(done) => return done,
            Err(error) => assert!(attempts < 10, "it fails for ever: {error:?}"),
        }
        attempts += 1;
    }
}

/// The log that [`live`] has left: all ops are there, and no file that has no business to be.
fn judge(path: &Path) {
    let directory = open(path);
    assert_eq!(directory.position().opid, 33);
    assert_eq!(directory.epoch(), Epoch(3));
    assert_eq!(directory.checkpoints().last().unwrap().position.opid, 30);
    let oldest = directory.oldest().unwrap().get();
    assert!(oldest > 11, "retention has worked: {oldest}");
    assert_eq!(check_directory(&directory, oldest), 33);
    for entry in std::fs::read_dir(path).unwrap() {
        let name = entry.unwrap().file_name().into_string().unwrap();
        let is_checkpoint = directory.checkpoints().iter().any(|known| known.file == name);
        let first = name.strip_suffix(".binlog").and_then(|digits| digits.parse::<u64>().ok());
        let is_known = matches!(name.as_str(), "LOCK" | "MANIFEST");
        assert!(is_known || is_checkpoint || first >= Some(oldest), "{name} was left behind");
    }
}

#[test]
fn any_fault_at_any_call_costs_time_and_nothing_else() {
    let healthy = Arc::new(FaultyDisk::default());
    let dir = tempfile::tempdir().unwrap();
    live(dir.path(), &healthy);
    judge(dir.path());
    let mut plans = Vec::new();
    for call in Call::ALL {
        assert!(healthy.calls(call) > 0 || call == Call::Cut, "{call:?} is part of a log's life");
        for nth in 1..=healthy.calls(call) {
            for illness in Illness::ALL {
                plans.push(Plan { call, nth, illness, failures: 1 + nth % FAILURES_MAX });
            }
        }
    }
    let (next, failures) = (AtomicUsize::new(0), AtomicUsize::new(0));
    std::thread::scope(|scope| {
        for _ in 0..THREADS {
            scope.spawn(|| {
                while let Some(plan) = plans.get(next.fetch_add(1, Ordering::Relaxed)) {
                    let dir = tempfile::tempdir().unwrap();
                    let disk = Arc::new(FaultyDisk::new(*plan));
                    let lived = std::panic::catch_unwind(|| {
                        live(dir.path(), &disk);
                        judge(dir.path());
                    });
                    assert!(lived.is_ok(), "{plan:?}");
                    failures.fetch_add(disk.failed(), Ordering::Relaxed);
                }
            });
        }
    });
    assert!(failures.into_inner() >= plans.len(), "each plan has come true");
}

/// From the next manifest on no directory can be synced, and who tries that waits for his error.
#[derive(Debug)]
struct Gate {
    is_wanted: AtomicBool,
    is_closed: AtomicBool,
    entered: Sender<()>,
    opened: Receiver<()>,
    /// An image took the place of one that the manifest on disk named.
    has_replaced: AtomicBool,
}

impl Disk for Gate {
    fn create(&self, path: &Path) -> io::Result<File> {
        RealDisk.create(path)
    }

    fn create_directory(&self, path: &Path) -> io::Result<()> {
        RealDisk.create_directory(path)
    }

    fn write(&self, file: &File, parts: &[&[u8]], at: u64) -> io::Result<()> {
        RealDisk.write(file, parts, at)
    }

    fn cut(&self, file: &File, bytes: u64) -> io::Result<()> {
        RealDisk.cut(file, bytes)
    }

    fn sync(&self, file: &File) -> io::Result<()> {
        RealDisk.sync(file)
    }

    fn reserve(&self, file: &File, bytes: u64) -> io::Result<()> {
        RealDisk.reserve(file, bytes)
    }

    fn rename(&self, from: &Path, to: &Path) -> io::Result<()> {
        let name = to.file_name().unwrap().to_str().unwrap();
        let manifest = std::fs::read_to_string(to.with_file_name("MANIFEST")).unwrap_or_default();
        if manifest.split_ascii_whitespace().any(|word| word == name) {
            self.has_replaced.store(true, Ordering::Relaxed);
        }
        if name == "MANIFEST" && self.is_wanted.swap(false, Ordering::Relaxed) {
            self.is_closed.store(true, Ordering::Relaxed);
        }
        RealDisk.rename(from, to)
    }

    fn remove(&self, path: &Path) -> io::Result<()> {
        RealDisk.remove(path)
    }

    fn sync_directory(&self, path: &Path) -> io::Result<()> {
        if !self.is_closed.load(Ordering::Relaxed) {
            return RealDisk.sync_directory(path);
        }
        self.entered.send(()).unwrap();
        self.opened.recv().unwrap();
        Err(io::Error::other("the gate was closed"))
    }

    fn free_bytes(&self, path: &Path) -> io::Result<u64> {
        RealDisk.free_bytes(path)
    }
}

/// Whether the thread waits for something: the kernel tells.
fn is_asleep(thread: i32) -> bool {
    let stat = std::fs::read_to_string(format!("/proc/self/task/{thread}/stat")).unwrap();
    stat.rsplit_once(") ").unwrap().1.starts_with('S')
}

/// Two errors in a row, and a crash at the worst moment: what the manifest on disk names is there as it says.
#[test]
fn no_image_takes_the_place_of_one_that_the_disk_may_name() {
    let dir = tempfile::tempdir().unwrap();
    let (entered, has_entered) = crossbeam_channel::unbounded();
    let (open, opened) = crossbeam_channel::unbounded();
    let gate = Arc::new(Gate {
        is_wanted: AtomicBool::new(false),
        is_closed: AtomicBool::new(false),
        entered,
        opened,
        has_replaced: AtomicBool::new(false),
    });
    let directory = Directory::open_on(dir.path(), owner(), Arc::clone(&gate) as _).unwrap();
    let mut appender = directory.start(options(1 << 20, SyncPolicy::Always)).unwrap();
    appender.begin_mastership(Epoch(1)).unwrap();
    group(&mut appender, 3, 100);
    let (log, position) = (appender.log(), appender.position());
    assert!(log.wait_durable(3));
    let install = |name: &str| {
        let image = dir.path().join(name);
        std::fs::write(&image, name).unwrap();
        log.install_checkpoint(&image, position)
    };
    install("a.tmp").unwrap();
    gate.is_wanted.store(true, Ordering::Relaxed);
    open.send(()).unwrap();
    // The manifest on disk names it, but nobody knows that.
    install("longer.tmp").unwrap_err();
    has_entered.recv().unwrap();
    std::thread::scope(|scope| {
        scope.spawn(|| log.look_at_space());
        // Somebody tries to make that good; he will fail as well.
        has_entered.recv_timeout(PATIENCE).unwrap();
        let (tell, thread) = crossbeam_channel::bounded(1);
        let next = scope.spawn(move || {
            tell.send(rustix::thread::gettid().as_raw_nonzero().get()).unwrap();
            install("the longest.tmp")
        });
        let thread = thread.recv().unwrap();
        until("the other one waits", || is_asleep(thread));
        gate.is_closed.store(false, Ordering::Relaxed);
        open.send(()).unwrap();
        next.join().unwrap().unwrap();
    });
    assert!(!gate.has_replaced.load(Ordering::Relaxed));
    let directory = appender.stop().unwrap();
    assert_eq!(directory.checkpoints().len(), 1);
}
