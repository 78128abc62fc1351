//! The commands that the node executes itself: everything that is not about keys.

mod client;
mod client_control;
mod cluster;
mod cluster_scan;
mod config;
mod connection;
mod debug;
pub(crate) mod help;
pub(super) mod info;
pub(crate) mod memory;
mod migrate;
mod module;
mod persistence;
mod replication;
mod server;

use shoal_keyspace::command::{
    ClientCommand, ClusterCommand, CommandCommand, ConfigCommand, NodeCommand, reply,
};

use super::DataPlane;
use super::clients::replies::reply_limit::REPLY_TOO_LARGE;
use super::clients::{acl, monitor, pubsub, tracking, transactions};
use super::dataset::scripts;
use super::execution::call::{Call, Flow};
use super::replication::waits;
use super::stats::slot_stats::slot_stats;
use super::stats::{hot_keys, timing};

/// Executes a command that passed every check.
pub(crate) fn run(plane: &mut DataPlane, call: &Call<'_>, command: NodeCommand) -> Flow {
    match command {
        NodeCommand::Acl(sub) => acl::acl(plane, call, sub),
        NodeCommand::Asking => cluster::asking(plane, call),
        NodeCommand::Auth => connection::auth(plane, call),
        NodeCommand::Bgrewriteaof => persistence::bgrewriteaof(plane, call),
        NodeCommand::Bgsave => persistence::bgsave(plane, call),
        NodeCommand::Client(sub) => run_client(plane, call, sub),
        NodeCommand::Cluster(sub) => run_cluster(plane, call, sub),
        NodeCommand::Clusterscan => cluster_scan::clusterscan(plane, call),
        NodeCommand::Command(sub) => run_command(plane, call, sub),
        NodeCommand::Commandlog(sub) => timing::commandlog(plane, call, sub),
        NodeCommand::Config(sub) => run_config(plane, call, sub),
        NodeCommand::Debug => debug::debug(plane, call),
        NodeCommand::Discard => transactions::discard(plane, call),
        NodeCommand::Eval => scripts::eval(plane, call, false),
        NodeCommand::Evalsha => scripts::evalsha(plane, call, false),
        NodeCommand::EvalshaRo => scripts::evalsha(plane, call, true),
        NodeCommand::EvalRo => scripts::eval(plane, call, true),
        NodeCommand::Exec => transactions::exec(plane, call),
        NodeCommand::Failover => replication::failover(plane, call),
        NodeCommand::Fcall => scripts::fcall(plane, call, false),
        NodeCommand::FcallRo => scripts::fcall(plane, call, true),
        NodeCommand::Function(sub) => scripts::function(plane, call, sub),
        NodeCommand::Migrate => migrate::migrate(plane, call),
        NodeCommand::Module(sub) => module::module(plane, call, sub),
        NodeCommand::Multi => transactions::multi(plane, call),
        NodeCommand::Unwatch => transactions::unwatch(plane, call),
        NodeCommand::Watch => transactions::watch(plane, call),
        NodeCommand::Echo => connection::echo(plane, call),
        NodeCommand::Hello => connection::hello(plane, call),
        NodeCommand::Hotkeys(sub) => hot_keys::hotkeys(plane, call, sub),
        NodeCommand::Info => info::info(plane, call),
        NodeCommand::Lastsave => persistence::lastsave(plane, call),
        NodeCommand::Latency(sub) => timing::latency(plane, call, sub),
        NodeCommand::Lolwut => server::lolwut(plane, call),
        NodeCommand::Memory(sub) => memory::run(plane, call, sub),
        NodeCommand::Ping => connection::ping(plane, call),
        NodeCommand::Psubscribe => pubsub::psubscribe(plane, call),
        NodeCommand::Publish => pubsub::publish(plane, call),
        NodeCommand::Pubsub(sub) => pubsub::pubsub(plane, call, sub),
        NodeCommand::Punsubscribe => pubsub::punsubscribe(plane, call),
        NodeCommand::Psync => replication::psync(plane, call),
        NodeCommand::Quit => connection::quit(plane, call),
        NodeCommand::Readonly => cluster::readonly(plane, call),
        NodeCommand::Readwrite => cluster::readwrite(plane, call),
        NodeCommand::Replconf => replication::replconf(plane, call),
        NodeCommand::Replicaof | NodeCommand::Slaveof => replication::replicaof(plane, call),
        NodeCommand::Reset => connection::reset(plane, call),
        NodeCommand::Monitor => monitor::monitor(plane.into(), call),
        NodeCommand::Role => replication::role(plane, call),
        NodeCommand::Save => persistence::save(plane, call),
        NodeCommand::Script(sub) => scripts::script(plane, call, sub),
        NodeCommand::Select => connection::select(plane, call),
        NodeCommand::Shutdown => server::shutdown(plane, call),
        NodeCommand::Slowlog(sub) => timing::slowlog(plane, call, sub),
        NodeCommand::Spublish => pubsub::spublish(plane, call),
        NodeCommand::Ssubscribe => pubsub::ssubscribe(plane, call),
        NodeCommand::Subscribe => pubsub::subscribe(plane, call),
        NodeCommand::Sunsubscribe => pubsub::sunsubscribe(plane, call),
        NodeCommand::Sync => replication::sync(plane, call),
        NodeCommand::Time => server::time(plane, call),
        NodeCommand::Unsubscribe => pubsub::unsubscribe(plane, call),
        NodeCommand::Wait => waits::wait(plane, call),
        NodeCommand::Waitaof => waits::waitaof(plane, call),
    }
}

