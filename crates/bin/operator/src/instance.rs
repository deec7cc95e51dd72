//! Makes an instance match its `PolluxInstance`. Each step may be repeated.

use std::collections::BTreeMap;
use std::ops::RangeInclusive;
use std::sync::Arc;
use std::time::Duration;

use api::client::Client;
use api::progress::{self, Progress};
use api::{
    ChangeBackupPolicy, ChangeInstance, CreateInstance, ErrorCode, HOST_BIND, InstanceSettings,
    InstanceStatus, ScaleRequest, StateWord, Status,
};
use k8s_openapi::api::core::v1::Secret;
use kube::ResourceExt as _;
use kube::runtime::controller::Action;

use crate::context::{self, Context, Error, LATER, SOON};
use crate::resources::{
    BackupSpec, Condition, InstanceSpec, InstanceState, PolluxInstance, SecretKey,
};
use crate::{autoscaling, owners, readers, services, tls, users};

/// With this annotation the operator creates the Secret of the password.
const CREATE_PASSWORD: &str = "pollux.dev/create-password";
/// No pod has this label.
const INSTANCE_LABEL: &str = "pollux.dev/instance";
/// Each request that the config servers refuse is an entry in their audit log.
const AFTER_REFUSAL: Duration = Duration::from_secs(30);
/// The ports of instances in the pods. The network policy of the chart names this range.
const PORTS: RangeInclusive<u16> = 6400..=6999;

pub(crate) async fn reconcile(
    resource: Arc<PolluxInstance>,
    context: Arc<Context>,
) -> Result<Action, Error> {
    if resource.metadata.deletion_timestamp.is_some() {
        return owners::finalize(&context, &resource).await.map(|()| Action::await_change());
    }
    apply(&resource, &context).await
}

async fn apply(resource: &PolluxInstance, context: &Context) -> Result<Action, Error> {
    let state = resource.status.clone().unwrap_or_default();
    let mut pass = Pass { context, resource, name: resource.name_any(), state, is_served: None };
    let (is_ready, reason, message, pause) = match pass.advance().await {
        Ok(Progress::Done(text)) => (Some(true), "InSync", text, LATER),
        Ok(Progress::Waiting(_, text)) => (Some(false), "Progressing", text, SOON),
        Err(Error::Invalid(text)) => (Some(false), "Refused", text, LATER),
        Err(error) if error.is_refusal() => {
            (Some(false), "Refused", error.to_string(), AFTER_REFUSAL)
        }
        Err(error) => (None, "Unreachable", error.to_string(), SOON),
    };
    let Pass { mut state, is_served, .. } = pass;
    let service = is_served.map_or("Unreachable", |it| if it { "Serving" } else { "NotServing" });
    let conditions = [
        Condition::new("Ready", is_ready, reason, &message),
        Condition::new("Available", is_served, service, ""),
    ];
    state.conditions =
        conditions.map(|it| it.after(&state.conditions, resource.metadata.generation)).into();
    if resource.status.as_ref() != Some(&state) {
        if resource.status.as_ref().is_none_or(|former| former.conditions != state.conditions) {
            tracing::info!(name = resource.name_any(), reason, "{message:?}");
        }
        if save_status(context, resource, state).await?.has_instance() && !resource.has_instance() {
            owners::settle(context, &resource.name_any()).await?;
        }
    }
    Ok(Action::requeue(pause))
}

/// Helm does not upgrade definitions, and an older definition refuses the fields of the subresource `scale`.
async fn save_status(
    context: &Context,
    resource: &PolluxInstance,
    state: InstanceState,
) -> Result<PolluxInstance, Error> {
    match context.set_status(resource, &state).await {
        Err(Error::Kubernetes(kube::Error::Api(status)))
            if status.message.contains("not declared in schema") =>
        {
            let older = InstanceState { replicas: None, selector: None, ..state };
            context.set_status(resource, &older).await
        }
        saved => saved,
    }
}

