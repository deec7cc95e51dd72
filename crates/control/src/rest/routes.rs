//! Which requests are answered, by whom, and who may make them. Reading is open to everybody who reaches the address, except keys and
//! values, unless the cluster is set otherwise.

use api::{
    AddServer, Backup, BackupPolicy, BigKeys, ChangeBackupPolicy, ChangeHost, ChangeInstance,
    ChangeSpec, ClusterStatus, CreateInstance, CreateInvite, CutoverOutcome, CutoverRequest,
    DeletedInstance, DrillPlan, DrillRequest, Event, ExportBackup, FailoverOutcome,
    FailoverRequest, FindBackups, Health, HostStatus, HotKeys, ImportRequest, InstanceSettings,
    InstanceStatus, InstanceSummary, InviteStatus, Invited, JobStatus, JoinAnswer, JoinRequest,
    PersonRole, RestoreRequest, ScalePlan, ScaleRequest, ServerAdded, Settings, Spec, Status,
    TrustStatus, Undelete, VerifyOrdered,
};

use super::table::Rule::{Anyone, Data, Newcomer, Process};
use super::table::{ADMINISTRATOR, OPERATOR, Route, Table, VIEWER};
use super::{
    access, alarms, audit, backup, backups, browse, console, deleted, drills, failover, health,
    hosts, import, instances, jobs, join, metrics, openapi, pages, people, raft, recovery, scale,
    servers, settings, specs, top_keys, trust,
};

/// Strangers may ask for this with a token in the place of the secret.
pub(super) const JOIN_PATH: &str = "/v1/join";

pub(super) fn all() -> Table {
    let table = of_backups(of_cluster(of_instances(Table::default())));
    let table = access::routes(alarms::routes(metrics::routes(table)));
    let table = browse::routes(audit::routes(people::routes(table)));
    of_processes(openapi::routes(console::routes(table)))
}

#[rustfmt::skip]
fn of_instances(table: Table) -> Table {
    table
        .add(Route::get("/v1/instances", Anyone, "All instances with their shards and nodes").gives::<Vec<InstanceStatus>>(), instances::list)
        .add(Route::post("/v1/instances", ADMINISTRATOR, "Create an instance").takes::<CreateInstance>().gives::<InstanceSummary>(), instances::create)
        .add(Route::get("/v1/instances/{name}", Anyone, "One instance").gives::<InstanceStatus>(), instances::show)
        .add(Route::patch("/v1/instances/{name}", OPERATOR, "Change an instance while it serves").takes::<ChangeInstance>().gives::<InstanceStatus>(), instances::change)
        .add(Route::delete("/v1/instances/{name}", ADMINISTRATOR, "Delete an instance: its name and port are free, and for 7 days it can come back with its data").query(&["now"]).gives::<InstanceStatus>(), instances::delete)
        .add(Route::get("/v1/instances/{name}/settings", Anyone, "Parameters and users, with their history, without secrets").gives::<InstanceSettings>(), settings::show)
        .add(Route::get("/v1/instances/{name}/hotkeys", Data(PersonRole::Viewer), "Keys that are used most").query(&["limit"]).gives::<HotKeys>(), top_keys::hot)
        .add(Route::get("/v1/instances/{name}/bigkeys", Data(PersonRole::Viewer), "The largest keys").query(&["limit"]).gives::<BigKeys>(), top_keys::big)
        .add(Route::post("/v1/instances/{name}/scale", OPERATOR, "Change the number of shards, proxies or replicas").takes::<ScaleRequest>().gives::<ScalePlan>(), scale::scale)
        .add(Route::post("/v1/instances/{name}/failover", OPERATOR, "Move the master without loss").takes::<FailoverRequest>().gives::<FailoverOutcome>(), failover::failover)
        .add(Route::post("/v1/instances/{name}/drill", OPERATOR, "Provoke a failure").takes::<DrillRequest>().gives::<DrillPlan>(), drills::drill)
        .add(Route::post("/v1/instances/{name}/verify", OPERATOR, "Compare the replicas with their masters").gives::<VerifyOrdered>(), instances::verify)
        .add(Route::post("/v1/imports", ADMINISTRATOR, "Create an instance that follows a running server").takes::<ImportRequest>().gives::<InstanceSummary>(), import::create)
        .add(Route::post("/v1/instances/{name}/cutover", OPERATOR, "Let an instance take the place of the server that it follows").takes::<CutoverRequest>().gives::<CutoverOutcome>(), import::cutover)
        .add(Route::get("/v1/specs", Anyone, "All specifications").gives::<Vec<Spec>>(), specs::list)
        .add(Route::get("/v1/specs/{name}", Anyone, "One specification").gives::<Spec>(), specs::show)
        .add(Route::patch("/v1/specs/{name}", ADMINISTRATOR, "Add or change a specification").takes::<ChangeSpec>().gives::<Spec>(), specs::change)
        .add(Route::delete("/v1/specs/{name}", ADMINISTRATOR, "Remove a specification, and list those that are left").gives::<Vec<Spec>>(), specs::remove)
}

