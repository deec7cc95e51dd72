//! `/v1/instances/{name}/migration`

use api::{
    ApiError, Capability, CreateInstance, ErrorCode, FinishMigration, MigrationConsequences,
    MigrationFinished, MigrationGoal, MigrationPlan, MigrationStatus, OldServer, OperationKind,
    SetMigrationLogin, StartMigration, Survey, SwitchMigration, TransferTask, Usage,
    VerifyMigration, is_login_refused, routes,
};
use auth::{Actor, forbidden};
use axum::body::Bytes;
use axum::extract::{Path, State};
use axum::{Extension, Json};
use base::limits::DATABASES_MAX;
use planner::instances::consequences::Shape;
use planner::instances::consequences::migration::{of_cutover, of_finish, of_start};
use planner::instances::{fit, settings};
use planner::migration::model::{Migration, MigrationChange, MigrationPhase};
use planner::migration::{inherit, orders, view};
use planner::operations::model::{Operation, OperationCommand, Phase};
use planner::state::{Command, Rejected};

use super::app::App;
use super::failure::{Failure, parse, parse_or_default};
use super::instances::creation;
use super::operations::{JobAnswer, accepted};
use super::settings::{FOLLOW_TIMEOUT, check_capability, until_followed};
use super::table::Table;
use crate::changes::commit::{after_commit, commit};
use crate::changes::facts::{no_instance, require_masters};
use crate::changes::fit::{judge, refusal};
use crate::changes::free;
use crate::operations::migration::{
    self, DATABASES, DATABASES_DEFAULT, LOOK_MAX, command, missing_database, notes_at_end,
};

const TIMEOUT_MS_MAX: u64 = 3_600_000;

pub(super) fn routes(table: Table) -> Table {
    table
        .add(routes::START_MIGRATION, start)
        .add(routes::MIGRATION, show)
        .add(routes::CHANGE_MIGRATION, change)
        .add(routes::SET_MIGRATION_LOGIN, set_login)
        .add(routes::VERIFY_MIGRATION, verify)
        .add(routes::MIGRATION_CUTOVER, cutover)
        .add(routes::CHECK_MIGRATION_CUTOVER, check_cutover)
        .add(routes::CHECK_MIGRATION_FINISH, check_finish)
        .add(routes::MIGRATION_BACK, back)
        .add(routes::FINISH_MIGRATION, finish)
}

fn invalid(why: impl Into<String>) -> ApiError {
    ApiError::new(ErrorCode::Invalid, why.into())
}

