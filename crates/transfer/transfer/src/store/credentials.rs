//! The forms in which each cloud's own tools take credentials, turned into the variables that `object_store` knows.
//!
//! Without credentials `object_store` would ask the machine's metadata service. It may do that only if the settings say so.

use std::collections::BTreeMap;
use std::io;
use std::path::Path;
use std::sync::Once;

use base::text_file;

use super::settings::{Profiles, Settings, parse};

/// With the value `machine`: the identity that the cloud has given to this machine is used.
const IDENTITY: &str = "POLLUX_STORE_IDENTITY";
const CONNECTION_STRING: &str = "AZURE_STORAGE_CONNECTION_STRING";

/// Credentials that `object_store` ignores unless a second variable is set.
const AWS_PAIRS: [(&str, &str); 2] = [
    ("AWS_WEB_IDENTITY_TOKEN_FILE", "AWS_ROLE_ARN"),
    ("AWS_CONTAINER_CREDENTIALS_FULL_URI", "AWS_CONTAINER_AUTHORIZATION_TOKEN_FILE"),
];

#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(super) enum Service {
    Aws,
    Google,
    Azure,
}

impl Service {
    pub(super) fn of(url: &str) -> Service {
        match url.split_once("://") {
            Some(("gs", _)) => Service::Google,
            Some(("az", _)) => Service::Azure,
            _ => Service::Aws,
        }
    }

    /// How the names of its variables begin.
    pub(super) fn prefix(self) -> &'static str {
        match self {
            Service::Aws => "AWS_",
            Service::Google => "GOOGLE_",
            Service::Azure => "AZURE_",
        }
    }

    /// Each of these variables gives credentials, or says where they are. The first one is the most common.
    fn credentials(self) -> &'static [&'static str] {
        match self {
            Service::Aws => &[
                "AWS_ACCESS_KEY_ID",
                "AWS_WEB_IDENTITY_TOKEN_FILE",
                "AWS_CONTAINER_CREDENTIALS_RELATIVE_URI",
                "AWS_CONTAINER_CREDENTIALS_FULL_URI",
                "AWS_METADATA_ENDPOINT",
                "AWS_SKIP_SIGNATURE",
            ],
            Service::Google => &[
                "GOOGLE_APPLICATION_CREDENTIALS",
                "GOOGLE_SERVICE_ACCOUNT",
                "GOOGLE_SERVICE_ACCOUNT_PATH",
                "GOOGLE_SERVICE_ACCOUNT_KEY",
                "GOOGLE_BEARER_TOKEN",
                "GOOGLE_SKIP_SIGNATURE",
            ],
            Service::Azure => &[
                "AZURE_STORAGE_ACCOUNT_KEY",
                "AZURE_STORAGE_SAS_TOKEN",
                "AZURE_STORAGE_TOKEN",
                "AZURE_CLIENT_SECRET",
                "AZURE_FEDERATED_TOKEN_FILE",
                "AZURE_MSI_ENDPOINT",
                "AZURE_SKIP_SIGNATURE",
            ],
        }
    }

    /// Whether the settings name a server without TLS.
    pub(super) fn is_plain_http(self, settings: &Settings) -> bool {
        let names: &[&str] = match self {
            Service::Aws => &["AWS_ENDPOINT_URL_S3", "AWS_ENDPOINT_URL", "AWS_ENDPOINT"],
            Service::Google => &["GOOGLE_BASE_URL"],
            Service::Azure => &["AZURE_STORAGE_ENDPOINT", "AZURE_ENDPOINT"],
        };
        let endpoint = names.iter().find_map(|name| settings.get(name));
        endpoint.is_some_and(|endpoint| endpoint.to_ascii_lowercase().starts_with("http://"))
    }

    /// Fails if all the credentials lack a part: `object_store` then asks the metadata service instead.
    fn check_whole(self, settings: &Settings) -> Result<(), String> {
        let lack = |name: &&str| {
            let (_, needed) = AWS_PAIRS.iter().find(|(first, _)| first == name)?;
            settings.get(needed).is_none().then(|| format!("{name} is set, but {needed} is not"))
        };
        let given = self.credentials().iter().filter(|name| settings.get(name).is_some());
        given.map(lack).collect::<Option<Vec<String>>>().map_or(Ok(()), |all| Err(all.join("; ")))
    }

    /// Adds what profiles and connection strings say. The error tells the user what is missing.
    pub(super) fn complete(self, settings: &mut Settings) -> Result<(), String> {
        let uses_machine = match settings.get(IDENTITY) {
            None => false,
            Some("machine") => true,
            Some(_) => return Err(format!("{IDENTITY} can only be `machine`")),
        };
        if !uses_machine && !settings.has_any(self.credentials()) {
            match self {
                Service::Aws => add_shared_profile(settings)?,
                Service::Azure => add_connection_string(settings)?,
                Service::Google => {}
            }
            if !settings.has_any(self.credentials()) {
                return Err(format!(
                    "there are no credentials: set {} for the agent, or name a file with such lines in POLLUX_STORE_CREDENTIALS. To use the \
                     cloud identity of the machine, set {IDENTITY}=machine",
                    self.credentials()[0]
                ));
            }
        }
        if !uses_machine && let Err(why) = self.check_whole(settings) {
            // A refusal would stop archives that have worked this way since 0.3.0.
            static WARNING: Once = Once::new();
            WARNING.call_once(|| tracing::warn!(why, "stores use the machine's cloud identity"));
        }
        let allow_http = format!("{}ALLOW_HTTP", self.prefix());
        let is_allowed = settings.has_any(&[&allow_http, "AZURE_STORAGE_USE_EMULATOR"]);
        if self.is_plain_http(settings) && !is_allowed {
            return Err(format!("the server has no TLS: set {allow_http}=true to allow that"));
        }
        Ok(())
    }
}