#[rustfmt::skip]
fn of_cluster(table: Table) -> Table {
    table
        .add(Route::get("/v1/health", Anyone, "Are clients served, and should a person look?").gives::<Health>().local(), health::all)
        .add(Route::get("/v1/health/{name}", Anyone, "Are clients of this instance served, and should a person look?").gives::<Health>().local(), health::one)
        .add(Route::get("/v1/live", Anyone, "Does the process of this config server work? Always 200").gives::<api::Live>().local(), health::live)
        .add(Route::get("/v1/cluster", Anyone, "The config servers").gives::<ClusterStatus>().local(), pages::cluster)
        .add(Route::get("/v1/status", Anyone, "The state of everything").gives::<Status>(), pages::status)
        .add(Route::get("/v1/events", Anyone, "What happened in the last 90 days, oldest first").query(&["after", "before", "from_ms", "to_ms", "instance", "limit"]).gives::<Vec<Event>>().local(), audit::events)
        .add(Route::get("/v1/hosts", Anyone, "The machines").gives::<Vec<HostStatus>>(), hosts::list)
        .add(Route::patch("/v1/hosts/{host}", ADMINISTRATOR, "Drain a host, or let it have nodes again").takes::<ChangeHost>().gives::<HostStatus>(), hosts::change)
        .add(Route::delete("/v1/hosts/{host}", ADMINISTRATOR, "Remove a host that is empty, or lost for good").query(&["lost"]).gives::<HostStatus>(), hosts::remove)
        .add(Route::get("/v1/settings", Anyone, "What holds for the whole cluster").gives::<Settings>(), hosts::settings)
        .add(Route::patch("/v1/settings", ADMINISTRATOR, "Change what holds for the whole cluster").takes::<Settings>().gives::<Settings>(), hosts::set)
        .add(Route::post("/v1/servers", ADMINISTRATOR, "Let a new config server take part").takes::<AddServer>().gives::<ServerAdded>(), servers::add)
        .add(Route::delete("/v1/servers/{id}", ADMINISTRATOR, "Take a config server out").gives::<ClusterStatus>(), servers::remove)
        .add(Route::get("/v1/invites", Anyone, "Invitations that are open").gives::<Vec<InviteStatus>>(), join::invites)
        .add(Route::post("/v1/invites", ADMINISTRATOR, "Make a token with which hosts may join").takes::<CreateInvite>().gives::<Invited>(), join::invite)
        .add(Route::delete("/v1/invites/{id}", ADMINISTRATOR, "Withdraw a token").gives::<Vec<InviteStatus>>(), join::withdraw)
        .add(Route::post(JOIN_PATH, Newcomer, "Become part of the cluster, with a token").takes::<JoinRequest>().gives::<JoinAnswer>(), join::join)
        .add(Route::get("/v1/trust", Anyone, "Certificates and their ends").gives::<TrustStatus>(), trust::status)
        .add(Route::post("/v1/trust/rotate", ADMINISTRATOR, "Replace the authority of the cluster, and all certificates").gives::<TrustStatus>(), trust::rotate)
        .add(Route::post("/v1/backup", ADMINISTRATOR, "All that the config servers know, as the text of a file. It holds secrets, the key of the authority included").gives::<String>(), backup::backup)
}