/// One comparison of a resource with its instance.
struct Pass<'a> {
    context: &'a Context,
    resource: &'a PolluxInstance,
    name: String,
    state: InstanceState,
    is_served: Option<bool>,
}

impl Pass<'_> {
    async fn advance(&mut self) -> Result<Progress<String>, Error> {
        self.provide_password().await?;
        let pollux = self.context.pollux()?;
        if !self.resource.has_instance() {
            owners::settle(self.context, &self.name).await?;
        }
        let status = pollux.status().await?;
        let found = status.instances.iter().find(|it| it.name == self.name && !it.deleting);
        self.is_served = Some(found.is_some_and(InstanceStatus::is_served));
        let has_tls = found.is_some_and(|it| it.tls_port.is_some());
        services::provide(self.context, self.resource, &self.name, has_tls).await?;
        let Some(instance) = found else { return self.create(&pollux, &status).await };
        self.state.shards = instance.shards.len();
        self.state.edition = instance.edition.to_string();
        let copies = instance.shards.iter().map(|shard| shard.nodes.len()).min();
        self.state.replicas = copies.and_then(|count| count.saturating_sub(1).try_into().ok());
        self.state.selector = Some(format!("{INSTANCE_LABEL}={}", self.name));
        // A refusal of one of these parts does not hold the others back.
        let readers = readers::provide(self.context, self.resource, has_tls, &mut self.state).await;
        let has_users = users::provide(self.context, &pollux, self.resource, &mut self.state).await;
        self.change_settings(&pollux, instance).await?;
        if self.state.ordered_generation != self.generation() {
            return self.order(&pollux, instance).await;
        }
        if !readers.and(has_users)? {
            return waiting("users are being added");
        }
        progress(&self.resource.spec, instance)
    }

    /// Acts only after a change of the resource: a new password for a Secret that a user is replacing would lock clients out.
    async fn provide_password(&self) -> Result<(), Error> {
        let is_wanted =
            self.resource.annotations().get(CREATE_PASSWORD).is_some_and(|it| it == "true");
        if is_wanted && self.state.settings_generation != self.generation() {
            let SecretKey { name, key } = &self.resource.spec.password_secret;
            self.context.provide_secret(name, key).await?;
        }
        Ok(())
    }

    fn generation(&self) -> i64 {
        self.resource.metadata.generation.unwrap_or(0)
    }

    async fn create(
        &mut self,
        pollux: &Client,
        status: &Status,
    ) -> Result<Progress<String>, Error> {
        let (name, peers) = (self.name.clone(), self.context.peers.len());
        if self.state.shards > 0 {
            return Err(Error::Invalid(format!(
                "the instance is gone. `pollux instance undelete {name}` or a restore brings it back; \
                 for an empty instance, delete this resource and create it again"
            )));
        }
        if status.hosts.len() < peers {
            return waiting(format!("{} of {peers} hosts have joined", status.hosts.len()));
        }
        let InstanceSpec { edition, replicas, shards, proxies, durability, tls, .. } =
            self.resource.spec;
        let port = free_port(pollux).await?;
        let tls_port = tls::port_beside(port).filter(|_| tls == Some(true));
        if tls_port.is_some() {
            tls::check_certificate(self.context).await?;
        }
        let request = CreateInstance {
            name,
            edition: edition.unwrap_or_default(),
            replicas,
            shards,
            proxies,
            port,
            bind: HOST_BIND.to_owned(),
            params: self.parameters(tls_port).await?.0,
            durability: durability.unwrap_or_default(),
            share_hosts: peers == 1,
            zones: Vec::new(),
            spec: None,
        };
        match pollux.create_instance(&request).await {
            Ok(created) => {
                self.state.shards = created.shards.len();
                waiting("the nodes are starting")
            }
            // Another new instance has taken the port, or a deleted instance still has the name.
            Err(error) if error.code() == Some(ErrorCode::Exists) => waiting(error.to_string()),
            Err(error) => Err(error.into()),
        }
    }

    /// The parameters with the password, and the resource version of the Secret.
    async fn parameters(
        &self,
        tls_port: Option<u16>,
    ) -> Result<(BTreeMap<String, String>, String), Error> {
        let SecretKey { name, key } = &self.resource.spec.password_secret;
        let secret: Secret = self.context.get(name).await?.unwrap_or_default();
        let password = context::secret_text(&secret, name, key)?;
        let mut parameters = BTreeMap::from_iter(tls_port.into_iter().flat_map(tls::parameters));
        let named = self.resource.spec.parameters.iter();
        parameters.extend(named.map(|(name, value)| (name.to_ascii_lowercase(), value.clone())));
        if parameters.insert("requirepass".to_owned(), password).is_some() {
            return Err(Error::Invalid(
                "the password belongs in passwordSecret, not in parameters".into(),
            ));
        }
        Ok((parameters, secret.resource_version().unwrap_or_default()))
    }

    /// Sets parameters and password again whenever the resource, the Secret or the instance's settings have changed.
    async fn change_settings(
        &mut self,
        pollux: &Client,
        instance: &InstanceStatus,
    ) -> Result<(), Error> {
        let present = tls::present_port(instance);
        let is_managed = self.state.parameters.iter().any(|name| name == "tls-port");
        let tls_port = match self.resource.spec.tls {
            Some(is_wanted) => instance.port().and_then(tls::port_beside).filter(|_| is_wanted),
            None => present.filter(|_| is_managed),
        };
        if tls_port.is_some() && present.is_none() {
            tls::check_certificate(self.context).await?;
        }
        let (mut set, password_version) = self.parameters(tls_port).await?;
        let names = Vec::from_iter(set.keys().cloned());
        let InstanceSettings { version, params, .. } = pollux.instance_settings(&self.name).await?;
        let (generation, state) = (self.generation(), &mut self.state);
        if (generation, version) == (state.settings_generation, state.settings_version)
            && password_version == state.password_version
            && names == state.parameters
        {
            return Ok(());
        }
        let unset =
            state.parameters.iter().filter(|name| !set.contains_key(*name)).cloned().collect();
        // Setting a parameter of TLS again reloads the certificate. That counts as a change, so the passes would never end.
        if generation == state.settings_generation {
            set.retain(|name, _| !name.starts_with("tls-") || !params.contains_key(name));
        }
        let request = ChangeInstance {
            set,
            unset,
            by: context::NAME.to_owned(),
            ..ChangeInstance::default()
        };
        pollux.change_instance(&self.name, &request).await?;
        // The version from before the change: the next pass then repeats the change, and so misses no change of a client.
        (state.settings_generation, state.settings_version) = (generation, version);
        (state.password_version, state.parameters) = (password_version, names);
        Ok(())
    }

    /// Orders edition, size, durability and backup policy, once for each generation.
    async fn order(
        &mut self,
        pollux: &Client,
        instance: &InstanceStatus,
    ) -> Result<Progress<String>, Error> {
        let (name, spec) = (&self.name, &self.resource.spec);
        let ordered = instance.becomes.unwrap_or(instance.edition);
        let edition = spec.edition.unwrap_or(ordered);
        if edition != ordered {
            let request = ChangeInstance {
                edition: spec.edition,
                proxies: spec.proxies,
                ..ChangeInstance::default()
            };
            pollux.change_instance(name, &request).await?;
        }
        if instance.edition != edition || instance.becomes.is_some() {
            return waiting(format!("the edition changes to {edition}"));
        }
        let policy = autoscaling::policy(spec)?;
        match &policy {
            Some(policy) => _ = pollux.set_autoscaling(name, policy).await?,
            None if self.state.has_autoscaling => _ = pollux.end_autoscaling(name).await?,
            None => {}
        }
        self.state.has_autoscaling = policy.is_some();
        // Size and durability may each depend on the other, so a refusal of one does not hold the other back.
        let scaled = scale(pollux, name, size(spec)).await;
        if spec.durability.is_some_and(|it| it != instance.durability) {
            let request =
                ChangeInstance { durability: spec.durability, ..ChangeInstance::default() };
            pollux.change_instance(name, &request).await?;
        }
        scaled?;
        if let Some(backup) = &spec.backup {
            pollux.change_backup_policy(name, &backup_policy(backup)?).await?;
        }
        self.state.ordered_generation = self.generation();
        waiting("the changes are ordered")
    }
}