/// Adds the profile that `AWS_PROFILE` names, or the default one, from `~/.aws/credentials` and `~/.aws/config`.
fn add_shared_profile(settings: &mut Settings) -> Result<(), String> {
    let mut profiles = Profiles::new();
    for (variable, name) in
        [("AWS_CONFIG_FILE", "config"), ("AWS_SHARED_CREDENTIALS_FILE", "credentials")]
    {
        let usual = settings.get("HOME").map(|home| format!("{home}/.aws/{name}"));
        let named = settings.get(variable);
        let Some(file) = named.or(usual.as_deref()) else { continue };
        let text = match text_file::read_to_string(Path::new(file)) {
            Ok(text) => text,
            Err(error) if named.is_none() || error.kind() == io::ErrorKind::NotFound => continue,
            Err(error) => return Err(format!("{file}: {error}")),
        };
        let found =
            parse(&text).map_err(|line| format!("{file}: line {line} is not NAME=value"))?;
        for (profile, values) in found {
            profiles.entry(profile).or_default().extend(values);
        }
    }
    let Some(values) = profiles.remove(settings.profile()) else {
        return match settings.get("AWS_PROFILE") {
            Some(profile) => Err(format!("AWS_PROFILE: no file has the profile {profile:?}")),
            None => Ok(()),
        };
    };
    for (name, value) in values {
        settings.set_default(&name, &value);
    }
    Ok(())
}

