// The REST contract as the console uses it: the same names and fields as in crates/api/src.
// tests/console/contract.mjs compares it with the document that a config server serves.
declare namespace Api {
  // ---- what goes wrong
  interface ApiError {
    code: string;
    message: string;
    hint?: string | null;
  }

  // ---- status
  type Role = "viewer" | "operator" | "administrator";
  type Edition = "single" | "standard" | "cluster";
  type Durability = "async" | "sync" | "strict";
  type StateWord = "starting" | "loading" | "syncing" | "in-sync" | "lagging" | "down" | "fenced";

  interface Status {
    instances: InstanceStatus[];
    hosts: HostStatus[];
    sentinels: string[];
    warnings: string[];
  }
  interface InstanceStatus {
    name: string;
    edition: Edition;
    endpoint: string;
    endpoints: string[];
    durability: Durability;
    prefer_zone: string;
    shards: ShardStatus[];
    proxies: ProxyStatus[];
    deleting: boolean;
    warnings: string[];
    source?: SourceState | null;
    scaling?: ScalingStatus | null;
    effects?: string[];
    becomes?: Edition | null;
    recovery?: RecoveryStatus | null;
    restoring?: Restoring | null;
  }
  interface ShardStatus {
    id: string;
    epoch: number;
    slots: string;
    master: string | null;
    nodes: NodeStatus[];
    durable: boolean;
    loss_ms_max: number;
    at_risk_ops: number;
    at_risk_ms: number;
    placement?: string | null;
    switchover?: string | null;
    problem?: string | null;
  }
  interface NodeStatus {
    id: string;
    role: string;
    pid: number | null;
    address: string | null;
    readable?: string | null;
    opid: number;
    lag_ops: number;
    lag_ms: number;
    in_sync: boolean;
    state: StateWord;
    host: string;
    priority: number;
    phase_percent: number;
    phase_seconds_left?: number | null;
    checkpoint_percent?: number | null;
    sync?: SyncState | null;
    discarded_ops: number;
    endpoint_bound: boolean;
    error?: string | null;
    warnings: string[];
    mismatch?: string | null;
  }
  interface SyncState {
    stage: string;
    done: number;
    total: number;
    eta_ms: number;
    reason?: string | null;
  }
  interface ProxyStatus {
    id: string;
    host: string;
    pid: number | null;
    address: string;
    clients: number;
    state: "starting" | "serving" | "draining" | "down";
    error?: string | null;
  }
  interface HostStatus {
    name: string;
    zone: string;
    region: string;
    address?: string | null;
    silent_ms: number | null;
    version: string;
    isolation?: string | null;
    state: "alive" | "silent" | "draining" | "drained";
    nodes: string[];
    masters: string[];
    proxies: string[];
  }
  interface SourceState {
    host: string;
    port: number;
    link: string;
    percent: number;
    lag_bytes?: number | null;
    keys: number;
    source_keys?: number | null;
    problem?: string | null;
  }
  interface ScalingStatus {
    shards: number;
    slots: number;
    slots_left: number;
    percent: number;
    seconds_left?: number | null;
    waits: string[];
    moves: MoveStatus[];
    given_up?: string | null;
  }
  interface MoveStatus {
    from: string;
    to: string;
    error?: string | null;
  }
  interface RecoveryStatus {
    from_ms?: number | null;
    to_ms?: number | null;
    gaps: [number, number][];
    lag_ms: number;
    newest_verified?: number | null;
    warnings: string[];
  }
  interface Restoring {
    replaces?: string | null;
  }
  interface ClusterStatus {
    cluster: string;
    server: number;
    leader: number | null;
    members: MemberStatus[];
  }
  interface MemberStatus {
    id: number;
    address: string;
    leader: boolean;
    voter: boolean;
    silent_ms?: number | null;
    lag_entries?: number | null;
  }
  interface Event {
    id: number;
    at_ms: number;
    kind: string;
    instance?: string | null;
    shard?: string | null;
    message: string;
    record?: MoveRecord | null;
    drill?: number | null;
  }
  interface MoveRecord {
    cause: string;
    from: string | null;
    to: string | null;
    decision: string;
    samples: Sample[];
    candidates: Candidate[];
    timings: PhaseTiming[];
    discarded_ops: number | null;
  }
  interface Sample {
    node: string;
    seen: string;
    age_ms: number | null;
  }
  interface Candidate {
    node: string;
    host: string;
    position: string | null;
    lag_ms: number | null;
    eligible: boolean;
    reason: string;
  }
  interface PhaseTiming {
    phase: string;
    ms: number;
  }