/// The instance, its settings and the migration are committed together, so no client can write in between.
async fn start(
    State(app): State<App>,
    Extension(actor): Extension<Actor>,
    Path(name): Path<String>,
    body: Bytes,
) -> Result<Json<MigrationPlan>, Failure> {
    if !actor.instances.is_empty() {
        return Err(forbidden(
            "only an administrator of the whole cluster may start a migration".to_owned(),
        )
        .into());
    }
    let mut request: StartMigration = parse(&body)?;
    request.options.filter.split_words();
    request.from.check().and_then(|()| request.options.check()).map_err(invalid)?;
    check_capability(&app, Capability::Migrations, "migrations")?;
    let mut survey = survey(&app, &name, &request).await?;
    if survey.has_selected_keys && !request.replace {
        let text = format!("instance {name} has keys that the migration would replace or remove");
        let hint = "select other keys with --db or --keys, or allow that with --replace";
        return Err(ApiError::new(ErrorCode::Conflict, text).hint(hint).into());
    }
    let mut commands = Vec::new();
    if let Some(create) = &request.create {
        let create =
            creation(&app, with_databases(create, request.no_settings, &mut survey), None).await?;
        commands.push(free::kept_apart(&app.controller, create).await);
    }
    let after = fit::after(&app.controller.consensus.state(), &commands)
        .map_err(|it| refusal(&app.controller, it))?;
    let instance = after.instances.get(&name).ok_or_else(|| no_instance(&name))?;
    survey.obstacles.extend(missing_database(instance, survey.last_db));
    match survey.instance_keys {
        _ if request.no_settings => {}
        0 => commands.extend(
            settings::change(
                instance,
                &inherit::settings(instance, &request.from, &mut survey, &actor.who),
            )
            .map_err(invalid)?,
        ),
        _ => survey
            .plan
            .warnings
            .push("the instance has keys, so it keeps its own users and settings".to_owned()),
    }
    let settled = fit::after(&app.controller.consensus.state(), &commands)
        .map_err(|it| refusal(&app.controller, it))?;
    let instance = settled.instances.get(&name).ok_or_else(|| no_instance(&name))?;
    let omissions = inherit::omissions(&settled, instance, (&request.from, &survey));
    survey.plan.warnings.splice(..0, omissions);
    let costs = Shape::of(&settled, &name).map(|shape| of_start(&survey, &shape));
    survey.plan.warnings.extend(costs.unwrap_or_default());
    let Survey { addresses, sentinels, master_name, mut plan, obstacles, enables_events, .. } =
        survey;
    let StartMigration { from, mut options, replace, force, dry_run, .. } = request;
    let added = Usage { keys: plan.keys, data_bytes: plan.data_bytes, ..Usage::default() };
    let mut findings = app
        .controller
        .with(|_, seen, _| fit::check_migration(&after, seen, (&name, replace), added))?;
    if !options.filter.is_all() {
        plan.warnings.extend(
            findings.obstacles.drain(..).map(|it| format!("if the filter selects most keys: {it}")),
        );
    }
    findings.obstacles.extend(obstacles);
    plan.warnings.extend(judge(findings, force)?);
    if !dry_run {
        options.events = plan.events;
        let server = Box::new(OldServer { addresses, sentinels, master_name, ..from });
        let text = format!("migrate {server} to {name}");
        commands.push(command(&name, MigrationChange::Start { server, options, enables_events }));
        let phase = Phase::Migrate(MigrationPhase::FirstCopy);
        let operation =
            Operation::new(OperationKind::MigrationStart, Some(&name), text, &actor.who, phase);
        plan.operation = Some(begin(&app, operation, commands).await?);
    }
    Ok(Json(plan))
}

/// Checks the source and the instance. A worker does this, because it is the hosts that must reach the source.
async fn survey(app: &App, name: &str, request: &StartMigration) -> Result<Survey, ApiError> {
    let controller = &app.controller;
    match &request.create {
        Some(create) if create.name != name => {
            return Err(invalid("`create` names another instance than the path"));
        }
        Some(_) => free::check_name(controller, name)?,
        None => match controller.with(|state, _, _| state.check_may_migrate(name))? {
            Err(Rejected::NotFound(_)) => {
                return Err(no_instance(name).hint("to create the instance, name its --port"));
            }
            Err(rejected) => return Err(refusal(controller, rejected)),
            Ok(()) => _ = require_masters(controller, name).await?,
        },
    }
    let (state, mut nodes) = (controller.consensus.state(), Vec::new());
    if let Some(instance) = state.instances.get(name) {
        nodes.extend(orders::masters(&state, instance).into_iter().map(|master| master.node));
        if nodes.len() < instance.shards.len() {
            return Err(ApiError::new(
                ErrorCode::Conflict,
                format!("a shard of instance {name} has no master"),
            ));
        }
    }
    let task = TransferTask::Survey {
        server: Box::new(request.from.clone()),
        options: request.options.clone(),
        nodes,
        only_use: false,
    };
    migration::survey(controller, task).await
}

/// The number of databases cannot be changed later.
fn with_databases(
    create: &CreateInstance,
    no_settings: bool,
    survey: &mut Survey,
) -> CreateInstance {
    let mut create = create.clone();
    let configured =
        survey.params.get(DATABASES).filter(|_| !no_settings).and_then(|it| it.parse().ok());
    let needed = (u32::from(survey.last_db) + 1).max(configured.unwrap_or(0));
    if needed > DATABASES_DEFAULT
        && !create.params.keys().any(|name| name.eq_ignore_ascii_case(DATABASES))
    {
        let count = needed.min(DATABASES_MAX.into());
        if count < needed {
            survey.plan.warnings.push(format!(
                "the source has {needed} databases, and an instance at most {count}: \
                 keys in database {count} and above cannot be copied, and --db leaves them out"
            ));
        }
        create.params.insert(DATABASES.to_owned(), count.to_string());
        survey.plan.settings.push(DATABASES.to_owned());
    }
    create
}

