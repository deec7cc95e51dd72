//! The client of a bucket. It is made again whenever the credentials have changed, also in the middle of a long upload.

use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::Duration;

use object_store::aws::AmazonS3Builder;
use object_store::azure::MicrosoftAzureBuilder;
use object_store::gcp::GoogleCloudStorageBuilder;
use object_store::multipart::MultipartStore;
use object_store::{BackoffConfig, Certificate, ClientOptions, ObjectStore, RetryConfig};

use super::StoreError;
use super::credentials::Service;
use super::settings::Settings;
use super::watchdog::Watchdog;

const CONNECT: Duration = Duration::from_secs(5);
const CHECKSUM: &str = "AWS_CHECKSUM_ALGORITHM";
const CA_BUNDLE: &str = "AWS_CA_BUNDLE";
/// Longest part of an answer that a message shows (bytes).
const WORDS_BYTES_MAX: usize = 300;

/// A service, with uploads that another process can give up.
pub(super) trait Objects: ObjectStore + MultipartStore {}

impl<S: ObjectStore + MultipartStore> Objects for S {}

/// When a request is sent again.
#[derive(Clone, Copy, Debug)]
pub(super) struct Retries {
    pub(super) count_max: usize,
    /// A request that makes no progress for this long counts as lost.
    pub(super) stall: Duration,
}

impl Retries {
    pub(super) const USUAL: Retries = Retries { count_max: 8, stall: Duration::from_secs(20) };
    /// For a user who waits for the answer.
    pub(super) const FEW: Retries = Retries { count_max: 2, ..Retries::USUAL };

    fn config(self) -> RetryConfig {
        let backoff = BackoffConfig {
            init_backoff: Duration::from_millis(100),
            max_backoff: Duration::from_secs(10),
            base: 2.0,
        };
        let retry_timeout = Duration::from_secs(100);
        RetryConfig { backoff, max_retries: self.count_max, retry_timeout }
    }
}

/// See the module.
#[derive(Debug)]
pub(super) struct Clients {
    recipe: Recipe,
    current: Mutex<Current>,
}

/// What a client is made from.
#[derive(Debug)]
struct Recipe {
    url: String,
    service: Service,
    environment: Settings,
    retries: Retries,
    watchdog: Watchdog,
}

#[derive(Debug)]
struct Current {
    objects: Arc<dyn Objects>,
    /// What `objects` was made with.
    settings: Settings,
    /// Access was refused. A file that the settings name may have other content by now.
    is_stale: bool,
    /// The bucket has asked for a checksum with each upload.
    needs_checksums: bool,
}

impl Clients {
    /// `url` begins with `s3://`, `gs://` or `az://`.
    pub(super) fn new(
        url: &str,
        environment: Settings,
        retries: Retries,
    ) -> Result<Clients, StoreError> {
        let recipe = Recipe::new(url, environment, retries);
        let settings = recipe.settings(false)?;
        let objects = recipe.build(&settings)?;
        let current = Current { objects, settings, is_stale: false, needs_checksums: false };
        Ok(Clients { recipe, current: Mutex::new(current) })
    }

    fn current(&self) -> MutexGuard<'_, Current> {
        self.current.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// The client for the next request.
    pub(super) fn objects(&self) -> Arc<dyn Objects> {
        let mut current = self.current();
        // Another program may be writing the credentials just now: then the old ones are used once more.
        if let Ok(settings) = self.recipe.settings(current.needs_checksums)
            && (current.is_stale || settings != current.settings)
            && let Ok(objects) = self.recipe.build(&settings)
        {
            (current.objects, current.settings, current.is_stale) = (objects, settings, false);
        }
        Arc::clone(&current.objects)
    }

    pub(super) fn note_refusal(&self) {
        self.current().is_stale = true;
    }

    /// Sends checksums from now on if that is what `answer` asks for, and returns whether it does.
    ///
    /// S3 needs them for a bucket with Object Lock. They are not sent unasked, because some other servers refuse them.
    pub(super) fn adopt_checksums(&self, answer: &str) -> bool {
        let answer = answer.to_ascii_lowercase();
        let is_asked = self.recipe.service == Service::Aws
            && ["content-md5", "x-amz-checksum"].iter().any(|word| answer.contains(word));
        self.current().needs_checksums |= is_asked;
        is_asked
    }