async fn scale(pollux: &Client, name: &str, size: ScaleRequest) -> Result<(), Error> {
    let preview = ScaleRequest { dry_run: true, ..size };
    if size != ScaleRequest::default() && !pollux.scale(name, &preview).await?.steps.is_empty() {
        pollux.scale(name, &size).await?;
    }
    Ok(())
}

fn size(spec: &InstanceSpec) -> ScaleRequest {
    let InstanceSpec { shards, proxies, replicas, .. } = *spec;
    let shards =
        shards.filter(|_| spec.autoscaling.as_ref().is_none_or(|it| it.max_shards.is_none()));
    ScaleRequest { shards, proxies, replicas, ..ScaleRequest::default() }
}

fn backup_policy(spec: &BackupSpec) -> Result<ChangeBackupPolicy, Error> {
    let seconds = |text: &str| {
        let invalid = || Error::Invalid(format!("backup: {text:?} is not a duration such as 7d"));
        base::duration::parse_seconds(text).ok_or_else(invalid)
    };
    Ok(ChangeBackupPolicy {
        store: spec.store.clone(),
        schedule: spec.schedule.clone(),
        keep_seconds: spec.keep.as_deref().map(seconds).transpose()?,
        window_seconds: spec.window.as_deref().map(seconds).transpose()?,
        ..ChangeBackupPolicy::default()
    })
}