  // ---- changes of instances
  interface CreateInstance {
    name: string;
    port: number;
    edition?: Edition;
    replicas?: number;
    shards?: number;
    proxies?: number;
    bind?: string;
    params?: Record<string, string>;
    durability?: Durability;
    share_hosts?: boolean;
    spec?: string;
  }
  interface Source {
    host: string;
    port: number;
    user?: string;
    password?: string;
  }
  interface InstanceSummary {
    name: string;
    endpoint: string;
    shards: string[];
    nodes: string[];
  }
  interface ChangeInstance {
    durability?: Durability;
    prefer_zone?: string;
    port?: number;
    set?: Record<string, string>;
    unset?: string[];
    users?: ChangeUser[];
    edition?: Edition;
    proxies?: number;
    spec?: string;
    dry_run?: boolean;
    force?: boolean;
  }
  interface ChangeUser {
    name: string;
    rules: string[] | null;
  }
  interface FailoverRequest {
    target?: string;
    accept_data_loss?: boolean;
  }
  interface FailoverOutcome {
    instance: string;
    shard: string;
    master: string | null;
    event: Event;
  }
  interface DrillRequest {
    kind: "process" | "host" | "zone";
    seconds?: number;
    check_only?: boolean;
  }
  interface DrillPlan {
    drill: number | null;
    master: string;
    hosts: string[];
    seconds: number;
    others: string[];
    config_servers: string[];
  }
  interface ScaleRequest {
    shards?: number;
    proxies?: number;
    replicas?: number;
    dry_run?: boolean;
    force?: boolean;
  }
  interface ScalePlan {
    instance: string;
    steps: string[];
    moves: string[];
    warnings?: string[];
  }
  interface InstanceSettings {
    version: number;
    params: Record<string, string>;
    users: Record<string, string>;
    changes: SettingsChange[];
    spec?: Spec | null;
  }
  interface SettingsChange {
    at_ms: number;
    what: string;
    by: string;
  }
  interface Spec {
    name: string;
    memory: number;
    shards: number;
    replicas: number;
    proxies: number;
    connections: number;
    bandwidth: number;
  }

  interface ParameterInfo {
    name: string;
    description: string;
    kind: string;
    allowed: string;
    default: string;
    choices: string[];
  }
  interface OperationStatus {
    id: number;
    kind: string;
    instance: string | null;
    description: string;
    by: string;
    state: "running" | "cancelling" | "done" | "failed" | "cancelled";
    phase: string;
    percent: number;
    doing: string;
    begun_ms: number;
    ended_ms: number | null;
    can_cancel: boolean;
    result: unknown;
    error: ApiError | null;
  }

  // ---- backups
  interface BackupPolicy {
    store: string;
    schedule: string;
    keep_seconds: number;
    window_seconds: number;
    space_max: number;
  }
  interface Backup {
    id: string;
    instance: string;
    shards: string[];
    is_complete: boolean;
    at_ms: number;
    bytes: number;
    keys: number;
    check?: Check | null;
    store: string;
    host?: string | null;
  }
  interface Check {
    at_ms: number;
    outcome: "verified" | "read" | "damaged";
    why?: string | null;
  }
  type Target = { at: number } | { backup: string } | { op: string } | "newest";
  type Destination = { new: { name: string; port?: number } } | "in-place" | { keys: KeysRequest };
  interface KeysRequest {
    pattern: string;
    db?: number | null;
    keep_new?: boolean;
  }
  interface RestoreRequest {
    target: Target;
    timeline?: string;
    shard_ops?: Record<string, string>;
    force?: boolean;
    into: Destination;
    shift_expiry?: boolean;
    dry_run?: boolean;
  }
  interface Restored {
    instance: string;
    endpoint?: string | null;
    at_ms: number;
    shards: number;
    bytes: number;
    warnings?: string[];
  }
  interface KeysOutcome {
    added: number;
    changed: number;
    removed: number;
    equal: number;
    examples: Examples;
    warnings?: string[];
  }
  interface Examples {
    added: string[];
    changed: string[];
    removed: string[];
  }
  interface JobStatus {
    id: number;
    percent: number;
    doing: string;
    result?: { done: any } | { failed: string } | null;
  }
  interface DeletedInstance {
    number: number;
    name: string;
    edition: Edition;
    endpoint: string;
    deleted_ms: number;
    until_ms: number;
    why: string;
  }