    /// A message without secrets, and not too long.
    pub(super) fn hidden(&self, text: &str) -> String {
        hidden(text, &self.current().settings.secrets(self.recipe.service.prefix()))
    }
}

/// An object store by its builder, with the settings that the service has.
macro_rules! build {
    ($builder:ty, $recipe:expr, $settings:expr, $options:expr) => {{
        let mut builder = <$builder>::new()
            .with_url(&$recipe.url)
            .with_retry($recipe.retries.config())
            .with_http_connector($recipe.watchdog.clone())
            .with_client_options($options);
        for (name, value) in $settings.of($recipe.service.prefix()) {
            // Others are for other programs.
            if let Ok(key) = name.to_ascii_lowercase().parse() {
                builder = builder.with_config(key, value);
            }
        }
        builder.build().map(|store| Arc::new(store) as Arc<dyn Objects>)
    }};
}

impl Recipe {
    fn new(url: &str, environment: Settings, retries: Retries) -> Recipe {
        let (service, watchdog) = (Service::of(url), Watchdog::new(retries.stall));
        Recipe { url: url.to_owned(), service, environment, retries, watchdog }
    }

    fn wrong(&self, why: String) -> StoreError {
        StoreError::Settings { store: self.url.clone(), why }
    }

    /// As the environment and the files have them now.
    fn settings(&self, needs_checksums: bool) -> Result<Settings, StoreError> {
        let mut settings = self.environment.with_file()?;
        self.service.complete(&mut settings).map_err(|why| self.wrong(why))?;
        // Files are removed one by one, and some servers lack DeleteObjects.
        settings.set_default("AWS_DISABLE_BULK_DELETE", "true");
        if needs_checksums {
            settings.set_default(CHECKSUM, "SHA256");
        }
        Ok(settings)
    }

    fn build(&self, settings: &Settings) -> Result<Arc<dyn Objects>, StoreError> {
        let build = |options: ClientOptions| match self.service {
            Service::Aws => build!(AmazonS3Builder, self, settings, options),
            Service::Google => build!(GoogleCloudStorageBuilder, self, settings, options),
            Service::Azure => build!(MicrosoftAzureBuilder, self, settings, options),
        };
        let options = self.options(settings)?;
        let error = match build(options.clone()) {
            Ok(objects) => return Ok(objects),
            Err(error) => error,
        };
        let why = hidden(&trust::why_failed(&error), &settings.secrets(self.service.prefix()));
        match build(options.with_no_system_certificates(true)) {
            Ok(objects) if self.service.is_plain_http(settings) => Ok(objects),
            Ok(_) => Err(self.wrong(format!(
                "this host has no certificates of authorities: install the package ca-certificates ({why})"
            ))),
            Err(_) => Err(self.wrong(why)),
        }
    }

    fn options(&self, settings: &Settings) -> Result<ClientOptions, StoreError> {
        // The watchdog ends requests.
        let options = ClientOptions::new().with_timeout_disabled().with_connect_timeout(CONNECT);
        let Some(file) = settings.get(CA_BUNDLE).filter(|_| self.service == Service::Aws) else {
            return Ok(options);
        };
        let wrong = |why: String| self.wrong(format!("{CA_BUNDLE}: {file}: {why}"));
        let text = base::text_file::read_to_string(file.as_ref())
            .map_err(|error| wrong(error.to_string()))?;
        let authorities = Certificate::from_pem_bundle(text.as_bytes()).unwrap_or_default();
        if authorities.is_empty() {
            return Err(wrong("it has no certificate in PEM format".to_owned()));
        }
        Ok(authorities.into_iter().fold(options, ClientOptions::with_root_certificate))
    }
}

fn hidden(text: &str, secrets: &[String]) -> String {
    let text = secrets.iter().fold(text.to_owned(), |text, secret| text.replace(secret, "***"));
    let words: Vec<&str> = text.split_whitespace().collect();
    let mut text = words.join(" ");
    text.truncate(text.floor_char_boundary(WORDS_BYTES_MAX));
    text
}
