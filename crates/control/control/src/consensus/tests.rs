use std::os::unix::fs::FileExt as _;
use std::sync::atomic::{AtomicBool, Ordering};
use std::{fs, panic};

use openraft::StorageError;
use openraft::testing::log::{StoreBuilder, Suite};
use redb::backends::InMemoryBackend;
use redb::{Database, StorageBackend};
use tempfile::TempDir;
use testkit::wait::eventually_async;

use openraft::raft::VoteRequest;
use redb::BackendError;

use super::append_reply::AppendReply;
use super::*;

fn identity() -> Arc<Identity> {
    Arc::new(Identity::open(1, None).expect("no file"))
}

fn peers() -> Peers {
    Peers::new(ClusterId(1), "s", None).expect("peers")
}

struct Fresh;

impl StoreBuilder<TypeConfig, log::Store, machine::Machine, TempDir> for Fresh {
    async fn build(
        &self,
    ) -> Result<(TempDir, log::Store, machine::Machine), StorageError<TypeConfig>> {
        let dir = tempfile::tempdir().expect("tempdir");
        let store = log::Store::open(&dir.path().join("raft.redb"), "a test").expect("store");
        let machine = machine::Machine::open(store.clone()).expect("machine");
        Ok((dir, store, machine))
    }
}

#[tokio::test]
async fn the_store_passes_the_conformance_suite() {
    Suite::test_all(Fresh).await.expect("conformance");
}

/// Raft's messages name a command by its position in the enum.
#[test]
fn released_commands_keep_their_positions() {
    let position = |command: Command| postcard::to_vec(&command).expect("bytes")[0];
    assert_eq!(position(Command::EndDrill { id: 1, is_back: true }), 46, "the last one of 0.1.0");
    let change = planner::users::model::PeopleChange::OpenReading { is_open: true };
    assert_eq!(position(change.into()), 75, "the last one of 0.2.0");
}

/// Config servers of two releases talk to each other during an upgrade. The bytes are those of 0.1.0 to 0.5.0.
#[test]
fn votes_and_replies_keep_their_bytes() {
    let vote = Vote::new(7, 2);
    let request = postcard::to_vec(&VoteRequest::<TypeConfig>::new(vote, None));
    assert_eq!(request.expect("bytes"), [7, 1, 2, 0, 0, 0]);
    for (reply, bytes) in [
        (AppendReply::<TypeConfig>::Success, &[0][..]),
        (AppendReply::Conflict, &[2]),
        (AppendReply::HigherVote(vote), &[3, 7, 1, 2, 0]),
    ] {
        assert_eq!(postcard::to_vec(&reply).expect("bytes"), bytes, "{reply:?}");
    }
}

#[test]
fn capabilities_cross_the_network() {
    let command = Command::SetCapabilities { common: Capabilities::ALL };
    let bytes = postcard::to_vec(&command).expect("bytes");
    assert_eq!(postcard::from_bytes::<Command>(&bytes).expect("a command"), command);
}

/// A disk that can be told to fail.
#[derive(Debug)]
struct Disk {
    memory: InMemoryBackend,
    is_broken: Arc<AtomicBool>,
}

impl StorageBackend for Disk {
    fn len(&self) -> Result<u64, BackendError> {
        self.memory.len()
    }

    fn read(&self, offset: u64, out: &mut [u8]) -> Result<(), BackendError> {
        self.memory.read(offset, out)
    }

    fn set_len(&self, len: u64) -> Result<(), BackendError> {
        self.memory.set_len(len)
    }

    fn sync_data(&self) -> Result<(), BackendError> {
        match self.is_broken.load(Ordering::SeqCst) {
            true => Err(io::Error::other("the disk is broken").into()),
            false => self.memory.sync_data(),
        }
    }

    fn write(&self, offset: u64, data: &[u8]) -> Result<(), BackendError> {
        self.memory.write(offset, data)
    }
}

/// What the log holds.
fn text(store: &log::Store) -> String {
    format!("{:?}", store.entries(..).expect("a log that was opened can be read"))
}

fn join(host: &str) -> Command {
    Command::JoinHost { host: host.to_owned(), place: Default::default() }
}

async fn until_it_leads(consensus: &Consensus) {
    eventually_async("a leader", async || consensus.leads_with_newest_state().await.then_some(()))
        .await;
}

#[tokio::test]
async fn a_new_command_waits_until_the_upgrade_is_finished() {
    use planner::upgrades::model::{Terms, UpgradeChange};
    let (_dir, store, machine) = Fresh.build().await.expect("a store");
    let members = Members::Founders(BTreeMap::from([(1, "127.0.0.1:1".to_owned())]));
    let started = Consensus::start((store, machine), identity(), &members, ClusterId(1), peers());
    let consensus = started.await.expect("consensus");
    until_it_leads(&consensus).await;
    let new = Command::SetCapabilities { common: Capabilities::NONE };
    let allowed = Capabilities::ALL - new.capabilities();
    let terms = Terms { sha256: [0; 32].into(), allowed, trial_ms: 1, timeout_ms: 1, force: false };
    for (change, is_on) in [
        (UpgradeChange::Begin(terms), false),
        (UpgradeChange::Complete, false),
        (UpgradeChange::Finish, true),
    ] {
        consensus.propose(change.into()).await.expect("the next stage");
        assert_eq!(consensus.is_known_to_all(&new), is_on);
        assert_eq!(consensus.propose(new.clone()).await.is_ok(), is_on);
    }
}