  // ---- data
  type Bytes = { text: string } | { base64: string };
  interface KeyInfo {
    key: Bytes;
    type: string;
    ttl_ms?: number | null;
    memory_bytes?: number | null;
  }
  interface KeyPage {
    keys: KeyInfo[];
    cursor: string;
    scanned: number;
    total: number;
    from: string[];
  }
  interface ValuePage extends KeyInfo {
    encoding: string;
    length: number;
    items: Items;
    cursor: string;
    cut?: CutItem[];
    groups?: StreamGroup[];
    scanned?: number;
  }
  interface StreamGroup {
    name: Bytes;
    consumers: number;
    pending: number;
    last_delivered_id: string;
    lag?: number | null;
  }
  interface CutItem {
    item: number;
    bytes: number;
  }
  type Items =
    | { string: { offset: number; value: Bytes } }
    | { list: ListItem[] }
    | { set: Bytes[] }
    | { hash: HashItem[] }
    | { zset: ScoredItem[] }
    | { stream: StreamItem[] };
  interface ListItem {
    index: number;
    value: Bytes;
  }
  interface HashItem {
    field: Bytes;
    value: Bytes;
  }
  interface ScoredItem {
    member: Bytes;
    score: string;
  }
  interface StreamItem {
    id: string;
    fields: HashItem[];
  }
  interface CommandRequest {
    db?: number;
    words: Bytes[];
    confirm?: string;
  }
  interface CommandAnswer {
    reply: Reply;
    node: string;
    took_us: number;
  }
  type Reply =
    | "nil"
    | { status: string }
    | { error: string }
    | { integer: number | string }
    | { double: string }
    | { boolean: boolean }
    | { bulk: Bytes }
    | { array: Reply[] }
    | { map: [Reply, Reply][] }
    | { cut: number };
  interface CommandHelp {
    name: string;
    group: string;
    summary: string;
    arguments: string;
    writes: boolean;
    dangerous: boolean;
  }
  interface KeysDeleted {
    keys: number;
    examples: Bytes[];
    undo: string;
  }
  interface SlowCommand {
    node: string;
    id: number;
    at_ms: number;
    took_us: number;
    words: Bytes[];
    client: string;
    client_name: string;
  }
  interface ClientInfo {
    node: string;
    id: number;
    address: string;
    name: string;
    user: string;
    db: number;
    age_seconds: number;
    idle_seconds: number;
    command: string;
    memory_bytes: number;
    library: string;
  }
  interface Prefixes {
    sampled: number;
    total: number;
    prefixes: Prefix[];
  }
  interface Prefix {
    prefix: Bytes;
    keys: number;
    memory_bytes: number;
    without_expiry: number;
  }
  interface HotKeys {
    by_ops: HotKey[];
    by_bytes: HotKey[];
    silent: string[];
  }
  interface HotKey {
    key: string;
    db: number;
    shard?: string | null;
    ops_per_second: number;
    bytes_per_second: number;
  }
  interface BigKeys {
    by_memory: BigKey[];
    by_elements: BigKey[];
    silent: string[];
  }
  interface BigKey {
    key: string;
    db: number;
    shard?: string | null;
    type: string;
    memory_bytes: number;
    elements: number;
  }

