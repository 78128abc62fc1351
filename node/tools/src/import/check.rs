//! `shoal import --check`, and the conditions under which `--follow` can start.

use std::fmt;

use serde_json::json;
use shoal_archive::Piece;
use shoal_archive::import::{
    Batch, CopyErrors, EXTENDED_STREAM_UNSUPPORTED, KeyError, Network, TargetDatabases, check_fit,
    describe_dump_error, is_extended_stream, read_payload,
};
use shoal_archive::writer::parse_libraries;
use shoal_rdb::Value;
use shoal_resp::Frame;

use super::cut_over_record::CutOverRecord;
use super::modules::TargetTypes;
use super::report::bar;
use super::source::Source;
use super::target::Target;
use super::{Databases, Options};
use crate::console::Console;
use crate::remote::{Address, Client, field, text_of};
use crate::terminal::plural;

/// The maximum number of keys that `--check` names.
const LISTED_MAX: usize = 1000;

/// Reads the whole source, and lists everything that the import would not copy. Changes nothing.
pub(super) async fn run(
    options: &Options,
    mut source: Source,
    mut target: Target,
    console: &Console,
) -> Result<String, String> {
    let blockers = obstacles(options, &source, &mut target).await?;
    if options.conflicts.databases == Some(Databases::Skip) {
        for (database, keys) in source.databases().into_iter().filter(|it| it.0 > 0) {
            let keys = plural(keys, "key", "keys");
            console.warn(&format!("Skipping {keys} in database {database}"));
        }
        source.keep_only_db0();
    }
    let mut users = None;
    if let Some((servers, access)) = source.servers() {
        let listed = acl_users(&mut access.connect(servers.first_node()).await?).await;
        console.warn(&match &listed {
            Ok(names) if names.is_empty() => "The configuration is not copied".into(),
            Ok(names) => format!(
                "The configuration and these ACL users are not copied: {}",
                names.join(", ").escape_debug()
            ),
            Err(error) => format!("The configuration and ACL users are not copied ({error})"),
        });
        users = listed.ok();
    }
    let has_extended_streams = target.has_command("xnack").await?;
    let types = TargetTypes::of(&mut target).await?;
    let (mut errors, mut keys) = (CopyErrors::listing(LISTED_MAX), 0);
    let (mut refused_keys, mut refused_count) = (Vec::new(), 0);
    let bar = bar("checking", source.key_count());
    while let Some(Batch {
        entries,
        mut refused,
        read,
        ..
    }) = source.next().await?
    {
        for entry in &entries {
            match check_payload(&entry.payload, has_extended_streams, &types) {
                Ok(()) => keys += u64::from(Piece::ends_key(&entry.payload)),
                Err(why) => refused.push(KeyError::new(entry.database, &entry.key, &why)),
            }
        }
        let listed = refused.iter().take(LISTED_MAX - refused_keys.len());
        refused_keys.extend(listed.map(|error| {
            let key = String::from_utf8_lossy(&error.key);
            json!({"database": error.database, "key": key, "reason": error.reason})
        }));
        refused_count += refused.len();
        errors.extend(refused);
        bar.inc(read);
    }
    bar.finish_and_clear();
    let (libraries, functions_error) = match source.functions().await {
        Ok(libraries) => (libraries, None),
        Err(error) => (Vec::new(), Some(format!("all function libraries: {error}"))),
    };
    if options.json {
        let event = json!({
            "event": "check",
            "keys": keys,
            "refused_count": refused_count,
            "refused_keys": refused_keys,
            "libraries": functions_error.is_none().then_some(libraries.len()),
            "users": users,
            "blockers": blockers,
        });
        console.emit(event, "");
    }
    errors.extend(functions_error);
    let failures = Vec::from_iter(blockers.into_iter().chain(errors.report()));
    let summary = format!(
        "{} and {} can be copied. Nothing was changed",
        plural(keys, "key", "keys"),
        plural(
            libraries.len() as u64,
            "function library",
            "function libraries"
        )
    );
    match failures.is_empty() {
        true => Ok(summary),
        false => Err(format!("{}\n{summary}", failures.join("\n"))),
    }
}

/// Returns the reason why the target would reject `payload`, if there is one.
fn check_payload(
    payload: &[u8],
    has_extended_streams: bool,
    types: &TargetTypes,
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
    options: &Options,
    source: &Source,
    target: &mut Target,
) -> Result<Vec<String>, String> {
    let databases = options.conflicts.databases.unwrap_or(Databases::Same);
    let available =
        TargetDatabases::new(target.databases().await?, options.conflicts.database_map()?);
    let fit = check_fit(databases.into(), &source.databases(), &available);
    let mut obstacles = Vec::from_iter(fit.err());
    obstacles.extend(source.check_databases_known(databases.into()).err());
    if !options.follow.enabled {
        let keys = target.count().await?;
        if keys > 0 && !options.conflicts.replace && !options.conflicts.keep {
            let keys = plural(keys, "key", "keys");
            obstacles.push(format!(
                "The cluster already has {keys}. Add --replace or --keep"
            ));
        }
        return Ok(obstacles);
    }
    let Some((servers, access)) = source.servers() else {
        return Ok(vec!["--follow needs a running server, not a file".into()]);
    };
    if matches!(databases, Databases::Merge | Databases::Prefix) {
        obstacles.push(
            "--follow cannot merge databases. Raise the cluster's cluster-databases, or use \
             --databases skip"
                .into(),
        );
    }
    if let Some(node) = servers.node_without_key_counts() {
        obstacles.push(missing_info_error(&node.into(), "Keyspace section"));
    }
    let mut targets = target.info("server").await?;
    targets.extend(target.info("replication").await?);
    for (address, info) in servers.nodes() {
        let node = &Address::from(address);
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
        let denial = psync_denial(&mut access.connect(address).await?).await;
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
    if options.follow.flush {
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
        let advice = CutOverRecord::of(target).await?.warning().unwrap_or_else(|| {
            "If clients already use the cluster, do not import again. Otherwise, add --flush to \
             delete its data"
                .into()
        });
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
async fn psync_denial(client: &mut Client) -> Option<String> {
    let command = client.query_frame(&["COMMAND", "INFO", "psync"]).await.ok();
    if let Some([Frame::Null]) = command.as_ref().and_then(Frame::as_items) {
        return Some("the command PSYNC is disabled".into());
    }
    let user = client.query(&["ACL", "WHOAMI"]).await.ok()?;
    for args in [&["PSYNC", "?", "-1"], &["REPLCONF", "ACK", "0"]] {
        let dry_run = [&["ACL", "DRYRUN", &user][..], args].concat();
        let verdict = client.query(&dry_run).await.ok()?;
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
    let Some((servers, access)) = source.servers() else {
        return Ok(None);
    };
    let mut names = match access.connect(servers.first_node()).await {
        Ok(mut client) => acl_users(&mut client).await.unwrap_or_default(),
        Err(_) => Vec::new(),
    };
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
async fn acl_users(client: &mut Client) -> Result<Vec<String>, String> {
    let reply = client.query_frame(&["ACL", "USERS"]).await;
    let reply = reply.map_err(|failure| format!("cannot list the users: {failure}"))?;
    let names = reply.as_items().into_iter().flatten().map(text_of);
    Ok(names.filter(|name| name != "default").collect())
}