#[rustfmt::skip]
fn of_backups(table: Table) -> Table {
    table
        .add(Route::get("/v1/instances/{name}/backup-policy", Anyone, "When backups are made, and how long they are kept").gives::<BackupPolicy>(), backups::policy)
        .add(Route::patch("/v1/instances/{name}/backup-policy", OPERATOR, "Change when backups are made, and how long they are kept").takes::<ChangeBackupPolicy>().gives::<BackupPolicy>(), backups::change_policy)
        .add(Route::get("/v1/instances/{name}/backups", Anyone, "Backups of one instance").gives::<Vec<Backup>>(), backups::list_of)
        .add(Route::post("/v1/instances/{name}/backups", OPERATOR, "Make a backup").gives::<JobStatus>(), backups::create)
        .add(Route::get("/v1/backups", Anyone, "All backups").gives::<Vec<Backup>>(), backups::list)
        .add(Route::post("/v1/backups/find", OPERATOR, "List the backups in any store").takes::<FindBackups>().gives::<JobStatus>(), backups::find_in_store)
        .add(Route::get("/v1/backups/{id}", Anyone, "One backup").gives::<Backup>(), backups::show)
        .add(Route::delete("/v1/backups/{id}", OPERATOR, "Remove a backup").gives::<JobStatus>(), backups::delete)
        .add(Route::post("/v1/backups/{id}/verify", OPERATOR, "Test a backup by restoring it").gives::<JobStatus>(), backups::verify)
        .add(Route::post("/v1/backups/{id}/export", Data(PersonRole::Operator), "Make an RDB file of a backup").takes::<ExportBackup>().gives::<JobStatus>(), backups::export)
        .add(Route::post("/v1/instances/{name}/restore", OPERATOR, "Bring data back").takes::<RestoreRequest>().gives::<JobStatus>(), recovery::restore)
        .add(Route::delete("/v1/instances/{name}/restore", OPERATOR, "Bring back what was there before the last restore in place").query(&["force"]).gives::<JobStatus>(), recovery::undo)
        .add(Route::post("/v1/instances/{name}/restore-shard", OPERATOR, "Restore a shard that has lost all of its nodes from its archive").takes::<api::RestoreShard>().gives::<JobStatus>(), super::lost::restore)
        .add(Route::get("/v1/jobs/{id}", VIEWER, "How far a job is, and its result, with keys for those who may see data").gives::<JobStatus>(), jobs::show)
        .add(Route::get("/v1/deleted", Anyone, "Deleted instances that can come back").gives::<Vec<DeletedInstance>>(), deleted::list)
        .add(Route::post("/v1/deleted/{name}", OPERATOR, "Bring a deleted instance back").takes::<Undelete>().gives::<InstanceSummary>(), deleted::undelete)
        .add(Route::delete("/v1/deleted/{name}", ADMINISTRATOR, "Remove the data of deleted instances of that name for good; one that runs stays"), deleted::remove)
        .add(Route::post("/v1/deleted/{name}/erase", ADMINISTRATOR, "Remove deleted instances of that name for good, with their archives and backups").takes::<api::EraseRequest>().gives::<JobStatus>(), super::erase::erase)
}

/// What agents and config servers ask for.
#[rustfmt::skip]
fn of_processes(table: Table) -> Table {
    table
        .add(Route::post("/v1/hosts/{host}/sync", Process, "Report in, orders out"), hosts::sync)
        .add(Route::post("/v1/hosts/{host}/handover", Process, "The host is about to stop: its masters go to other hosts"), failover::leave_host)
        .add(Route::post("/v1/hosts/{host}/topkeys", Process, "What a node knows of its keys, when it was asked"), top_keys::hear)
        .add(Route::post("/v1/hosts/{host}/transfer", Process, "What the worker of the host tells of archives, backups and jobs"), jobs::hear)
        .add(Route::post("/v1/hosts/{host}/metrics", Process, "Figures of the processes of the host").local(), metrics::hear)
        .add(Route::post("/v1/hosts/{host}/certificates", Process, "A certificate for a key of the host's agent, nodes or proxies"), hosts::certify)
        .add(Route::get("/v1/raft/newest", Process, "The newest revision, if this server leads").local(), pages::newest)
        .add(Route::get("/v1/raft/certificate", Process, "What this server shows to others").local(), trust::own)
        .add(Route::post("/v1/raft/superseded", Process, "Others were founded in the place of this one").local(), backup::superseded)
        .add(Route::get("/v1/raft/member", Process, "Which server this is, its group, and what it understands").local(), raft::member)
        .add(Route::get("/v1/raft/records", Process, "Events and audit entries that another server lacks").local(), audit::records)
        .add(Route::post("/v1/raft/{message}", Process, "Raft").local(), raft::message)
}