  // ---- metrics and alarms
  interface MetricsAnswer {
    from_ms: number;
    step_ms: number;
    series: Series[];
  }
  interface Series {
    subject: string;
    name: string;
    values: (number | null)[];
    highest?: (number | null)[];
  }
  interface LatestMetrics {
    at_ms: number;
    subjects: Record<string, Record<string, number>>;
  }
  type Severity = "info" | "warning" | "critical";
  interface Alarm {
    number: number;
    rule: string;
    severity: Severity;
    instance?: string | null;
    subject: string;
    message: string;
    means: string;
    advice: string;
    since_ms: number;
    until_ms?: number | null;
    silenced?: number | null;
  }
  interface Alarms {
    raised: Alarm[];
    over: Alarm[];
    rules: AlarmRule[];
    silences: Silence[];
    instance_rules?: AlarmRule[];
  }
  interface AlarmRule {
    name: string;
    severity: Severity;
    about: string;
    on: boolean;
    threshold?: number | null;
    unit: string;
    seconds: number;
    per_instance?: boolean;
    instance?: string;
  }
  interface ChangeAlarm {
    on?: boolean;
    threshold?: number;
    seconds?: number;
    severity?: Severity;
    default?: boolean;
    instance?: string;
  }
  interface Contact {
    id: number;
    kind: string;
    to: string;
    name: string;
    severity: Severity;
    trouble?: string | null;
    format?: string;
    instances?: string[];
  }
  interface AddContact {
    webhook?: string;
    format?: string;
    headers?: Record<string, string>;
    email?: string;
    instances?: string[];
    severity: Severity;
    name?: string;
  }
  interface MailServer {
    server: string;
    security: string;
    user: string;
    password?: string;
    from: string;
    ehlo_name?: string;
  }
  interface Silence {
    id: number;
    rule: string;
    instance: string;
    until_ms: number;
    why: string;
    by: string;
  }

  // ---- access to data
  interface Access {
    networks: string[];
    groups: string[];
    limits: AccessLimits;
    warnings: string[];
  }
  interface AccessLimits {
    connections_per_second: number;
    failures_per_minute: number;
    unauthenticated: number;
  }
  interface ChangeAccess {
    allow?: string[];
    deny?: string[];
    networks?: string[];
    groups?: string[];
    limits?: AccessLimits;
  }

  // ---- people
  interface Person {
    name: string;
    role: Role;
    instances: string[];
    sees_data: boolean;
    has_password: boolean;
    created_ms: number;
    last_sign_in_ms?: number | null;
  }
  interface ChangePerson {
    role?: Role;
    password?: string;
    old_password?: string;
    instances?: string[];
    sees_data?: boolean;
  }
  interface SignIn {
    name?: string;
    password?: string;
    link?: string;
  }
  interface SessionStatus {
    person: Person;
    csrf: string;
    until_ms: number;
    needs_old_password?: boolean;
  }
  interface OpenSession {
    id: string;
    person: string;
    from: string;
    created_ms: number;
    last_used_ms: number;
    until_ms: number;
    is_this: boolean;
  }
  interface SignInWays {
    password: boolean;
    openid?: string | null;
  }
  interface Link {
    name: string;
    path: string;
    until_ms: number;
  }
  interface ApiToken {
    id: string;
    name: string;
    role: Role;
    instances: string[];
    sees_data: boolean;
    created_by: string;
    created_ms: number;
    until_ms: number;
  }
  interface CreateToken {
    name: string;
    role: Role;
    instances: string[];
    sees_data: boolean;
    seconds: number;
  }
  interface TokenCreated extends ApiToken {
    token: string;
  }
  interface OpenId {
    name: string;
    issuer: string;
    client_id: string;
    client_secret?: string;
    claim: string;
    new_people?: Role | null;
  }
  interface AuditEntry {
    number: number;
    at_ms: number;
    who: string;
    from: string;
    what: string;
    instance?: string | null;
    details: string;
    result: string;
  }

  // ---- hosts
  interface Invited {
    token: string;
    expires_at_ms: number;
    hosts?: number | null;
    config_servers: string[];
  }
  interface InviteStatus {
    id: string;
    expires_at_ms: number;
    hosts?: number | null;
    joined: string[];
  }
  interface Settings {
    replace_after_seconds?: number | null;
    open_reading?: boolean | null;
  }
  interface TrustStatus {
    stage: string;
    authorities: AuthorityStatus[];
    certificates: CertificateStatus[];
    waits_for: string[];
  }
  interface AuthorityStatus {
    fingerprint: string;
    made_at: number;
    expires_at: number;
    signs: boolean;
  }
  interface CertificateStatus {
    name: string;
    expires_at: number;
  }
}
