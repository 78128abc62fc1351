//! `shoal import --check`, and the conditions under which `--follow` can start.

use core::fmt;

use shoal_observer::reply::{field, text_of};
use shoal_rdb::Value;
use shoal_resp::Frame;
use shoal_slots::Address;

use super::config::ImportConfig;
use super::copy::read;
use super::database_mode::DatabaseMode;
use super::entry::{EXTENDED_STREAM_UNSUPPORTED, is_extended_stream, read_payload};
use super::event::{CheckReport, ImportEvent};
use super::plan::{TargetDatabases, check_fit};
use super::report::{CopyErrors, plural};
use super::source::{KeyError, Source, describe_dump_error};
use super::target::Target;
use super::target_types::TargetTypes;
use crate::connection::Connection;
use crate::io::Io;
use crate::link::Link;
use crate::piece::Piece;
use crate::writer::parse_libraries;

/// The maximum number of keys that `--check` names.
const LISTED_MAX: usize = 1000;

/// Reads the whole source, and lists everything that the import would not copy. Changes nothing.
pub(super) async fn run(
    io: &Io,
    config: &ImportConfig,
    mut source: Source,
    mut target: Target,
    earlier_cut_over: Option<&str>,
) -> Result<String, String> {
    let mut report = CheckReport {
        blockers: obstacles(config, &source, &mut target, earlier_cut_over).await?,
        ..CheckReport::default()
    };
    if config.databases == Some(DatabaseMode::Skip) {
        for (database, keys) in source.databases().into_iter().filter(|(db, _)| *db > 0) {
            let keys = plural(keys, "key", "keys");
            io.warn(format!("Skipping {keys} in database {database}"));
        }
        source.keep_only_db0();
    }
    if let Some((servers, source_io)) = source.servers() {
        let listed = acl_users(source_io, servers.first_node()).await;
        io.warn(match &listed {
            Ok(names) if names.is_empty() => "The configuration is not copied".into(),
            Ok(names) => format!(
                "The configuration and these ACL users are not copied: {}",
                names.join(", ").escape_debug()
            ),
            Err(error) => format!("The configuration and ACL users are not copied ({error})"),
        });
        report.users = listed.ok();
    }
    let has_extended_streams = target.has_command("xnack").await?;
    let types = TargetTypes::of(&mut target, &config.extensions).await?;
    let mut errors = CopyErrors::listing(LISTED_MAX);
    let began = ImportEvent::PassBegan {
        stage: "checking",
        total: source.key_count(),
    };
    io.emit(began.into());
    let mut done = 0;
    while let Some(batch) = read(io, &mut source, done).await? {
        let mut refused = batch.refused;
        for entry in &batch.entries {
            match check_payload(&entry.payload, has_extended_streams, &types) {
                Ok(()) => report.keys += u64::from(Piece::ends_key(&entry.payload)),
                Err(why) => refused.push(KeyError::new(entry.database, &entry.key, &why)),
            }
        }
        let listed = refused.iter().take(LISTED_MAX - report.refused_keys.len());
        report.refused_keys.extend(listed.cloned());
        report.refused_count += refused.len();
        errors.extend(refused);
        done += batch.read;
    }
    io.emit(ImportEvent::PassEnded(done).into());
    match source.functions().await {
        Ok(libraries) => report.libraries = Some(libraries.len()),
        Err(error) => errors.extend([format!("all function libraries: {error}")]),
    }
    let failures = Vec::from_iter(report.blockers.iter().cloned().chain(errors.report()));
    let libraries = report.libraries.unwrap_or(0) as u64;
    let summary = format!(
        "{} and {} can be copied. Nothing was changed",
        plural(report.keys, "key", "keys"),
        plural(libraries, "function library", "function libraries")
    );
    io.emit(ImportEvent::Checked(report.into()).into());
    match failures.is_empty() {
        true => Ok(summary),
        false => Err(format!("{}\n{summary}", failures.join("\n"))),
    }
}

