//! The worker of a host, as its agent speaks to it.

use std::io::{BufRead as _, BufReader, Write as _};
use std::thread;

use api::{
    JobResult, JobWork, NodeAccess, Origin, Target, TransferJob, TransferReport, TransferTask,
    WorkerOrders,
};
use testkit::wait::until;
use transfer::Options;

use crate::node::{CLUSTER, Node, job};

#[test]
fn a_restore_keeps_its_priority_and_a_test_of_a_backup_yields() {
    let dir = tempfile::tempdir().unwrap();
    let niceness = || rustix::process::getpriority_process(None).unwrap();
    let (store, before) = (String::new, niceness());
    for (task, expect) in [
        (
            TransferTask::Plan {
                store: store(),
                source: Origin::default(),
                target: Target::Newest,
            },
            before,
        ),
        (TransferTask::Verify { store: store(), id: "b".to_owned() }, before.max(10)),
    ] {
        job(dir.path(), JobWork::Task(task)).expect_err("the store is empty");
        assert_eq!(niceness(), expect);
    }
}

#[test]
fn a_worker_does_what_its_agent_says_until_that_is_silent() {
    let dir = tempfile::tempdir().unwrap();
    let mut node = Node::begin(dir.path(), 0, 6);
    node.write(50);
    let options = Options {
        own_store: dir.path().join("backups"),
        dir: dir.path().join("transfer"),
        program: dir.path().join("no such program"),
    };
    let (input, mut agent) = std::io::pipe().unwrap();
    let (reports, output) = std::io::pipe().unwrap();
    let worker = thread::spawn(move || transfer::run(options, BufReader::new(input), output));

    let task = TransferTask::List { store: String::new() };
    let orders = WorkerOrders {
        cluster: CLUSTER,
        archives: vec![node.archive(None)],
        jobs: vec![TransferJob { id: 3, task }],
        access: NodeAccess::default(),
    };
    let mut line = serde_json::to_vec(&orders).unwrap();
    line.push(b'\n');
    // What it does not understand it leaves.
    agent.write_all(b"{}\n").unwrap();
    agent.write_all(&line).unwrap();

    let mut reports = BufReader::new(reports).lines();
    let end = node.position();
    until("everything is archived, and the job has failed", || {
        let report: TransferReport =
            serde_json::from_str(&reports.next().unwrap().unwrap()).unwrap();
        let reach = report.archives.first().and_then(|archive| archive.reach);
        let job = report.jobs.first().and_then(|job| job.result.as_ref());
        let has_failed = matches!(job, Some(JobResult::Failed(why)) if why.contains("no process"));
        has_failed && reach.is_some_and(|(_, to)| to.position == end)
    });

    // The node moves to another host, and its archive stays.
    let orders = WorkerOrders { archives: Vec::new(), jobs: Vec::new(), ..orders };
    writeln!(agent, "{}", serde_json::to_string(&orders).unwrap()).unwrap();
    until("the archive is reported as left", || {
        let report: TransferReport =
            serde_json::from_str(&reports.next().unwrap().unwrap()).unwrap();
        let ends = report.left.iter().flat_map(|left| &left.spans).map(|(_, to)| to.position);
        report.archives.is_empty() && ends.eq([end])
    });
    drop(agent);
    worker.join().unwrap().unwrap();
}
