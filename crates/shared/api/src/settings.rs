//! Parameters and users of an instance, as they are changed and shown.

use std::collections::BTreeMap;

use base::UnixMs;
use protocol::parameters::{PARAMETERS, Parameter, check_change};
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use super::spec::Spec;

/// `GET /v1/instances/{name}/settings`: anybody may read it, so it holds no secret.
#[derive(Clone, PartialEq, Eq, Debug, Default, Serialize, Deserialize, JsonSchema)]
pub struct InstanceSettings {
    /// Grows with each change.
    pub version: u64,
    /// Parameters that were set, with the names and values of redis.conf. The others have their defaults.
    pub params: BTreeMap<String, String>,
    /// Users and their rules.
    pub users: BTreeMap<String, String>,
    /// Newest last.
    pub changes: Vec<SettingsChange>,
    /// The specification whose limits hold, as it was when the instance got it.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub spec: Option<Spec>,
}

/// One change of the settings of an instance.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize, JsonSchema)]
pub struct SettingsChange {
    pub at_ms: UnixMs,
    /// What became of it, without secrets: `maxmemory 2gb (was 1gb)`.
    pub what: String,
    /// Who asked for it.
    pub by: String,
}

/// An element of `GET /v1/parameters`.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize, JsonSchema)]
pub struct ParameterInfo {
    pub name: String,
    pub description: String,
    /// `boolean`, `integer`, `size`, `duration`, `choice`, `list` or `text`.
    pub kind: String,
    /// The allowed values in words. Also says if a running instance cannot change the parameter.
    pub allowed: String,
    pub default: String,
    /// All values of a boolean or a choice; empty for other kinds.
    pub choices: Vec<String>,
}

impl ParameterInfo {
    /// All parameters by name, except the hidden ones.
    pub fn all() -> Vec<ParameterInfo> {
        let info = |row: &Parameter| {
            let restriction = check_change(row.name).err().map(|why| format!("; {why}"));
            ParameterInfo {
                name: row.name.to_owned(),
                description: row.description(),
                kind: row.kind.name().to_owned(),
                allowed: row.kind.allowed() + &restriction.unwrap_or_default(),
                default: row.instance_default().to_owned(),
                choices: row.kind.choices().iter().map(|&word| word.to_owned()).collect(),
            }
        };
        PARAMETERS.iter().filter(|row| !row.is_hidden).map(info).collect()
    }
}
