//! Whether a value is as a JSON Schema says: the part of it that our description uses.

use serde_json::Value;

/// Panics with the place where it is not so. `document`: what references lead into.
pub(crate) fn check(document: &Value, schema: &Value, value: &Value, place: &str) {
    if let Err(why) = fits(document, schema, value, place) {
        panic!("{why}");
    }
}

fn fits(document: &Value, schema: &Value, value: &Value, place: &str) -> Result<(), String> {
    let Value::Object(rules) = schema else {
        let anything = schema == &Value::Bool(true);
        return anything.then_some(()).ok_or_else(|| format!("{place}: there should be nothing"));
    };
    for (rule, says) in rules {
        let is_kept = match rule.as_str() {
            "$ref" => {
                let pointer = says.as_str().and_then(|text| text.strip_prefix('#'));
                let target = pointer.and_then(|pointer| document.pointer(pointer));
                fits(document, target.expect("a reference that leads somewhere"), value, place)?;
                true
            }
            "type" => match says {
                Value::Array(kinds) => kinds.iter().any(|kind| is_of(value, kind)),
                kind => is_of(value, kind),
            },
            "const" => value == says,
            "enum" => says.as_array().is_some_and(|all| all.contains(value)),
            "minimum" => value.as_f64().is_none_or(|it| Some(it) >= says.as_f64()),
            "maximum" => value.as_f64().is_none_or(|it| Some(it) <= says.as_f64()),
            "minItems" => length(value).is_none_or(|it| Some(it) >= says.as_u64()),
            "maxItems" => length(value).is_none_or(|it| Some(it) <= says.as_u64()),
            "allOf" => {
                parts(says).try_for_each(|part| fits(document, part, value, place))?;
                true
            }
            "anyOf" => parts(says).any(|part| fits(document, part, value, place).is_ok()),
            "oneOf" => {
                parts(says).filter(|part| fits(document, part, value, place).is_ok()).count() == 1
            }
            "required" => parts(says).all(|name| {
                value.as_object().is_none_or(|it| name.as_str().is_some_and(|n| it.contains_key(n)))
            }),
            "properties" | "additionalProperties" => {
                fields(document, rules, value, place)?;
                true
            }
            "items" | "prefixItems" => {
                items(document, rules, value, place)?;
                true
            }
            // They say something to people, or to programs that make types of it.
            "description" | "title" | "default" | "examples" | "format" | "uniqueItems"
            | "deprecated" => true,
            other => panic!("{place}: this checker does not know {other}"),
        };
        if !is_kept {
            return Err(format!("{place}: {value} breaks {rule} {says}"));
        }
    }
    Ok(())
}

fn parts(list: &Value) -> impl Iterator<Item = &Value> {
    list.as_array().into_iter().flatten()
}

fn length(value: &Value) -> Option<u64> {
    value.as_array().map(|items| u64::try_from(items.len()).expect("a length"))
}

fn is_of(value: &Value, kind: &Value) -> bool {
    match kind.as_str().expect("a type has a name") {
        "null" => value.is_null(),
        "boolean" => value.is_boolean(),
        "integer" => value.is_u64() || value.is_i64(),
        "number" => value.is_number(),
        "string" => value.is_string(),
        "array" => value.is_array(),
        "object" => value.is_object(),
        other => panic!("there is no type {other}"),
    }
}

type Rules = serde_json::Map<String, Value>;

fn fields(document: &Value, rules: &Rules, value: &Value, place: &str) -> Result<(), String> {
    let Value::Object(fields) = value else { return Ok(()) };
    for (name, value) in fields {
        let known = rules.get("properties").and_then(|properties| properties.get(name));
        let Some(rule) = known.or(rules.get("additionalProperties")) else { continue };
        fits(document, rule, value, &format!("{place}.{name}"))?;
    }
    Ok(())
}

fn items(document: &Value, rules: &Rules, value: &Value, place: &str) -> Result<(), String> {
    let Value::Array(items) = value else { return Ok(()) };
    for (at, value) in items.iter().enumerate() {
        let known = rules.get("prefixItems").and_then(|first| first.get(at));
        let Some(rule) = known.or(rules.get("items")) else { continue };
        fits(document, rule, value, &format!("{place}[{at}]"))?;
    }
    Ok(())
}

#[test]
fn what_does_not_fit_is_told_with_its_place() {
    let document = serde_json::json!({
        "a": {"type": "object", "required": ["n"], "properties": {"n": {"type": "integer", "minimum": 0}}}
    });
    let schema = serde_json::json!({"type": "array", "items": {"$ref": "#/a"}});
    for (value, why) in [
        (serde_json::json!([{"n": 1}, {"n": 2, "other": true}]), None),
        (serde_json::json!([{"n": 1}, {"n": "two"}]), Some("x[1].n")),
        (serde_json::json!([{"n": -1}]), Some("minimum")),
        (serde_json::json!([{}]), Some("required")),
        (serde_json::json!({}), Some("type")),
    ] {
        let found = fits(&document, &schema, &value, "x").err();
        assert_eq!(found.is_some(), why.is_some(), "{value}: {found:?}");
        assert!(found.unwrap_or_default().contains(why.unwrap_or_default()), "{value}");
    }
}