fn run_client(plane: &mut DataPlane, call: &Call<'_>, command: ClientCommand) -> Flow {
    match command {
        ClientCommand::Capa => client::capa(plane, call),
        ClientCommand::Caching => tracking::caching(plane, call),
        ClientCommand::Getname => client::getname(plane, call),
        ClientCommand::Getredir => tracking::getredir(plane, call),
        ClientCommand::Help => help::client(plane, call),
        ClientCommand::Id => client::id(plane, call),
        ClientCommand::Info => client::info(plane, call),
        ClientCommand::Kill => client_control::kill(plane, call),
        ClientCommand::List => client::list(plane, call),
        ClientCommand::NoEvict => client::no_evict(plane, call),
        ClientCommand::NoTouch => client::no_touch(plane, call),
        ClientCommand::Pause => client_control::pause(plane, call),
        ClientCommand::Reply => client::reply(plane, call),
        ClientCommand::Setinfo => client::setinfo(plane, call),
        ClientCommand::Setname => client::setname(plane, call),
        ClientCommand::Tracking => tracking::tracking(plane, call),
        ClientCommand::Trackinginfo => tracking::trackinginfo(plane, call),
        ClientCommand::Unblock => client_control::unblock(plane, call),
        ClientCommand::Unpause => client_control::unpause(plane, call),
    }
}

fn run_cluster(plane: &mut DataPlane, call: &Call<'_>, command: ClusterCommand) -> Flow {
    if !plane.settings.cluster_enabled {
        return plane.clients.error(call.client, cluster::NO_CLUSTER);
    }
    match command {
        ClusterCommand::Keyslot => cluster::keyslot(plane, call),
        ClusterCommand::Countkeysinslot => cluster::countkeysinslot(plane, call),
        ClusterCommand::Getkeysinslot => cluster::getkeysinslot(plane, call),
        ClusterCommand::Flushslot => cluster::flushslot(plane, call),
        ClusterCommand::SlotStats => slot_stats(plane, call),
        ClusterCommand::Migrateslots => migrate::migrateslots(plane, call),
        ClusterCommand::Cancelslotmigrations => migrate::cancelslotmigrations(plane, call),
        _ => cluster::ask_membership(plane, call, command),
    }
}

/// The table describes itself.
fn run_command(plane: &mut DataPlane, call: &Call<'_>, sub: CommandCommand) -> Flow {
    let (client, in_script) = (call.client, plane.scripts.is_running());
    let session = plane.clients.get(client);
    let limit = session.map_or(usize::MAX, |it| plane.settings.reply_limits.of_buffer(it));
    let mut writer = plane.clients.reply(client).limited(limit);
    let start = writer.len();
    reply::command(sub, call.args, &mut writer);
    if in_script && writer.is_full() {
        writer.truncate(start);
        return plane.clients.error(client, REPLY_TOO_LARGE);
    }
    plane.enforce_reply_limit(client, start);
    Flow::Next
}

fn run_config(plane: &mut DataPlane, call: &Call<'_>, command: ConfigCommand) -> Flow {
    match command {
        ConfigCommand::Get => config::get(plane, call),
        ConfigCommand::Help => help::config(plane, call),
        ConfigCommand::Resetstat => config::resetstat(plane, call),
        ConfigCommand::Rewrite => config::rewrite(plane, call),
        ConfigCommand::Set => config::set(plane, call),
    }
}
