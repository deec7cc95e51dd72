//! TLS for the clients of an instance, with the certificate that the chart mounts.

use api::InstanceStatus;

use crate::context::{Context, Error};

/// The distance from the port of an instance to its TLS port. The network policy of the chart names the resulting range.
/// The ports 7400 to 7999 belong to agents and nodes.
const PORT_OFFSET: u16 = 2000;
const FOLDER: &str = "/run/secrets/pollux-tls";

/// The TLS port of an instance at `port`.
pub(crate) fn port_beside(port: u16) -> Option<u16> {
    port.checked_add(PORT_OFFSET)
}

/// The TLS port that the operator has given to the instance.
pub(crate) fn present_port(instance: &InstanceStatus) -> Option<u16> {
    instance.tls_port.filter(|port| instance.port().and_then(port_beside) == Some(*port))
}

/// The parameters of the resource win over these parameters.
pub(crate) fn parameters(port: u16) -> [(String, String); 5] {
    [
        ("tls-port", port.to_string()),
        ("tls-cert-file", format!("{FOLDER}/tls.crt")),
        ("tls-key-file", format!("{FOLDER}/tls.key")),
        ("tls-auth-clients", "no".to_owned()),
        // Kubernetes replaces the files when the certificate is renewed.
        ("tls-auto-reload-interval", "60".to_owned()),
    ]
    .map(|(name, value)| (name.to_owned(), value))
}

/// A master that cannot read the certificate would serve no client with TLS.
pub(crate) async fn check_certificate(context: &Context) -> Result<(), Error> {
    for pod in context.pods(&context.hosts().await?).await? {
        let containers = pod.spec.into_iter().flat_map(|spec| spec.containers);
        if !containers.filter_map(|it| it.volume_mounts).flatten().any(|it| it.mount_path == FOLDER)
        {
            return Err(Error::Invalid(format!(
                "pod {} has no certificate: set the chart's value tlsSecret, and wait for the update",
                pod.metadata.name.unwrap_or_default()
            )));
        }
    }
    Ok(())
}