/// Every version with migrations keeps operations in the Raft state.
async fn begin(app: &App, operation: Operation, with: Vec<Command>) -> Result<u64, ApiError> {
    let change = OperationCommand::Begin(Box::new(operation));
    Ok(commit(&app.controller, Command::Operate { change, with }).await?.revision)
}

async fn begin_job(app: &App, operation: Operation, with: Command) -> JobAnswer {
    let doing = operation.phase.name().to_owned();
    Ok(accepted(begin(app, operation, vec![with]).await?, doing))
}

fn find(app: &App, name: &str) -> Result<Migration, ApiError> {
    app.controller
        .with(|state, _, _| state.migration(name).cloned())?
        .map_err(|it| refusal(&app.controller, it))
}

async fn show(
    State(app): State<App>,
    Path(name): Path<String>,
) -> Result<Json<MigrationStatus>, Failure> {
    find(&app, &name)?;
    let status = app
        .controller
        .with(|state, observed, now| view::status(state, observed, &name, now, true))?;
    Ok(Json(status.ok_or_else(|| no_instance(&name))?))
}

async fn change(
    State(app): State<App>,
    Path(name): Path<String>,
    body: Bytes,
) -> Result<Json<()>, Failure> {
    find(&app, &name)?;
    commit(&app.controller, command(&name, MigrationChange::Set(parse(&body)?))).await?;
    Ok(Json(()))
}

/// Changes the login for the source, unless the source refuses the new login. While the source is down, any login is accepted.
async fn set_login(
    State(app): State<App>,
    Path(name): Path<String>,
    body: Bytes,
) -> Result<Json<()>, Failure> {
    let SetMigrationLogin { from: login } = parse(&body)?;
    let Migration { server, options, .. } = find(&app, &name)?;
    let server = Box::new(server.with_login(&login).map_err(invalid)?);
    check_capability(&app, Capability::MigrationLogin, "another login for a migration")?;
    let task = TransferTask::Survey { server, options, nodes: Vec::new(), only_use: true };
    let tried = tokio::time::timeout(LOOK_MAX, migration::survey(&app.controller, task));
    if let Ok(Err(error)) = tried.await
        && is_login_refused(&error.message)
    {
        return Err(error.into());
    }
    commit(&app.controller, command(&name, MigrationChange::Login(login))).await?;
    Ok(Json(()))
}

async fn verify(
    State(app): State<App>,
    Extension(actor): Extension<Actor>,
    Path(name): Path<String>,
    body: Bytes,
) -> JobAnswer {
    let VerifyMigration { repair } = parse_or_default(&body)?;
    let Migration { server, is_cut_over, .. } = find(&app, &name)?;
    let goal = if repair { MigrationGoal::Repair } else { MigrationGoal::Verify };
    let (text, phase) =
        (format!("compare {name} with {server}"), Phase::Migrate(MigrationPhase::Verify(goal)));
    let operation =
        Operation::new(OperationKind::MigrationVerify, Some(&name), text, &actor.who, phase);
    begin_job(&app, operation, command(&name, MigrationChange::Begin { goal, is_cut_over })).await
}

async fn cutover(
    State(app): State<App>,
    Extension(actor): Extension<Actor>,
    Path(name): Path<String>,
    body: Bytes,
) -> JobAnswer {
    let request: SwitchMigration = parse_or_default(&body)?;
    check_filter(&find(&app, &name)?, &request)?;
    switch(&app, &actor, &name, request, false).await
}

async fn check_cutover(
    State(app): State<App>,
    Path(name): Path<String>,
    body: Bytes,
) -> Result<Json<MigrationConsequences>, Failure> {
    let (request, migration): (SwitchMigration, _) = (parse_or_default(&body)?, find(&app, &name)?);
    check_filter(&migration, &request)?;
    check_possible(
        &app,
        &name,
        MigrationChange::Begin { goal: MigrationGoal::Prepare, is_cut_over: false },
    )?;
    let mut warnings = app
        .controller
        .with(|state, observed, now| {
            let progress = view::status(state, observed, &name, now, true)?.progress?;
            Some(Vec::from_iter(view::gap(&progress).into_iter().chain(view::skipped(&progress))))
        })?
        .unwrap_or_default();
    warnings.extend(
        migration::consequences(&app.controller, &migration, |usage| of_cutover(&request, usage))
            .await,
    );
    Ok(Json(MigrationConsequences { warnings }))
}

