//! The state of each primary, from its own `INFO` or from that of a proxy.

use shoal_observer::Info;

use crate::error::Result;
use crate::target::Target;

/// The difference between two clocks, in milliseconds, that has no notable effect on a TTL.
const SKEW_MAX: i64 = 100;

/// The state of one primary.
pub(super) struct Report {
    /// The run ID and the replication ID. A restart or a failover changes at least one.
    pub(super) identity: String,
    /// The address of the primary, or `None` if it is behind a proxy.
    pub(super) address: Option<String>,
    pub(super) offset: u64,
    pub(super) evicted: u64,
    /// The primary's Unix time in milliseconds, or 0.
    time: i64,
    /// Whether that time is outside the period of the query.
    pub(super) has_other_clock: bool,
    /// The most milliseconds by which that time may be ahead of the writer's.
    pub(super) clock_lead: i64,
    /// The lowest configured limit on the memory, in bytes.
    pub(super) memory_limit: Option<u64>,
    pub(super) replicas: Vec<Replica>,
}

pub(super) struct Replica {
    pub(super) address: String,
    /// The acknowledged offset, or `None` during a full resync.
    pub(super) offset: Option<u64>,
}

impl Report {
    /// Returns `None` if the node is not a primary.
    fn parse<'a>(
        field: impl Fn(&str) -> Option<&'a str>,
        replicas: impl Iterator<Item = &'a str>,
    ) -> Option<Self> {
        let number = |name| field(name).and_then(|it| it.parse().ok()).unwrap_or(0);
        let identity = ["run_id", "master_replid"].map(|it| field(it).unwrap_or_default());
        let limits = ["maxmemory", "maxmemory_rss"].map(number);
        (field("role") == Some("master")).then(|| Self {
            identity: identity.join(" "),
            address: None,
            offset: number("master_repl_offset"),
            evicted: evicted_keys(&field),
            time: (number("server_time_usec") / 1000) as i64,
            has_other_clock: false,
            clock_lead: 0,
            memory_limit: limits.into_iter().filter(|it| *it > 0).min(),
            replicas: replicas.filter_map(Replica::parse).collect(),
        })
    }

    /// Returns the reports in one reply to `INFO`, or `None` if that of a primary is missing.
    fn all_in(info: &Info, address: &str) -> Option<Vec<Self>> {
        let lines = (0..).map_while(|number| {
            let line = info.get(&format!("proxy_primary{number}"))?;
            let replicas =
                (0..).map_while(|it| info.get(&format!("proxy_primary{number}_slave{it}")));
            Some(Self::parse(|name| Info::subfield(line, name), replicas))
        });
        let proxied = lines.collect::<Option<Vec<_>>>()?;
        if proxied.is_empty() {
            // A hosted server can omit these fields.
            let field = |name: &str| match (name, info.get(name)) {
                ("role", None) => Some("master"),
                ("run_id", None) => Some(address),
                (_, value) => value,
            };
            let mut report = Self::parse(field, info.replicas())?;
            report.address = Some(address.into());
            return Some(vec![report]);
        }
        (info.number("proxy_shards") <= Some(proxied.len())).then_some(proxied)
    }
}

impl Replica {
    fn parse(line: &str) -> Option<Self> {
        let field = |name| Info::subfield(line, name).unwrap_or_default();
        // A tool that reads the replication stream announces port 0, and never takes over.
        (field("port") != "0").then(|| Self {
            address: format!("{}:{}", field("ip"), field("port")),
            offset: (field("offset").parse().ok()).filter(|_| field("state") == "online"),
        })
    }
}

/// Returns the number of keys that a node has evicted, given the fields of its `INFO`.
pub(crate) fn evicted_keys<'a>(field: impl Fn(&str) -> Option<&'a str>) -> u64 {
    let count = field("evicted_keys").and_then(|it| it.parse().ok());
    count.unwrap_or(0)
}

impl Target {
    /// Returns a report for each primary, ordered by identity.
    pub(super) async fn reports(&mut self) -> Result<Vec<Report>> {
        let asked = self.io().unix().0;
        for primary in &self.primaries {
            primary.connection.send_lines(&["INFO"]);
        }
        let mut reports = Vec::new();
        for connection in self.primaries.iter_mut().map(|it| &mut it.connection) {
            let info = Info::from(&connection.success().await?);
            let found = Report::all_in(&info, &connection.address.to_string());
            let missing = || connection.unavailable("a primary is down or has been replaced");
            reports.extend(found.ok_or_else(missing)?);
        }
        let period = asked - SKEW_MAX..=self.io().unix().0 + SKEW_MAX;
        for report in &mut reports {
            report.has_other_clock = !period.contains(&report.time);
            report.clock_lead = report.time.saturating_sub(asked);
        }
        reports.sort_by(|one, other| one.identity.cmp(&other.identity));
        reports.dedup_by(|one, other| one.identity == other.identity);
        Ok(reports)
    }
}