/// Adds the parts of `AccountName=...;AccountKey=...;EndpointSuffix=...`, as Azure's portal shows it.
fn add_connection_string(settings: &mut Settings) -> Result<(), String> {
    let Some(text) = settings.get(CONNECTION_STRING) else { return Ok(()) };
    let mut parts = BTreeMap::new();
    for part in text.split(';').map(str::trim).filter(|part| !part.is_empty()) {
        let wrong = || format!("{CONNECTION_STRING} is not a list of Name=value with `;` between");
        let (name, value) = part.split_once('=').ok_or_else(wrong)?;
        parts.insert(name.to_ascii_lowercase(), value.to_owned());
    }
    let part = |name: &str| parts.get(name).map(String::as_str);
    // With a shared access signature there may be only the address, which begins with the account.
    let host = part("blobendpoint").and_then(|url| url.split_once("://")?.1.split('.').next());
    let account = part("accountname").or(host);
    let account = account.ok_or_else(|| format!("{CONNECTION_STRING} names no account"))?;
    let protocol = part("defaultendpointsprotocol").unwrap_or("https");
    let suffix = part("endpointsuffix").unwrap_or("core.windows.net");
    let usual = format!("{protocol}://{account}.blob.{suffix}");
    let endpoint = part("blobendpoint").unwrap_or(&usual);
    for (name, value) in [
        ("AZURE_STORAGE_ACCOUNT_NAME", Some(account)),
        ("AZURE_STORAGE_ENDPOINT", Some(endpoint)),
        ("AZURE_STORAGE_ACCOUNT_KEY", part("accountkey")),
        ("AZURE_STORAGE_SAS_TOKEN", part("sharedaccesssignature")),
        ("AZURE_ALLOW_HTTP", endpoint.starts_with("http://").then_some("true")),
    ] {
        settings.set_default(name, value.unwrap_or_default());
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use std::fs;

    use super::*;

    /// The variables of the service, without their prefix.
    fn completed(service: Service, variables: &[(&str, &str)]) -> Result<String, String> {
        let mut settings = Settings::from(variables);
        service.complete(&mut settings)?;
        let own = settings.of(service.prefix()).filter(|(name, _)| *name != CONNECTION_STRING);
        let own = own.map(|(name, value)| format!("{}={value}", &name[service.prefix().len()..]));
        Ok(own.collect::<Vec<_>>().join(" "))
    }

    #[test]
    fn profiles_count_where_no_credentials_are_set() {
        let home = tempfile::tempdir().unwrap();
        let folder = home.path().join(".aws");
        fs::create_dir(&folder).unwrap();
        let keys = "[default]\naws_access_key_id = usual\n\n[backups]\naws_access_key_id=other\n";
        fs::write(folder.join("credentials"), keys).unwrap();
        fs::write(folder.join("config"), "[profile backups]\nregion = eu-north-1\n").unwrap();
        let check = |more: (&str, &str)| {
            completed(Service::Aws, &[("HOME", home.path().to_str().unwrap()), more])
        };
        assert_eq!(check(("LANG", "C")).unwrap(), "ACCESS_KEY_ID=usual");
        assert_eq!(
            check(("AWS_PROFILE", "backups")).unwrap(),
            "ACCESS_KEY_ID=other PROFILE=backups REGION=eu-north-1"
        );
        assert_eq!(check(("AWS_ACCESS_KEY_ID", "own")).unwrap(), "ACCESS_KEY_ID=own");
        assert!(check(("AWS_PROFILE", "backup")).unwrap_err().contains("\"backup\""));
        assert!(check(("AWS_ENDPOINT_URL", "http://a")).unwrap_err().contains("AWS_ALLOW_HTTP"));
    }

    #[test]
    fn the_machine_is_asked_only_if_the_settings_say_so() {
        for service in [Service::Aws, Service::Google, Service::Azure] {
            assert!(completed(service, &[]).unwrap_err().contains(IDENTITY));
            assert!(completed(service, &[(IDENTITY, "yes")]).is_err());
            assert_eq!(completed(service, &[(IDENTITY, "machine")]).unwrap(), "");
        }
    }

    #[test]
    fn connection_strings_of_azure() {
        let check = |text| completed(Service::Azure, &[(CONNECTION_STRING, text)]);
        assert_eq!(
            check(
                "DefaultEndpointsProtocol=https;AccountName=a;AccountKey=k==;EndpointSuffix=b.cn"
            )
            .unwrap(),
            "STORAGE_ACCOUNT_KEY=k== STORAGE_ACCOUNT_NAME=a STORAGE_ENDPOINT=https://a.blob.b.cn"
        );
        assert_eq!(
            check("BlobEndpoint=http://a.blob.b/;SharedAccessSignature=sv=1&sig=s;").unwrap(),
            "ALLOW_HTTP=true STORAGE_ACCOUNT_NAME=a STORAGE_ENDPOINT=http://a.blob.b/ STORAGE_SAS_TOKEN=sv=1&sig=s"
        );
        for wrong in ["secret", "AccountKey=secret", "AccountName=a"] {
            assert!(!check(wrong).unwrap_err().contains("secret"));
        }
    }

    #[test]
    fn half_of_the_credentials_is_noticed_and_accepted() {
        let check = |variables: &[(&str, &str)]| Service::Aws.check_whole(&variables.into());
        for (first, second) in AWS_PAIRS {
            assert!(check(&[(first, "x")]).unwrap_err().contains(second));
            assert!(completed(Service::Aws, &[(first, "x")]).is_ok());
            for other in [(second, "x"), ("AWS_ACCESS_KEY_ID", "x")] {
                assert!(check(&[(first, "x"), other]).is_ok(), "{other:?}");
            }
        }
    }
}