#[tokio::test]
async fn a_failed_sync_confirms_nothing_and_ends_the_server() {
    let is_broken = Arc::new(AtomicBool::new(false));
    let disk = Disk { memory: InMemoryBackend::new(), is_broken: Arc::clone(&is_broken) };
    let db = Database::builder().create_with_backend(disk).expect("database");
    let store = log::Store::adopt(db, "a test").expect("store");
    let machine = machine::Machine::open(store.clone()).expect("machine");
    let members = Members::Founders(BTreeMap::from([(1, "127.0.0.1:1".to_owned())]));
    let consensus = Consensus::start((store, machine), identity(), &members, ClusterId(1), peers())
        .await
        .expect("start");
    until_it_leads(&consensus).await;
    consensus.propose(join("a")).await.expect("a good disk");
    is_broken.store(true, Ordering::SeqCst);
    let error = consensus.propose(join("b")).await.expect_err("a broken disk");
    assert!(matches!(error, ProposeError::Unknown(_)), "{error}");
    let why = consensus.failed().await;
    assert!(why.contains("the disk is broken"), "{why}");
    assert!(!consensus.state().hosts.contains_key("b"));
}

#[tokio::test]
async fn servers_that_join_at_one_time_wait_for_each_other() {
    let dir = tempfile::tempdir().expect("tempdir");
    let members = Members::Founders(BTreeMap::from([(1, "127.0.0.1:1".to_owned())]));
    let path = dir.path().join("raft.redb");
    let consensus =
        Consensus::open(&path, identity(), &members, ClusterId(1), peers()).await.expect("fresh");
    until_it_leads(&consensus).await;
    let join = |id| consensus.add_learner(id, "127.0.0.1:1");
    let (second, third, fourth) = tokio::join!(join(2), join(3), join(4));
    second.and(third).and(fourth).expect("each gets its turn");
    assert_eq!(consensus.servers().members.len(), 4);
    consensus.shutdown().await;
}

#[tokio::test]
async fn a_damaged_file_is_refused_or_read_right() {
    let dir = tempfile::tempdir().expect("tempdir");
    let path = dir.path().join("raft.redb");
    let members = Members::Founders(BTreeMap::from([(1, "127.0.0.1:1".to_owned())]));
    let open = || Consensus::open(&path, identity(), &members, ClusterId(1), peers());
    let consensus = open().await.expect("fresh");
    until_it_leads(&consensus).await;
    for host in 0..20 {
        consensus.propose(join(&format!("host-{host}"))).await.expect("commit");
    }
    consensus.shutdown().await;
    let owner = "server 1 of cluster 00000000000000000000000000000001";
    let right = text(&log::Store::open(&path, owner).expect("nobody else has it open"));
    let good = fs::read(&path).expect("read");
    let copy = dir.path().join("copy.redb");
    // Pages that hold something: a damaged free page is no damage.
    let places = good.iter().enumerate().filter(|(_, byte)| **byte != 0).map(|(at, _)| at);
    let places: Vec<usize> = places.step_by(97).collect();
    assert!(places.len() > 50, "{}", places.len());
    let mut refused = 0;
    for at in places {
        fs::write(&copy, &good).expect("write");
        let file = fs::File::options().write(true).open(&copy).expect("open");
        file.write_all_at(&[good[at] ^ 0xff], at as u64).expect("write");
        // A panic of redb is a refusal as well, if an ugly one.
        let opened = panic::catch_unwind(|| log::Store::open(&copy, owner));
        match opened {
            Ok(Ok(store)) => assert_eq!(text(&store), right, "byte {at}"),
            Ok(Err(_)) | Err(_) => refused += 1,
        }
    }
    assert!(refused > 0);
}

/// Pause after each 16 KiB on a slow line: about 6 Mbit/s.
const LINE_PAUSE: Duration = Duration::from_millis(20);

/// Starts config server 2 behind a slow line. Returns its address, and the sizes of the messages that have reached it, by kind.
async fn distant_server(dir: &Path) -> (Consensus, String, Arrivals) {
    let listener = tokio::net::TcpListener::bind("127.0.0.1:0").await.expect("bind");
    let address = listener.local_addr().expect("address").to_string();
    let identity = Arc::new(Identity::open(2, None).expect("no file"));
    let (path, members) = (dir.join("distant.redb"), Members::Known(BTreeMap::new()));
    let distant = Consensus::open(&path, identity, &members, ClusterId(1), peers());
    let (distant, arrivals) = (distant.await.expect("fresh"), Arrivals::default());
    let (server, noted) = (distant.clone(), Arc::clone(&arrivals));
    let serve = move |request: axum::extract::Request| {
        let (server, noted) = (server.clone(), Arc::clone(&noted));
        async move {
            let (head, body) = request.into_parts();
            let body = axum::body::to_bytes(body, *BODY_BYTES_MAX).await.expect("a whole body");
            tokio::time::sleep(LINE_PAUSE * u32::try_from(body.len() >> 14).expect("small")).await;
            let kind = head.uri.path().trim_start_matches("/v1/raft/");
            noted.lock().expect("a lock").push((kind.to_owned(), body.len()));
            let answer = server.serve(kind, &Envelope::read(&head.headers), &body).await;
            answer.and_then(Result::ok).ok_or(axum::http::StatusCode::CONFLICT)
        }
    };
    tokio::spawn(axum::serve(listener, axum::Router::new().fallback(serve)).into_future());
    (distant, address, arrivals)
}