/// Fails as the change would fail.
fn check_possible(app: &App, name: &str, change: MigrationChange) -> Result<(), ApiError> {
    let after = fit::after(&app.controller.consensus.state(), &[command(name, change)]);
    after.map(drop).map_err(|it| refusal(&app.controller, it))
}

fn check_filter(migration: &Migration, request: &SwitchMigration) -> Result<(), ApiError> {
    if !migration.options.filter.is_all() && !request.writers_stopped && !request.stop_all_writers {
        let text =
            "the migration has a filter, and the source can only refuse the writes to all its keys";
        let hint = "stop the writers of the selected keys and say --writers-stopped, or say --stop-all-writers";
        return Err(ApiError::new(ErrorCode::Conflict, text).hint(hint));
    }
    Ok(())
}

async fn back(
    State(app): State<App>,
    Extension(actor): Extension<Actor>,
    Path(name): Path<String>,
    body: Bytes,
) -> JobAnswer {
    let request: SwitchMigration = parse_or_default(&body)?;
    if request.finish || request.writers_stopped || request.stop_all_writers {
        return Err(invalid("a rollback takes only `force` and `timeout_ms`").into());
    }
    switch(&app, &actor, &name, request, true).await
}

async fn switch(
    app: &App,
    actor: &Actor,
    name: &str,
    request: SwitchMigration,
    is_cut_over: bool,
) -> JobAnswer {
    if request.timeout_ms.is_some_and(|ms| ms > TIMEOUT_MS_MAX) {
        return Err(invalid(format!("timeout_ms: at most {TIMEOUT_MS_MAX}")).into());
    }
    let server = find(app, name)?.server;
    let (kind, text) = match is_cut_over {
        true => {
            (OperationKind::MigrationBack, format!("move the writes from {name} back to {server}"))
        }
        false => {
            (OperationKind::MigrationCutover, format!("move the writes from {server} to {name}"))
        }
    };
    let operation = Operation::new(
        kind,
        Some(name),
        text,
        &actor.who,
        Phase::Migrate(MigrationPhase::Prepare(request)),
    );
    let prepare = MigrationChange::Begin { goal: MigrationGoal::Prepare, is_cut_over };
    begin_job(app, operation, command(name, prepare)).await
}

async fn check_finish(
    State(app): State<App>,
    Path(name): Path<String>,
    body: Bytes,
) -> Result<Json<MigrationConsequences>, Failure> {
    let (FinishMigration { without_cutover }, migration) =
        (parse_or_default(&body)?, find(&app, &name)?);
    check_possible(&app, &name, MigrationChange::End { without_cutover })?;
    Ok(Json(MigrationConsequences { warnings: consequences_of_end(&app, &name, &migration).await }))
}

async fn consequences_of_end(app: &App, name: &str, migration: &Migration) -> Vec<String> {
    match migration.is_cut_over {
        true => migration::consequences(&app.controller, migration, of_finish).await,
        false => {
            vec![format!("later writes to {} will not reach instance {name}", migration.server)]
        }
    }
}

async fn finish(
    State(app): State<App>,
    Path(name): Path<String>,
    body: Bytes,
) -> Result<Json<MigrationFinished>, Failure> {
    let FinishMigration { without_cutover } = parse_or_default(&body)?;
    let migration = find(&app, &name)?;
    let mut notes =
        app.controller.with(|state, observed, now| notes_at_end(state, observed, &name, now))?;
    let ended =
        commit(&app.controller, command(&name, MigrationChange::End { without_cutover })).await?;
    let followed = until_followed(&app, &name, ended.revision, FOLLOW_TIMEOUT);
    let (followed, warnings) = tokio::join!(followed, consequences_of_end(&app, &name, &migration));
    notes.extend(followed.map_err(after_commit)?);
    Ok(Json(MigrationFinished { notes, warnings }))
}
