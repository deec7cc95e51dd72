//! The parameters that can follow `?` in a URL.

/// A parameter of a query, as the OpenAPI document describes it.
#[derive(Clone, Copy, Debug)]
pub struct Parameter {
    pub name: &'static str,
    /// The type in JSON Schema.
    pub kind: &'static str,
    pub description: &'static str,
}

const fn text(name: &'static str, description: &'static str) -> Parameter {
    Parameter { name, kind: "string", description }
}

const fn integer(name: &'static str, description: &'static str) -> Parameter {
    Parameter { name, kind: "integer", description }
}

const fn boolean(name: &'static str, description: &'static str) -> Parameter {
    Parameter { name, kind: "boolean", description }
}

pub(super) const AFTER: Parameter = integer("after", "Only entries with a higher number.");
pub(super) const LOG_CURSOR: Parameter =
    text("after", "The `cursor` of an earlier answer: only newer lines.");
pub(super) const LOG_LINES: Parameter =
    integer("lines", "Without `after`: this many of the last lines, 0 to 1000; default 100.");
pub(super) const LOG_PROCESS: Parameter =
    text("process", "Only these nodes and proxies, such as `node-3,proxy-1`.");
pub(super) const ALL: Parameter =
    text("all", "With any value: all metrics, even if this server does not lead.");
pub(super) const ANY_PORT: Parameter =
    boolean("any_port", "`true`: if the port is taken, the instance gets the next free one.");
pub(super) const ARCHIVE_WAIT_MS: Parameter = integer(
    "archive_wait_ms",
    "With `now`: the longest wait until the archive has the last writes. Then the data is removed, with a warning in `effects`. \
     Default: 7000. Values above 60000 count as 60000.",
);
pub(super) const BEFORE: Parameter = integer("before", "Only entries with a lower number.");
pub(super) const CODE: Parameter =
    text("code", "The authorization code from the provider of OpenID Connect.");
pub(super) const CURSOR: Parameter =
    text("cursor", "The cursor from the previous response. Omit it for the first page.");
pub(super) const DATA_BYTES: Parameter = integer(
    "data_bytes",
    "The memory that the data takes in the source. The hosts must have room for it. Default: 0, no check.",
);
pub(super) const DB: Parameter = integer("db", "Number of the database. Default: 0.");
pub(super) const ERROR: Parameter =
    text("error", "Why the provider refuses the sign-in, as a code.");
pub(super) const ERROR_DESCRIPTION: Parameter =
    text("error_description", "Why the provider refuses the sign-in, as a sentence.");
pub(super) const FILE: Parameter = text(
    "file",
    "The source serves the file of this name, and gets no writes. The operation includes the cutover.",
);
pub(super) const FIND: Parameter =
    text("find", "Only elements that contain these bytes, percent-encoded; at most 256 bytes.");
pub(super) const FORCE: Parameter = boolean("force", "`true`: go ahead although a check fails.");
pub(super) const FORMAT: Parameter =
    text("format", "`jsonl`: all matching entries, one on each line, oldest first.");
pub(super) const FROM_MS: Parameter = integer("from_ms", "Not before this time.");
pub(super) const INSTANCE: Parameter = text("instance", "Only entries about this instance.");
pub(super) const KEY: Parameter = text("key", "Any bytes, percent-encoded.");
pub(super) const LAG_MS_MAX: Parameter =
    integer("lag_ms_max", "The largest lag behind any writable region. Default: no limit.");
pub(super) const LIMIT: Parameter = integer(
    "limit",
    "The most items to return; approximate for keys. For events: the oldest events after `after`, or without `after` \
     the newest; 100 by default, 1000 at most.",
);
pub(super) const LOST: Parameter = boolean(
    "lost",
    "`true`: the host is lost for good, with all that ran there. Refused (409) while the host reports.",
);
pub(super) const MATCH: Parameter = text("match", "Only keys that match this pattern, as in KEYS.");
pub(super) const NAMES: Parameter = text("names", "Names of metrics, separated by commas.");
pub(super) const NEWEST: Parameter =
    boolean("newest", "`true`: read a stream from its newest entry.");
pub(super) const PATH: Parameter =
    text("path", "The JSONPath of one value in a JSON document. The default is `$`.");
pub(super) const NOW: Parameter = boolean(
    "now",
    "`true`: remove the data for good, also the data of an instance that was deleted before. The name is free when the \
     agents have removed the directories. Hosts that are silent for longer than `replace_after_seconds` are not waited for.",
);
pub(super) const OFFSET: Parameter =
    integer("offset", "The position of this part in the file, in bytes. Default: 0.");
pub(super) const ONLY_INSTANCE: Parameter = text(
    "instance",
    "Only this instance and its alarms, without hosts. The answer then costs the same in any cluster.",
);
pub(super) const POINTS: Parameter =
    integer("points", "The approximate number of values in each series.");
pub(super) const STATE: Parameter = text("state", "Identifies the attempt to sign in.");
pub(super) const SUBJECTS: Parameter =
    text("subjects", "Processes, hosts or instances, separated by commas.");
pub(super) const SUBJECTS_OF: Parameter = text(
    "of",
    "Only these subjects, separated by commas. `instance/NAME` includes the nodes and proxies of that instance. \
     `instance/` and `host/` stand for all instances and all hosts.",
);
pub(super) const TO_MS: Parameter = integer("to_ms", "Not after this time.");
pub(super) const TYPE: Parameter = text("type", "Only keys with values of this type.");
pub(super) const WHO: Parameter =
    text("who", "Only the actions of this user, token or user of the command line.");
pub(super) const WRITABLE: Parameter = boolean("writable", "`true`: the region must take writes.");