type Arrivals = Arc<std::sync::Mutex<Vec<(String, usize)>>>;

const LARGE_BYTES: usize = 300 << 10;

/// A leader whose log has three entries of `LARGE_BYTES`.
async fn leader_with_large_entries(dir: &Path) -> Consensus {
    let members = Members::Founders(BTreeMap::from([(1, "127.0.0.1:1".to_owned())]));
    let path = dir.join("raft.redb");
    let leader =
        Consensus::open(&path, identity(), &members, ClusterId(1), peers()).await.expect("fresh");
    until_it_leads(&leader).await;
    for id in ["a", "b", "c"] {
        let expires = base::UnixMs(u64::MAX);
        let invite = planner::hosts::model::Invite { hash: id.repeat(LARGE_BYTES), expires };
        leader.propose(Command::Invite { id: id.into(), invite }).await.expect("commit");
    }
    leader
}

/// Waits until the leader knows that server 2 holds its whole log.
async fn until_caught_up(leader: &Consensus) {
    eventually_async("server 2 to catch up", async || {
        let metrics = leader.raft.metrics().borrow_watched().clone();
        let matched = (*metrics.replication?.get(&2)?)?;
        (Some(matched.index) == metrics.last_log_index).then_some(())
    })
    .await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn large_entries_cross_a_slow_line_one_by_one() {
    let dir = tempfile::tempdir().expect("tempdir");
    let leader = leader_with_large_entries(dir.path()).await;
    let (_distant, address, arrivals) = distant_server(dir.path()).await;
    leader.add_learner(2, &address).await.expect("joins");
    until_caught_up(&leader).await;
    let largest = arrivals.lock().expect("a lock").iter().map(|(_, bytes)| *bytes).max();
    assert!((LARGE_BYTES..2 * LARGE_BYTES).contains(&largest.unwrap_or(0)), "{largest:?}");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_snapshot_crosses_a_slow_line_once() {
    let dir = tempfile::tempdir().expect("tempdir");
    let leader = leader_with_large_entries(dir.path()).await;
    let (_distant, address, arrivals) = distant_server(dir.path()).await;
    leader.raft.trigger().snapshot().await.expect("Raft runs");
    let metrics = || leader.raft.metrics().borrow_watched().clone();
    let snapshot = eventually_async("a snapshot", async || metrics().snapshot).await;
    leader.raft.trigger().purge_log(snapshot.index).await.expect("Raft runs");
    eventually_async("a shorter log", async || metrics().purged).await;
    leader.add_learner(2, &address).await.expect("joins");
    until_caught_up(&leader).await;
    let arrivals = arrivals.lock().expect("a lock");
    assert_eq!(arrivals.iter().filter(|(kind, _)| kind == "snapshot").count(), 1, "{arrivals:?}");
}

/// A leader, and server 2 as its learner.
async fn leader_and_learner(dir: &Path) -> (Consensus, Consensus) {
    let members = Members::Founders(BTreeMap::from([(1, "127.0.0.1:1".to_owned())]));
    let path = dir.join("raft.redb");
    let leader =
        Consensus::open(&path, identity(), &members, ClusterId(1), peers()).await.expect("fresh");
    until_it_leads(&leader).await;
    let (learner, address, _) = distant_server(dir).await;
    leader.add_learner(2, &address).await.expect("joins");
    until_caught_up(&leader).await;
    (leader, learner)
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn an_interrupted_change_of_voters_is_finished() {
    let dir = tempfile::tempdir().expect("tempdir");
    let (leader, second) = leader_and_learner(dir.path()).await;
    let change = openraft::ChangeMembers::ReplaceAllVoters([2].into());
    // The first poll asks for the joint membership. Nobody asks for the final one.
    let interrupted = futures_util::FutureExt::now_or_never(tokio::task::unconstrained(
        leader.raft.change_membership(change, true),
    ));
    assert!(interrupted.is_none());
    eventually_async("a joint membership", async || (leader.voters().len() == 2).then_some(()))
        .await;
    eventually_async("server 2 to lead alone", async || {
        _ = leader.finish_change(|_| true).await;
        (second.servers().leader == Some(2) && second.voters() == [2].into()).then_some(())
    })
    .await;
    assert_eq!(second.servers().members.len(), 2, "server 1 stays as a learner");
}