/// Returns the reason why the target would reject `payload`, if there is one.
fn check_payload(
    payload: &[u8],
    has_extended_streams: bool,
    types: &TargetTypes<'_>,
) -> Result<(), String> {
    if Piece::parse(payload).is_some() {
        return Ok(());
    }
    if is_extended_stream(payload) && !has_extended_streams {
        return Err(EXTENDED_STREAM_UNSUPPORTED.into());
    }
    match read_payload(payload).map_err(describe_dump_error)? {
        Value::Module(value) => types.check(value),
        _ => Ok(()),
    }
}

/// Returns one message for each reason why the import cannot start with these options.
pub(super) async fn obstacles(
    config: &ImportConfig,
    source: &Source,
    target: &mut Target,
    earlier_cut_over: Option<&str>,
) -> Result<Vec<String>, String> {
    let databases = config.databases.unwrap_or(DatabaseMode::Same);
    let available = TargetDatabases::new(target.databases().await?, config.map.clone());
    let fit = check_fit(databases, &source.databases(), &available);
    let mut obstacles = Vec::from_iter(fit.err());
    obstacles.extend(source.check_databases_known(databases).err());
    let Some(follow) = config.follow else {
        let keys = target.count().await?;
        if keys > 0 && !config.replace && !config.keep {
            let keys = plural(keys, "key", "keys");
            obstacles.push(format!(
                "The cluster already has {keys}. Add --replace or --keep"
            ));
        }
        return Ok(obstacles);
    };
    let Some((servers, io)) = source.servers() else {
        return Ok(vec!["--follow needs a running server, not a file".into()]);
    };
    if matches!(databases, DatabaseMode::Merge | DatabaseMode::Prefix) {
        obstacles.push(
            "--follow cannot merge databases. Raise the cluster's cluster-databases, or use \
             --databases skip"
                .into(),
        );
    }
    if let Some(node) = servers.node_without_key_counts() {
        obstacles.push(missing_info_error(node, "Keyspace section"));
    }
    let mut targets = target.info("server").await?;
    targets.extend(target.info("replication").await?);
    for (node, info) in servers.nodes() {
        let is_shared = |name| {
            let value = info.get(name);
            value.is_some() && targets.iter().any(|(_, it)| it.get(name) == value)
        };
        // Either side may omit its `run_id`.
        if is_shared("run_id") || is_shared("master_replid") {
            return Ok(vec![format!("The source {node} is a node of the target")]);
        }
        let needed = ["role", "master_replid", "master_repl_offset"];
        if let Some(name) = needed.into_iter().find(|name| info.get(name).is_none()) {
            obstacles.push(missing_info_error(node, name));
        } else if info.get("role") != Some("master") {
            obstacles.push(replica_error(node));
        }
        let denial = psync_denial(io, node).await;
        obstacles.extend(denial.map(|why| psync_error(node, &why)));
    }
    let modes = target
        .broadcast(&[b"CONFIG", b"GET", b"import-mode"])
        .await?;
    if modes.iter().any(|it| field(it, "import-mode").is_none()) {
        obstacles.push(
            "--follow must set import-mode on the cluster, which needs Shoal or Valkey 8.1 or \
             later, and permission for CONFIG"
                .into(),
        );
    }
    if follow.flush {
        return Ok(obstacles);
    }
    let contents = Contents::of(target).await?;
    if contents.libraries.is_none() {
        obstacles.push(
            "Cannot check that the cluster has no function libraries, which --follow would delete. \
             Permit FUNCTION LIST on the cluster"
                .into(),
        );
    } else if !contents.is_empty() {
        let advice = earlier_cut_over.unwrap_or(
            "If clients already use the cluster, do not import again. Otherwise, add --flush to \
             delete its data",
        );
        obstacles.push(format!(
            "The cluster already has {contents}, but --follow needs an empty cluster. {advice}"
        ));
    }
    Ok(obstacles)
}

