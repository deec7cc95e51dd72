//! Short forms of [`Client::call`], with the timeouts that differ from the default.

use std::time::Duration;

use base::endpoint::VIP;
use trust::Issued;

use super::{
    ANSWER_TIMEOUT, CHANGE_TURN_AWAY_TIMEOUT, Client, ClientError, LEADER_WAIT, Request, Timeouts,
};
use crate::routes::*;
use crate::{
    ARCHIVE_WAIT_MS_MAX, Access, AccessGroup, AccessGroups, AddContact, AddServer, Advice,
    AlarmRule, Alarms, ApiToken, Autoscaling, Backup, BackupPolicy, BigKeys, COMPARING_MS_MAX,
    Capacity, CertificateRequest, ChangeAccess, ChangeAlarm, ChangeBackupPolicy, ChangeGlobal,
    ChangeGroup, ChangeHost, ChangeInstance, ChangePerson, ChangeSpec, ClientCa, ClusterStatus,
    CommandAnswer, CommandRequest, Contact, CreateFeed, CreateGlobal, CreateInstance, CreateInvite,
    CreateLink, CreateToken, CutoverOutcome, CutoverRequest, DeletedInstance, DrillPlan,
    DrillRequest, EraseRequest, ErrorCode, Event, ExportBackup, FailoverOutcome, FailoverRequest,
    FeedStatus, FindBackups, GlobalConflict, GlobalInvite, GlobalStatus, Health, HostOrders,
    HostReport, HostStatus, HotKeys, ImportRequest, InstanceCertificate,
    InstanceCertificateRequest, InstanceSettings, InstanceStatus, InstanceSummary, InviteStatus,
    Invited, JobStatus, JoinAnswer, JoinGlobal, JoinRequest, LatestMetrics, LeaveGlobal, Link,
    MailServer, MetricsReport, MigrationPlan, NewSilence, OpenSession, OperationStatus, Person,
    PromotePlan, PromoteRegion, RebalancePlan, RebalanceRequest, Renewed, RestoreRequest,
    RestoreShard, RotateClientCa, SURVEY_MS_MAX, ScalePlan, ScaleRequest, ServerAdded, Settings,
    SignInWays, Silence, Spec, StartMigration, Status, TokenCreated, TopKeysAnswer, TransferReport,
    TrustStatus, Undelete, VerifyGlobal, VerifyOrdered,
};