fn progress(spec: &InstanceSpec, instance: &InstanceStatus) -> Result<Progress<String>, Error> {
    let InstanceStatus { edition, durability, .. } = *instance;
    if spec.edition.is_some_and(|it| it != edition)
        || spec.durability.is_some_and(|it| it != durability)
    {
        return Err(Error::Invalid(format!(
            "a user has changed the instance to edition {edition} and durability {durability}"
        )));
    }
    if spec.tls.is_some_and(|it| it != instance.tls_port.is_some()) {
        return waiting("the TLS port is changing");
    }
    if let Some(problem) = instance.shards.iter().find_map(|shard| shard.problem.as_ref()) {
        return waiting(problem);
    }
    let scaling =
        progress::scaling(&size(spec), instance).map_err(|it| Error::Pollux(it.into()))?;
    let mut nodes = instance.shards.iter().flat_map(|shard| &shard.nodes);
    match nodes.find(|node| node.state != StateWord::InSync || !node.in_sync) {
        _ if matches!(scaling, Progress::Waiting(..)) => Ok(scaling),
        Some(node) => {
            waiting(format!("{} on {}: {}", node.id, node.host, progress::state_text(node)))
        }
        None if !instance.is_served() => waiting("clients are not served yet"),
        None if instance.shards.iter().any(|shard| !shard.durable) => {
            waiting("the durability is not in effect yet")
        }
        None => Ok(Progress::Done("all copies are in sync".to_owned())),
    }
}

/// An instance in the recycle bin keeps its port, because an undelete needs that port.
pub(crate) async fn free_port(pollux: &Client) -> Result<u16, Error> {
    let living = pollux.status().await?.instances.into_iter().map(|it| it.endpoint);
    let deleted = pollux.deleted().await?.into_iter().map(|it| it.endpoint);
    let port_of = |endpoint: String| endpoint.rsplit(':').next()?.parse().ok();
    let taken: Vec<u16> = living.chain(deleted).filter_map(port_of).collect();
    let full = || Error::Invalid(format!("all {} ports for instances are taken", PORTS.len()));
    PORTS.into_iter().find(|port| !taken.contains(port)).ok_or_else(full)
}

fn waiting(reason: impl Into<String>) -> Result<Progress<String>, Error> {
    Ok(Progress::Waiting(0, reason.into()))
}