/// The amount of data in the target.
pub(super) struct Contents {
    keys: u64,
    /// `None` if a primary denies `FUNCTION LIST`.
    libraries: Option<u64>,
}

impl Contents {
    pub(super) async fn of(target: &mut Target) -> Result<Self, String> {
        let lists = target
            .broadcast(&[b"FUNCTION", b"LIST", b"WITHCODE"])
            .await?;
        let mut counts = lists
            .iter()
            .map(|it| Some(parse_libraries(it)?.len() as u64));
        Ok(Self {
            libraries: counts.try_fold(0, |most: u64, count| Some(most.max(count?))),
            keys: target.count().await?,
        })
    }

    pub(super) fn is_empty(&self) -> bool {
        self.keys == 0 && self.libraries == Some(0)
    }
}

impl fmt::Display for Contents {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let libraries = match self.libraries {
            Some(count) => plural(count, "function library", "function libraries"),
            None => "an unknown number of function libraries".into(),
        };
        write!(f, "{} and {libraries}", plural(self.keys, "key", "keys"))
    }
}

fn missing_info_error(node: &Address, what: &str) -> String {
    format!(
        "--follow cannot verify the copy, because the INFO of the source {node} has no {what}. \
         Import without --follow"
    )
}

pub(super) fn psync_error(node: &Address, why: &str) -> String {
    format!(
        "The source {node} forbids replication: {why}. Permit PSYNC and REPLCONF, or import \
         without --follow"
    )
}

pub(super) fn replica_error(node: &Address) -> String {
    format!("The source {node} is a replica. Run the command with its primary as the source")
}

/// Returns the reason why the server would refuse to replicate, if it can be found without sending
/// `PSYNC`, which would start a snapshot.
async fn psync_denial(io: &Io, node: &Address) -> Option<String> {
    let mut link = Connection::open(io, node);
    let command = link.request(&["COMMAND", "INFO", "psync"]).await.ok();
    if let Some([Frame::Null]) = command.as_ref().and_then(Frame::as_items) {
        return Some("the command PSYNC is disabled".into());
    }
    let user = text_of(&link.request(&["ACL", "WHOAMI"]).await.ok()?);
    for args in [&["PSYNC", "?", "-1"], &["REPLCONF", "ACK", "0"]] {
        let dry_run = [&["ACL", "DRYRUN", &user][..], args].concat();
        let verdict = text_of(&link.request(&dry_run).await.ok()?);
        if verdict != "OK" {
            return Some(verdict);
        }
    }
    None
}

/// Returns a warning if the source has ACL users that a primary of the target lacks. A server that
/// denies the list of its users causes none.
pub(super) async fn missing_users(
    source: &Source,
    target: &mut Target,
) -> Result<Option<String>, String> {
    let Some((servers, io)) = source.servers() else {
        return Ok(None);
    };
    let listed = acl_users(io, servers.first_node()).await;
    let mut names = listed.unwrap_or_default();
    if names.is_empty() {
        return Ok(None);
    }
    let replies = target.broadcast(&[b"ACL", b"USERS"]).await?;
    names.retain(|name| {
        let mut lists = replies.iter().filter_map(Frame::as_items);
        lists.any(|users| users.iter().all(|user| text_of(user) != *name))
    });
    Ok((!names.is_empty()).then(|| {
        format!(
            "The target lacks these ACL users, which are not copied: {}. Create them before \
             clients switch",
            names.join(", ").escape_debug()
        )
    }))
}

/// Returns the names of the ACL users other than `default`.
async fn acl_users(io: &Io, node: &Address) -> Result<Vec<String>, String> {
    let reply = Connection::open(io, node).request(&["ACL", "USERS"]).await;
    let reply = reply.map_err(|failure| format!("cannot list the users: {failure}"))?;
    let names = reply.as_items().into_iter().flatten().map(text_of);
    Ok(names.filter(|name| name != "default").collect())
}
