//! The data that the observer collects from a node only for the health checks.

use std::collections::BTreeMap;

use shoal_config::info_fields::{AWAITED_COPIES, RESTART_CHANGES, RESTART_PROBLEM};
use shoal_resp::Frame;
use shoal_slots::{DatabaseSet, NodeId};

use super::comparison::ComparisonStatus;
use super::recovery::CopyStatus;
use crate::Info;
use crate::management::printable;
use crate::reply::field;
use crate::request::{HEALTH_CHECKS, Query};
use crate::settings::Checksum;
use crate::sharding::CountedUse;

/// The certificates whose expiry `INFO tls` reports, as they appear in its field names.
const CERTIFICATES: [&str; 3] = ["server", "client", "ca"];

/// One node's zone, certificates, replicas and function libraries.
#[derive(Clone, Debug, Default)]
pub(crate) struct Inspection {
    /// The `availability-zone`, if one is set.
    pub(super) zone: Option<String>,
    /// Whether the node has a key that its `maxmemory-policy` allows it to evict.
    pub(super) can_evict: bool,
    /// Whether the node has neither `maxmemory` nor a memory budget.
    pub(super) lacks_memory_limit: bool,
    /// Whether writes to one database can evict keys without a TTL from another.
    pub(super) evicts_across_databases: bool,
    /// The databases that have keys.
    pub(super) databases: DatabaseSet,
    pub(super) unsharded: DatabaseSet,
    pub(super) uses: Vec<CountedUse>,
    pub(super) copy: CopyStatus,
    /// The nodes for which this primary waits, because they may have the data that it has lost.
    pub(super) awaited_copies: Vec<NodeId>,
    pub(super) comparison: Option<ComparisonStatus>,
    pub(super) has_import_lease: bool,
    pub(super) is_aof_stalled: bool,
    pub(super) is_quarantined: bool,
    /// Whether the node may have applied a write from Valkey with another result.
    pub(super) data_may_differ: bool,
    /// The lines of the node's files that the shared settings override.
    pub(super) overridden: Option<String>,
    /// Whether a user or a password among those has never been in force.
    pub(super) has_ignored_login: bool,
    /// The enabled users that the node's files lack, although they have other logins.
    pub(super) unlisted_users: Option<String>,
    /// The reason why the node could not restart or rejoin with its configuration file.
    pub(super) restart_problem: Option<String>,
    /// The options that a restart with that file would change.
    pub(super) restart_changes: Option<String>,
    /// The paths of the files in which the node has set data aside.
    pub(super) set_aside_files: Vec<String>,
    /// The reason why the node cannot write another such file.
    pub(super) set_aside_error: Option<String>,
    /// Whether the node has files that a repair has renamed.
    pub(super) has_damaged_files: bool,
    /// The seconds until each loaded certificate expires, or `None` if the node does not report it.
    pub(super) certificates: Option<Vec<(&'static str, u64)>>,
    /// The IP address and listening port of each server that replicates the node.
    pub(super) replicas: Vec<(String, u16)>,
    /// The code of each function library.
    pub(super) libraries: Option<BTreeMap<String, Checksum>>,
    /// The outcome of the latest attempt at each query: `Err` has the node's error reply.
    pub(super) outcomes: BTreeMap<Query, Result<(), String>>,
}

impl Inspection {
    /// Records the reply to a query, which may be an error.
    pub(crate) fn record(&mut self, query: Query, reply: &Frame) {
        if !HEALTH_CHECKS.contains(&query) {
            return;
        }
        let outcome = reply.as_error().map_or(Ok(()), |error| Err(text(error)));
        self.outcomes.insert(query, outcome);
        match query {
            Query::Info => self.record_info(&reply.into()),
            Query::State => {
                let info = text(reply.as_bytes().unwrap_or_default());
                self.unsharded = DatabaseSet::from_cluster_info(&info);
            }
            Query::Libraries => {
                let library = |row| {
                    let code = Checksum::of(field(row, "library_code")?.as_bytes()?);
                    Some((text(field(row, "library_name")?.as_bytes()?), code))
                };
                let rows = reply.as_items();
                self.libraries = rows.map(|rows| rows.iter().filter_map(library).collect());
            }
            _ => {}
        }
    }