/// Defines methods of [`Client`]: `name(parameters of path and query; body) -> response = route, timeouts;`
///
/// Body and timeouts are optional. The parameters have the same names as in the route.
macro_rules! methods {
    ($($(#[$doc:meta])* $name:ident($($argument:ident: $type:ty),* $(; $body:ident: $body_type:ty)?)
        -> $response:ty = $call:expr $(, $timeouts:expr)?;)*) => {
        impl Client {$(
            $(#[$doc])*
            pub async fn $name(
                &self,
                $($argument: $type,)*
                $($body: &$body_type)?
            ) -> Result<$response, ClientError> {
                self.call_within(
                    $call,
                    &[$((stringify!($argument), $argument.to_string().as_str())),*],
                    first!($($body,)? &()),
                    first!($($timeouts,)? Timeouts::DEFAULT),
                )
                .await
            }
        )*}
    };
}

/// Expands to the first of one or two expressions: an optional value, or else its default.
macro_rules! first {
    ($first:expr $(, $default:expr)?) => {
        $first
    };
}

/// Every config server answers, so the request does not wait for a leader.
const ANY_SERVER: Timeouts = Timeouts { leader: Some(Duration::ZERO), ..Timeouts::DEFAULT };
/// Waits for a leader even if the client usually does not: agents send these requests, too.
const AWAIT_LEADER: Timeouts = Timeouts { leader: Some(LEADER_WAIT), ..Timeouts::DEFAULT };
/// The config server asks nodes, and waits for a node that does not answer.
const ASKS_NODES: Timeouts =
    Timeouts { turn_away: Some(CHANGE_TURN_AWAY_TIMEOUT), ..Timeouts::DEFAULT };
/// A change of the group of config servers waits for a majority of the group.
const CHANGES_GROUP: Timeouts = Timeouts { answer: Duration::from_secs(15), ..Timeouts::DEFAULT };
/// The config server waits until the hosts have tested a store.
const PROBES_STORE: Timeouts = Timeouts {
    answer: Duration::from_secs(15),
    turn_away: Some(Duration::from_secs(12)),
    leader: None,
};
/// The config server asks other regions, and waits for a region that does not answer.
const ASKS_REGIONS: Timeouts = PROBES_STORE;
/// The config server has nodes count their keys.
const AWAITS_HOSTS: Timeouts = PROBES_STORE;
/// The config server waits up to 5 s for a master, and then up to 15 s for its reply.
const SENDS_COMMAND: Timeouts = Timeouts { answer: Duration::from_secs(25), ..Timeouts::DEFAULT };
/// An agent reports metrics once a second, so a late report is useless.
const METRICS_TIMEOUT: Duration = Duration::from_secs(2);

methods! {
    // Instances
    instance(name: &str) -> InstanceStatus = INSTANCE;
    create_instance(; request: CreateInstance) -> InstanceSummary = CREATE_INSTANCE;
    change_instance(name: &str; request: ChangeInstance) -> InstanceStatus = CHANGE_INSTANCE, for_change(request);
    instance_settings(name: &str) -> InstanceSettings = INSTANCE_SETTINGS, AWAIT_LEADER;
    scale(name: &str; request: ScaleRequest) -> ScalePlan = SCALE, AWAITS_HOSTS;
    set_autoscaling(name: &str; policy: Autoscaling) -> InstanceStatus = SET_AUTOSCALING, AWAITS_HOSTS;
    end_autoscaling(name: &str) -> InstanceStatus = END_AUTOSCALING;
    failover(name: &str; request: FailoverRequest) -> FailoverOutcome = FAILOVER,
        longer_by(request.timeout_ms.unwrap_or(0));
    drill(name: &str; request: DrillRequest) -> DrillPlan =
        if request.check_only { DRILL.retry(Retry::Always) } else { DRILL };
    verify(name: &str) -> VerifyOrdered = VERIFY;
    import(force: bool, data_bytes: u64; request: ImportRequest) -> InstanceSummary = IMPORT;
    /// Without an `operation` in the response, the caller must request the cutover.
    import_file(file: &str, force: bool, any_port: bool, data_bytes: u64; request: ImportRequest) -> InstanceSummary = IMPORT;
    cutover(name: &str; request: CutoverRequest) -> CutoverOutcome = CUTOVER,
        longer_by(request.timeout_ms.unwrap_or(0).saturating_add(COMPARING_MS_MAX));
    start_migration(name: &str; request: StartMigration) -> MigrationPlan = START_MIGRATION, longer_by(2 * SURVEY_MS_MAX);
    hot_keys(name: &str, limit: u16) -> HotKeys = HOT_KEYS, ASKS_NODES;
    advice(name: &str) -> Advice = ADVICE, AWAITS_HOSTS;
    big_keys(name: &str, limit: u16) -> BigKeys = BIG_KEYS, ASKS_NODES;
    specs() -> Vec<Spec> = SPECS;
    spec(name: &str) -> Spec = SPEC;
    change_spec(name: &str; change: ChangeSpec) -> Spec = CHANGE_SPEC;
    delete_spec(name: &str) -> Vec<Spec> = DELETE_SPEC;

    // Access rules. A retried removal would be refused, because the network is gone.
    access(name: &str) -> Access = ACCESS;
    change_access(name: &str; change: ChangeAccess) -> Access =
        if change.deny.is_empty() { CHANGE_ACCESS } else { CHANGE_ACCESS.retry(Retry::Never) },
        for_networks(change.allow.len() + change.deny.len() + change.networks.iter().flatten().count());
    access_groups() -> AccessGroups = ACCESS_GROUPS;
    change_access_group(name: &str; change: ChangeGroup) -> AccessGroup =
        if change.remove.is_empty() { CHANGE_ACCESS_GROUP } else { CHANGE_ACCESS_GROUP.retry(Retry::Never) },
        for_networks(change.add.len() + change.remove.len());
    remove_access_group(name: &str) -> () = REMOVE_ACCESS_GROUP;

    // Global instances
    globals() -> Vec<GlobalStatus> = GLOBALS;
    global(name: &str) -> GlobalStatus = GLOBAL;
    create_global(; request: CreateGlobal) -> GlobalInvite = CREATE_GLOBAL, ASKS_REGIONS;
    global_token(name: &str) -> GlobalInvite = GLOBAL_TOKEN;
    join_global(; request: JoinGlobal) -> JobStatus = JOIN_GLOBAL, ASKS_REGIONS;
    change_global(name: &str; change: ChangeGlobal) -> JobStatus = CHANGE_GLOBAL;
    leave_global(name: &str; request: LeaveGlobal) -> JobStatus = LEAVE_GLOBAL;
    remove_region(name: &str, region: &str) -> JobStatus = REMOVE_REGION;
    promote_region(name: &str; request: PromoteRegion) -> PromotePlan = PROMOTE_REGION;
    global_conflicts(name: &str, limit: u16) -> Vec<GlobalConflict> = GLOBAL_CONFLICTS, ASKS_REGIONS;
    verify_global(name: &str; request: VerifyGlobal) -> JobStatus = VERIFY_GLOBAL, ASKS_REGIONS;

    // The cluster
    cluster() -> ClusterStatus = CLUSTER, ANY_SERVER;
    status() -> Status = STATUS;
    /// Events with an id above `after`, oldest first.
    events(after: u64) -> Vec<Event> = EVENTS;
    latest_metrics() -> LatestMetrics = LATEST_METRICS, ANY_SERVER;
    capacity() -> Capacity = CAPACITY, AWAITS_HOSTS;
    rebalance(; request: RebalanceRequest) -> RebalancePlan = REBALANCE, AWAITS_HOSTS;
    hosts() -> Vec<HostStatus> = HOSTS;
    change_host(host: &str; request: ChangeHost) -> HostStatus = CHANGE_HOST;
    remove_host(host: &str, lost: bool) -> HostStatus = REMOVE_HOST;
    set(; settings: Settings) -> Settings = CHANGE_SETTINGS;
    add_server(; request: AddServer) -> ServerAdded = ADD_SERVER, CHANGES_GROUP;
    remove_server(id: u64) -> ClusterStatus = REMOVE_SERVER, CHANGES_GROUP;
    invites() -> Vec<InviteStatus> = INVITES;
    invite(; request: CreateInvite) -> Invited = INVITE;
    withdraw_invite(id: &str) -> Vec<InviteStatus> = WITHDRAW_INVITE;
    join(; request: JoinRequest) -> JoinAnswer = JOIN;
    trust() -> TrustStatus = TRUST;
    rotate_trust() -> TrustStatus = ROTATE_TRUST;
    logs(name: &str, after: &str, lines: usize, process: &str) -> crate::Logs = LOGS, ASKS_NODES;
    tell_logs(host: &str; answer: crate::LogAnswer) -> () = REPORT_LOGS;
    client_ca() -> ClientCa = CLIENT_CA;
    rotate_client_ca(; step: RotateClientCa) -> ClientCa = ROTATE_CLIENT_CA;
    /// The state of the config servers, as the text of a file.
    backup() -> String = CONFIG_BACKUP;

    // Change feeds
    feeds(name: &str) -> Vec<FeedStatus> = FEEDS;
    feed(name: &str, feed: &str) -> FeedStatus = FEED;
    create_feed(name: &str; request: CreateFeed) -> FeedStatus = CREATE_FEED;
    delete_feed(name: &str, feed: &str) -> FeedStatus = DELETE_FEED;
    send_command(name: &str; request: CommandRequest) -> CommandAnswer = COMMAND, SENDS_COMMAND;

    // Backups
    backup_policy(name: &str) -> BackupPolicy = BACKUP_POLICY;
    change_backup_policy(name: &str; change: ChangeBackupPolicy) -> BackupPolicy = CHANGE_BACKUP_POLICY, PROBES_STORE;
    backup_with_id(id: &str) -> Backup = BACKUP;
    create_backup(name: &str) -> JobStatus = CREATE_BACKUP;
    find_backups(; request: FindBackups) -> JobStatus = FIND_BACKUPS;
    verify_backup(id: &str) -> JobStatus = VERIFY_BACKUP;
    export_backup(id: &str; request: ExportBackup) -> JobStatus = EXPORT_BACKUP;
    delete_backup(id: &str) -> JobStatus = DELETE_BACKUP;
    restore(name: &str; request: RestoreRequest) -> JobStatus = RESTORE;
    undo_restore(name: &str) -> JobStatus = UNDO_RESTORE;
    restore_shard(name: &str, force: bool; request: RestoreShard) -> JobStatus = RESTORE_SHARD;
    job(id: u64) -> JobStatus = JOB;
    operation(id: u64) -> OperationStatus = OPERATION;
    cancel_operation(id: u64) -> OperationStatus = CANCEL_OPERATION;
    deleted() -> Vec<DeletedInstance> = DELETED;
    undelete(name: &str; request: Undelete) -> InstanceSummary = UNDELETE;
    /// Removes the data of deleted instances of this name for good. A running instance is not touched.
    remove_deleted(name: &str) -> () = REMOVE_DELETED;
    erase(name: &str; request: EraseRequest) -> JobStatus = ERASE;

    // Alarms
    alarms() -> Alarms = ALARMS;
    change_alarm(rule: &str; change: ChangeAlarm) -> AlarmRule = CHANGE_ALARM;
    test_alarm(rule: &str) -> Vec<Contact> = TEST_ALARM;
    contacts() -> Vec<Contact> = CONTACTS;
    add_contact(; request: AddContact) -> Contact = ADD_CONTACT;
    remove_contact(id: u64) -> Vec<Contact> = REMOVE_CONTACT;
    test_contact(id: u64) -> Contact = TEST_CONTACT;
    mail() -> MailServer = MAIL;
    set_mail(; server: MailServer) -> MailServer = SET_MAIL;
    silences() -> Vec<Silence> = SILENCES;
    silence(; silence: NewSilence) -> Silence = ADD_SILENCE;
    unsilence(id: u64) -> Vec<Silence> = REMOVE_SILENCE;

    // Users and tokens
    people() -> Vec<Person> = USERS;
    sign_in_ways() -> SignInWays = SIGN_IN_WAYS;
    create_link(; request: CreateLink) -> Link = CREATE_LINK;
    sessions() -> Vec<OpenSession> = SESSIONS;
    end_session(id: &str) -> Vec<OpenSession> = END_SESSION;
    tokens() -> Vec<ApiToken> = TOKENS;
    create_token(; request: CreateToken) -> TokenCreated = CREATE_TOKEN;
    delete_token(id: &str) -> Vec<ApiToken> = DELETE_TOKEN;

    // Requests of agents
    leave_host(host: &str) -> () = HANDOVER, AWAIT_LEADER;
    certify(host: &str; request: CertificateRequest) -> Issued = CERTIFY;
    certify_instance(host: &str; request: InstanceCertificateRequest) -> InstanceCertificate = CERTIFY_INSTANCE;
    tell_top_keys(host: &str; answer: TopKeysAnswer) -> () = REPORT_TOP_KEYS;
    tell_transfer(host: &str; report: TransferReport) -> () = REPORT_TRANSFER;
}

impl Client {
    /// Moves an instance to the recycle bin. The request is not retried: a retry could delete a new instance of that name.
    pub async fn delete_instance(&self, name: &str) -> Result<(), ClientError> {
        let deletion = self.call(DELETE_INSTANCE.ignoring_response(), &[("name", name)], &()).await;
        if matches!(deletion, Err(ClientError::Unknown { .. })) {
            // The response was lost, but the state of the instance shows the outcome.
            let is_deleted = match self.instance(name).await {
                Ok(left) => left.deleting,
                Err(error) => error.code() == Some(ErrorCode::NotFound),
            };
            if is_deleted {
                return Ok(());
            }
        }
        deletion
    }

    /// Removes the data of an instance for good, also if the instance is in the recycle bin.
    pub async fn remove_instance(&self, name: &str) -> Result<InstanceStatus, ClientError> {
        let wait_ms = ARCHIVE_WAIT_MS_MAX.to_string();
        let arguments = [("name", name), ("now", "true"), ("archive_wait_ms", &wait_ms)];
        self.call_within(DELETE_INSTANCE, &arguments, &(), longer_by(ARCHIVE_WAIT_MS_MAX)).await
    }

    /// Undoes a restore in place, even if keys were restored since.
    pub async fn force_undo_restore(&self, name: &str) -> Result<JobStatus, ClientError> {
        self.call(UNDO_RESTORE, &[("name", name), ("force", "true")], &()).await
    }

    /// All backups, or the backups of one instance; newest first.
    pub async fn backups(&self, name: Option<&str>) -> Result<Vec<Backup>, ClientError> {
        match name {
            Some(name) => self.call(INSTANCE_BACKUPS, &[("name", name)], &()).await,
            None => self.call(BACKUPS, &[], &()).await,
        }
    }

    pub async fn set_access_group(
        &self,
        name: &str,
        networks: &[String],
    ) -> Result<AccessGroup, ClientError> {
        let timeouts = for_networks(networks.len());
        self.call_within(SET_ACCESS_GROUP, &[("name", name)], &networks.to_vec(), timeouts).await
    }

    pub async fn person(&self, name: &str) -> Result<Person, ClientError> {
        self.call(USER, &[("name", &user_name(name))], &()).await
    }

    pub async fn set_person(
        &self,
        name: &str,
        change: &ChangePerson,
    ) -> Result<Person, ClientError> {
        self.call(SET_USER, &[("name", &user_name(name))], change).await
    }

    pub async fn delete_person(&self, name: &str) -> Result<Person, ClientError> {
        self.call(DELETE_USER, &[("name", &user_name(name))], &()).await
    }

    pub async fn sync(&self, report: &HostReport) -> Result<HostOrders, ClientError> {
        self.sync_within(report, ANSWER_TIMEOUT).await
    }

    /// Each server has `timeout` to begin its response.
    pub async fn sync_within(
        &self,
        report: &HostReport,
        timeout: Duration,
    ) -> Result<HostOrders, ClientError> {
        let timeouts = Timeouts { answer: timeout, ..Timeouts::DEFAULT };
        self.call_within(SYNC, &[("host", &report.host)], report, timeouts).await
    }

    /// As [`sync_within`](Self::sync_within), for a report without changes.
    pub async fn renew_within(
        &self,
        report: &HostReport,
        timeout: Duration,
    ) -> Result<Renewed, ClientError> {
        let timeouts = Timeouts { answer: timeout, ..Timeouts::DEFAULT };
        self.call_within(RENEW, &[("host", &report.host)], &report.renewal(), timeouts).await
    }

    /// The health of the cluster, as this one server sees it.
    pub async fn health(&self, address: &str) -> Result<Health, ClientError> {
        self.call_server(address, &Request::new(HEALTH, &[], &())?, ANSWER_TIMEOUT).await
    }

    /// The status from this one server, which must lead.
    pub async fn status_at(&self, address: &str, timeout: Duration) -> Result<Status, ClientError> {
        self.call_server(address, &Request::new(STATUS, &[], &())?, timeout).await
    }

    /// Sends metrics to one server: each server stores its own copy.
    pub async fn tell_metrics(
        &self,
        address: &str,
        report: &MetricsReport,
    ) -> Result<(), ClientError> {
        let request = Request::new(REPORT_METRICS, &[("host", &report.host)], report)?;
        self.call_server(address, &request, METRICS_TIMEOUT).await
    }
}

/// Timeouts for a request that is answered only after `work_ms` of work.
fn longer_by(work_ms: u64) -> Timeouts {
    Timeouts { answer: ANSWER_TIMEOUT + Duration::from_millis(work_ms), ..Timeouts::DEFAULT }
}

/// Checking whether another machine holds a virtual IP address takes some seconds. So does the wait for slow nodes.
fn for_change(request: &ChangeInstance) -> Timeouts {
    let is_slow = request
        .bind
        .as_ref()
        .is_some_and(|bind| bind.starts_with(VIP) || bind.starts_with(crate::ROUTED));
    let turn_away = (is_slow || request.spec.is_some()).then_some(ANSWER_TIMEOUT);
    Timeouts { answer: 2 * ANSWER_TIMEOUT, turn_away, ..AWAIT_LEADER }
}

/// Adds 1 ms for each network, and a minute at most. On a slow line, a retry of a long list would only add load.
fn for_networks(count: usize) -> Timeouts {
    let more = Duration::from_millis(count.min(60_000) as u64);
    Timeouts {
        answer: ANSWER_TIMEOUT + more,
        turn_away: Some(CHANGE_TURN_AWAY_TIMEOUT + more),
        leader: None,
    }
}

/// The name of a user, as the config servers store it.
fn user_name(name: &str) -> String {
    name.trim().to_ascii_lowercase()
}
