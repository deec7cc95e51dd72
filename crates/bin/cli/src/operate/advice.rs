//! `pollux instance advise`

use anyhow::Result;
use api::Suggestion;
use base::text::lasted;

use super::connection::connect;
use crate::args::At;
use crate::out::{say, say_json};

pub(super) async fn advise(name: &str, at: &At, json: bool) -> Result<()> {
    let advice = connect(at)?.advice(name).await?;
    if json {
        say_json(&advice);
        return Ok(());
    }
    let found = if advice.suggestions.is_empty() { "no suggestions" } else { "suggestions" };
    say(format_args!(
        "{name}: {found} from up to {} of measurements",
        lasted(advice.measured_seconds)
    ));
    advice.unmeasured.iter().for_each(|gap| say(format_args!("not measured: {gap}")));
    for Suggestion { topic, reason, command } in &advice.suggestions {
        say(format_args!("\n{topic}\n  {}\n    {command}", reason.replace(". ", ".\n  ")));
    }
    Ok(())
}
