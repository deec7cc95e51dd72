//! The handler of each route. [`api::routes`] declares the routes, and who may use them.

use api::routes;

use super::table::Table;
use super::{
    access, advice, alarms, audit, backup, backups, browse, client_tls, console, deleted, drills,
    failover, feeds, global, health, hosts, import, instances, join, logs, lost, metrics,
    migration, openapi, operations, pages, raft, recovery, scale, servers, settings, sign_in,
    specs, takeover, top_keys, trust, upgrade, users, zones,
};

pub(super) fn all() -> Table {
    let table = of_backups(of_cluster(of_instances(global::routes(Table::default()))));
    let table = access::routes(alarms::routes(metrics::routes(upgrade::routes(table))));
    let table = feeds::routes(migration::routes(table));
    let table = browse::routes(audit::routes(sign_in::routes(users::routes(table))));
    of_processes(openapi::routes(console::routes(table)))
}

fn of_instances(table: Table) -> Table {
    table
        .add(routes::INSTANCES, instances::list)
        .add(routes::CREATE_INSTANCE, instances::create)
        .add(routes::INSTANCE, instances::show)
        .add(routes::CHANGE_INSTANCE, instances::change)
        .add(routes::DELETE_INSTANCE, instances::delete)
        .add(routes::INSTANCE_SETTINGS, settings::show)
        .add(routes::PARAMETERS, settings::parameters)
        .add(routes::LOGS, logs::show)
        .add(routes::ADVICE, advice::advise)
        .add(routes::HOT_KEYS, top_keys::hot)
        .add(routes::BIG_KEYS, top_keys::big)
        .add(routes::SCALE, scale::scale)
        .add(routes::SET_AUTOSCALING, scale::set_autoscaling)
        .add(routes::END_AUTOSCALING, scale::end_autoscaling)
        .add(routes::FAILOVER, failover::failover)
        .add(routes::DRILL, drills::drill)
        .add(routes::VERIFY, instances::verify)
        .add(routes::IMPORT, import::create)
        .add(routes::CUTOVER, import::cutover)
        .add(routes::SPECS, specs::list)
        .add(routes::SPEC, specs::show)
        .add(routes::CHANGE_SPEC, specs::change)
        .add(routes::DELETE_SPEC, specs::remove)
}

fn of_cluster(table: Table) -> Table {
    table
        .add(routes::HEALTH, health::all)
        .add(routes::INSTANCE_HEALTH, health::one)
        .add(routes::LIVE, health::live)
        .add(routes::CLUSTER, pages::cluster)
        .add(routes::STATUS, pages::status)
        .add(routes::EVENTS, audit::events)
        .add(routes::HOSTS, hosts::list)
        .add(routes::CHANGE_HOST, hosts::change)
        .add(routes::REMOVE_HOST, hosts::remove)
        .add(routes::CAPACITY, hosts::capacity)
        .add(routes::REBALANCE, hosts::rebalance)
        .add(routes::ZONES, zones::list)
        .add(routes::ZONE_FAILOVER, zones::failover)
        .add(routes::ZONE_FAILBACK, zones::failback)
        .add(routes::SETTINGS, hosts::settings)
        .add(routes::CHANGE_SETTINGS, hosts::set)
        .add(routes::ADD_SERVER, servers::add)
        .add(routes::REMOVE_SERVER, servers::remove)
        .add(routes::PREVIEW_TAKEOVER, takeover::preview)
        .add(routes::TAKE_OVER, takeover::take_over)
        .add(routes::INVITES, join::invites)
        .add(routes::INVITE, join::invite)
        .add(routes::WITHDRAW_INVITE, join::withdraw)
        .add(routes::JOIN, join::join)
        .add(routes::TRUST, trust::status)
        .add(routes::ROTATE_TRUST, trust::rotate)
        .add(routes::CLIENT_CA, client_tls::show)
        .add(routes::ROTATE_CLIENT_CA, client_tls::rotate)
        .add(routes::CONFIG_BACKUP, backup::backup)
}

fn of_backups(table: Table) -> Table {
    table
        .add(routes::BACKUP_POLICY, backups::policy)
        .add(routes::CHANGE_BACKUP_POLICY, backups::change_policy)
        .add(routes::INSTANCE_BACKUPS, backups::list_of)
        .add(routes::CREATE_BACKUP, backups::create)
        .add(routes::BACKUPS, backups::list)
        .add(routes::FIND_BACKUPS, backups::find_in_store)
        .add(routes::BACKUP, backups::show)
        .add(routes::DELETE_BACKUP, backups::delete)
        .add(routes::VERIFY_BACKUP, backups::verify)
        .add(routes::EXPORT_BACKUP, backups::export)
        .add(routes::RESTORE, recovery::restore)
        .add(routes::UNDO_RESTORE, recovery::undo)
        .add(routes::RESTORE_FILE, recovery::restore_file)
        .add(routes::RESTORE_SHARD, lost::restore)
        .add(routes::JOB, operations::show_short)
        .add(routes::OPERATIONS, operations::list)
        .add(routes::OPERATION, operations::show)
        .add(routes::CANCEL_OPERATION, operations::cancel)
        .add(routes::DELETED, deleted::list)
        .add(routes::UNDELETE, deleted::undelete)
        .add(routes::REMOVE_DELETED, deleted::remove)
        .add(routes::ERASE, deleted::erase)
}

/// What agents and config servers ask for.
fn of_processes(table: Table) -> Table {
    table
        .add(routes::SYNC, hosts::sync)
        .add(routes::RENEW, hosts::renew)
        .add(routes::CLAIM_HOST, join::claim)
        .add(routes::HANDOVER, failover::leave_host)
        .add(routes::REPORT_TOP_KEYS, top_keys::hear)
        .add(routes::REPORT_TRANSFER, operations::hear)
        .add(routes::REPORT_METRICS, metrics::hear)
        .add(routes::REPORT_LOGS, logs::hear)
        .add(routes::CERTIFY, hosts::certify)
        .add(routes::CERTIFY_INSTANCE, client_tls::certify)
        .add(routes::SERVER_REVISION, pages::newest)
        .add(routes::SERVER_CERTIFICATE, trust::own)
        .add(routes::SERVER_SUPERSEDED, backup::superseded)
        .add(routes::SERVER_MEMBER, raft::member)
        .add(routes::SERVER_RECORDS, audit::records)
        .add(routes::RAFT_MESSAGE, raft::message)
}
