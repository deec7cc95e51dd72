//! An operation of the storm: the instance gets TLS and a new CA, and then closes its TLS port. Plain clients go on meanwhile.

use std::process::Command;

use anyhow::{Result, ensure};

use super::INSTANCE;
use super::operator::Operator;

const TLS_PORT: &str = "6399";

pub(super) fn run(operator: &mut Operator<'_>) -> Result<()> {
    operator.command(&format!("instance set {INSTANCE} --tls optional tls-port={TLS_PORT}"))?;
    check(operator)?;
    operator.command("trust ca --rotate begin")?;
    // A repeated `finish` is refused, so the CA's file decides.
    operator.insist(|operator| {
        drop(operator.run("trust ca --rotate finish"));
        let count = operator.json("trust ca")?["fingerprints"].as_array().map_or(0, Vec::len);
        ensure!(count == 1, "there are {count} CAs");
        Ok(())
    })?;
    check(operator)?;
    operator.command(&format!("instance set {INSTANCE} --tls off --yes"))
}

/// Waits until each address of the instance shows a certificate of the present CA, for that address.
fn check(operator: &mut Operator<'_>) -> Result<()> {
    let file = tempfile::NamedTempFile::new()?;
    operator.wait(|operator| {
        let ca = operator.json("trust ca")?;
        std::fs::write(&file, ca["pem"].as_str().unwrap_or_default())?;
        let instance = operator.json(&format!("instance show {INSTANCE}"))?;
        let all = instance["addresses"].as_array().or(instance["endpoints"].as_array());
        for address in all.into_iter().flatten().filter_map(|it| it.as_str()?.split(':').next()) {
            let mut client = Command::new("timeout");
            client.args([
                "5",
                "openssl",
                "s_client",
                "-verify_return_error",
                "-verify_ip",
                address,
            ]);
            client.args(["-connect", &format!("{address}:{TLS_PORT}"), "-CAfile"]).arg(file.path());
            let output = client.output()?;
            ensure!(
                output.status.success(),
                "no TLS at {address}: {}",
                String::from_utf8_lossy(&output.stderr)
            );
        }
        Ok(())
    })
}
