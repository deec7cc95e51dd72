//! `--from` with the address of a Redis Sentinel: it holds no data, but knows the server that does.

use std::time::Duration;

use anyhow::{Result, bail};
use api::Source;
use wire::resp::response::Response;

use super::origin::open;
use crate::out::Trouble;

/// It must not delay an import that only the hosts of the cluster can do.
pub(super) const PATIENCE: Duration = Duration::from_secs(2);
const MASTERS_BYTES_MAX: usize = 1 << 20;

/// Refuses a source that is a Sentinel. One that cannot be asked from here, or not without a password, is let pass.
pub(super) async fn check(source: &Source) -> Result<()> {
    let anonymous = Source { password: String::new(), ..source.clone() };
    let Some(masters) = tokio::task::spawn_blocking(move || masters(anonymous)).await? else {
        return Ok(());
    };
    let what =
        format!("redis://{}:{} is a Redis Sentinel, which holds no data", source.host, source.port);
    bail!(Trouble::usage(what, remedy(&masters)))
}

/// The answer to SENTINEL MASTERS; `None`: it is no Sentinel as far as can be told.
fn masters(source: Source) -> Option<Vec<Response>> {
    let mut connection = open(source, PATIENCE).ok()?;
    connection.data_limits.bytes_max = MASTERS_BYTES_MAX;
    match connection.call(&["SENTINEL", "MASTERS"]).ok()? {
        Response::Array(masters) => Some(masters),
        _ => None,
    }
}

fn remedy(masters: &[Response]) -> String {
    let options = masters.iter().filter_map(|master| {
        let text =
            |key: &str| Some(String::from_utf8_lossy(master.get(key)?.as_bytes()?).into_owned());
        let (name, ip, port) = (text("name")?, text("ip")?, text("port")?);
        let host = if ip.contains(':') { format!("[{ip}]") } else { ip };
        Some(format!("--from redis://{host}:{port}    (the master of {name})"))
    });
    let options: Vec<String> = options.collect();
    match options.is_empty() {
        true => "it watches no master: name the server that has the data".to_owned(),
        false => format!(
            "name the server instead, with its own password:\n    {}",
            options.join("\n    ")
        ),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_master_of_a_sentinel_is_named() {
        let master = |words: &[&str]| {
            Response::Array(
                words.iter().map(|word| Response::Bulk(word.as_bytes().into())).collect(),
            )
        };
        let masters = [
            master(&["name", "shop", "ip", "10.0.0.9", "port", "6379", "flags", "master"]),
            master(&["name", "other", "ip", "::1", "port", "7000"]),
        ];
        let text = remedy(&masters);
        assert!(text.contains("--from redis://10.0.0.9:6379    (the master of shop)"), "{text}");
        assert!(text.contains("--from redis://[::1]:7000 "), "{text}");
        assert!(remedy(&[]).contains("no master"));
    }
}
