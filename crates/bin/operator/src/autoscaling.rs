//! Turns the field `autoscaling` of a resource into the policy of its instance.

use api::{Autoscaling, Bounds};

use crate::context::Error;
use crate::resources::InstanceSpec;

/// `None`: the resource has no autoscaling.
pub(crate) fn policy(spec: &InstanceSpec) -> Result<Option<Autoscaling>, Error> {
    let Some(wanted) = &spec.autoscaling else { return Ok(None) };
    let invalid = |why: &str| Error::Invalid(format!("autoscaling: {why}"));
    let bytes = |text: &String| {
        base::size::parse(text)
            .ok_or_else(|| invalid(&format!("{text:?} is not a size such as 1gb")))
    };
    let maxmemory = match (&wanted.min_memory, &wanted.max_memory) {
        (None, None) => None,
        (Some(min), Some(max)) => Some(Bounds { min: bytes(min)?, max: bytes(max)? }),
        _ => return Err(invalid("minMemory and maxMemory go together")),
    };
    // The operator would set the parameter back after each step.
    if maxmemory.is_some()
        && spec.parameters.keys().any(|name| name.eq_ignore_ascii_case("maxmemory"))
    {
        return Err(invalid("with minMemory and maxMemory, leave maxmemory out of the parameters"));
    }
    if wanted.min_shards.is_some() && wanted.max_shards.is_none() {
        return Err(invalid("minShards needs maxShards"));
    }
    let seconds = |text: &String| {
        base::duration::parse_seconds(text)
            .ok_or_else(|| invalid(&format!("{text:?} is not a duration such as 30m")))
    };
    let usual = Autoscaling::default();
    let policy = Autoscaling {
        shards: wanted
            .max_shards
            .map(|max| Bounds { min: wanted.min_shards.unwrap_or(1).into(), max: max.into() }),
        maxmemory,
        memory_percent: wanted.memory_target.unwrap_or(usual.memory_percent),
        cpu_percent: wanted.cpu_target.unwrap_or(usual.cpu_percent),
        shrink_after_seconds: wanted
            .shrink_after
            .as_ref()
            .map_or(Ok(usual.shrink_after_seconds), seconds)?,
    };
    policy.check().map(|()| Some(policy)).map_err(|why| invalid(&why))
}

#[cfg(test)]
mod tests {
    use serde_json::{Value, json};

    use super::*;

    #[test]
    fn the_field_becomes_a_policy_or_names_its_mistake() {
        let read = |autoscaling: Value, parameters: Value| {
            let spec = json!({"passwordSecret": {"name": "p"}, "autoscaling": autoscaling, "parameters": parameters});
            let policy = policy(&serde_json::from_value(spec).unwrap());
            policy.map_or_else(|error| error.to_string(), |it| it.unwrap().to_string())
        };
        let memory = || json!({"minMemory": "1gb", "maxMemory": "2gb"});
        for (autoscaling, parameters, expect) in [
            (
                json!({"maxShards": 4, "shrinkAfter": "1h"}),
                json!({}),
                "1 to 4 shards, grows at 70 % of maxmemory or 60 % of a core, shrinks after 3600 s",
            ),
            (memory(), json!({}), "maxmemory 1 GiB to 2 GiB"),
            (memory(), json!({"MaxMemory": "1gb"}), "leave maxmemory out"),
            (json!({"maxMemory": "2gb"}), json!({}), "go together"),
            (json!({"minShards": 4, "maxShards": 2}), json!({}), "the smaller first"),
            (json!({}), json!({}), "needs bounds"),
        ] {
            let found = read(autoscaling, parameters);
            assert!(found.contains(expect), "{found}");
        }
    }
}