    /// Returns `true` if the node has replied to `query`, even with an error.
    pub(crate) fn has_reply(&self, query: Query) -> bool {
        self.outcomes.contains_key(&query)
    }

    fn record_info(&mut self, info: &Info) {
        let zone = info.get("availability_zone").filter(|it| !it.is_empty());
        self.zone = zone.map(Into::into);
        self.copy = CopyStatus::parse(info);
        let awaited = info.get(AWAITED_COPIES).unwrap_or_default().split(',');
        self.awaited_copies = awaited.filter_map(|id| id.parse().ok()).collect();
        self.comparison = ComparisonStatus::parse(info);
        self.has_import_lease = info.get("import_lease") == Some("1");
        self.is_aof_stalled = info.get("aof_stalled") == Some("1");
        self.is_quarantined = crate::readiness::check_health(info).is_err();
        self.data_may_differ = info.get("data_may_differ") == Some("1");
        self.overridden = info.get("settings_overridden").map(printable);
        self.has_ignored_login = info.get("settings_ignored_login") == Some("1");
        self.unlisted_users = info.get("settings_unlisted_users").map(printable);
        self.restart_problem = info.get(RESTART_PROBLEM).map(printable);
        self.restart_changes = info.get(RESTART_CHANGES).map(printable);
        let files = (0..).map_while(|index| info.get(&format!("set_aside_file{index}")));
        self.set_aside_files = files.map(Into::into).collect();
        self.has_damaged_files = info.get("damaged_files").is_some();
        self.set_aside_error = info.get("set_aside_error").map(Into::into);
        self.replicas = info.replicas().filter_map(replica).collect();
        let has_any = |name| {
            let databases = info.fields().filter(|(field, _)| field.starts_with("db"));
            let mut counts = databases.filter_map(|(_, value)| Info::subfield(value, name));
            counts.any(|count| count != "0")
        };
        let policy = info.get("maxmemory_policy").unwrap_or_default();
        self.can_evict = (policy.starts_with("allkeys") && has_any("keys"))
            || (policy.starts_with("volatile") && has_any("expires"));
        self.lacks_memory_limit = info.memory_limit() == Some(0);
        let has_permanent_keys = |(name, value): (&str, &str)| {
            name.starts_with("db")
                && Info::subfield(value, "keys") != Info::subfield(value, "expires")
        };
        self.evicts_across_databases = policy.starts_with("allkeys")
            && info.memory_limit() > Some(0)
            && info.databases().count() > 1
            && info.fields().any(has_permanent_keys);
        self.databases = info.databases().map(|(db, _)| db as usize).collect();
        self.uses = CountedUse::parse_all(info);
        let reports_expiry = info.get("tls_server_cert_serial").is_some();
        self.certificates = reports_expiry.then(|| certificate_lifetimes(info).collect());
    }
}

/// Returns the name of each certificate that is loaded, and the seconds until it expires.
pub(crate) fn certificate_lifetimes(info: &Info) -> impl Iterator<Item = (&'static str, u64)> {
    CERTIFICATES.into_iter().filter_map(|name| {
        let serial = info.get(&format!("tls_{name}_cert_serial"))?;
        let seconds = info.number(&format!("tls_{name}_cert_expires_in_seconds"))?;
        (serial != "none").then_some((name, seconds))
    })
}

/// Returns the address of an online replica. A tool that follows the replication stream has port 0,
/// and is skipped.
fn replica(value: &str) -> Option<(String, u16)> {
    let port = Info::subfield(value, "port")?.parse().ok()?;
    let is_server = port != 0 && Info::subfield(value, "state") == Some("online");
    is_server.then_some((Info::subfield(value, "ip")?.into(), port))
}

fn text(bytes: &[u8]) -> String {
    String::from_utf8_lossy(bytes).into_owned()
}
