//! Each option of `REPLCONF` has its effect in any letter case, and an invalid one has its error.

use shoal_replication::{
    Args, Primary, PrimaryConfig, PsyncError, RdbFlavor, ReplconfReply, ReplicaKey, SnapshotFilter,
    SyncIdentity,
};
use shoal_slots::{Epoch, Incarnation, NodeId, Now};

use super::basics::{any_case, at, node, slices};
use super::draw::Draw;
use super::model::Model;

const CAPABILITIES: [&str; 9] = [
    "eof",
    "psync2",
    "sync-replica",
    "coordinated-failover",
    "no-failover",
    "foreign-data",
    "no-keys",
    "passive",
    "unknown",
];

/// What a connection has announced.
#[derive(Default)]
pub struct Options {
    pub capabilities: Vec<&'static str>,
    pub port: u16,
    pub ip: Option<String>,
    /// The text of the version, and its major number.
    pub version: Option<(&'static str, Option<u32>)>,
    pub node: Option<NodeId>,
    epoch: Option<Epoch>,
    incarnation: Option<Incarnation>,
    pub is_snapshot_only: bool,
    pub filter: SnapshotFilter,
}

impl Options {
    pub fn has(&self, capability: &str) -> bool {
        self.capabilities.contains(&capability)
    }

    pub fn identity(&self) -> Option<SyncIdentity> {
        let is_eligible = self.has("sync-replica");
        Some(SyncIdentity::new(
            self.node?,
            self.incarnation?,
            self.epoch?,
            is_eligible,
        ))
    }

    /// Returns the encoding of field TTLs that the replica can load.
    pub fn flavor(&self) -> Option<RdbFlavor> {
        match self.version {
            None => Some(RdbFlavor::Redis),
            Some((_, Some(9..))) => Some(RdbFlavor::Valkey),
            Some(_) => None,
        }
    }
}

impl Model {
    pub fn replconf(
        &mut self,
        draw: &mut Draw,
        key: ReplicaKey,
        pairs: &[(&str, &str)],
    ) -> ReplconfReply {
        let args = pairs
            .iter()
            .flat_map(|(name, value)| [any_case(draw, name).into(), Vec::from(*value)]);
        let args = Vec::from_iter(args);
        (self.primary).replconf(at(self.now), key, Args::from_slices(&slices(&args)))
    }

    pub fn announce(&mut self, draw: &mut Draw, key: ReplicaKey) {
        let mut options = std::mem::take(&mut self.peer(key).options);
        let mut pairs = Vec::new();
        for (index, capability) in CAPABILITIES.into_iter().enumerate() {
            if draw.below(6) < [4, 3, 1][index.min(2)] {
                options.capabilities.push(capability);
                pairs.push(("capa", any_case(draw, capability)));
            }
        }
        if draw.one_in(3) {
            let len = draw.pick(&[0, 7, 255]);
            (options.port, options.ip) = (draw.short(), (len > 0).then(|| "1".repeat(len)));
            pairs.extend([
                ("listening-port", options.port.to_string()),
                ("ip-address", "1".repeat(len)),
            ]);
        }
        if draw.one_in(4) {
            options.is_snapshot_only = draw.flag();
            pairs.push(("rdb-only", u8::from(options.is_snapshot_only).to_string()));
        }
        if draw.one_in(10) {
            let text = draw.pick(&["", "functions", " FUNCTIONS  functions"]);
            options.filter = [SnapshotFilter::FunctionsOnly, SnapshotFilter::Nothing]
                [usize::from(text.is_empty())];
            pairs.push(("rdb-filter-only", text.into()));
        }
        if self.config.accept_version && draw.one_in(3) {
            let version = draw.pick(&[
                ("8.1.9", Some(8)),
                ("9.0.0", Some(9)),
                ("10", Some(10)),
                ("x", None),
            ]);
            options.version = Some(version);
            pairs.push(("version", version.0.into()));
        }
        let has_identity = draw.one_in(3);
        let [node_id, epoch, incarnation] = [(); 3].map(|()| has_identity && !draw.one_in(8));
        if node_id && self.config.accept_node_id {
            pairs.push((
                "set-cluster-node-id",
                options.node.insert(node(draw.below(9))).to_string(),
            ));
        }
        if epoch {
            pairs.push((
                "epoch",
                options.epoch.insert(Epoch(draw.word())).0.to_string(),
            ));
        }
        if incarnation {
            pairs.push((
                "incarnation",
                format!(
                    "{:x}",
                    options.incarnation.insert(Incarnation(draw.word())).0
                ),
            ));
        }
        self.peer(key).options = options;
        draw.shuffle(&mut pairs);
        let pairs = Vec::from_iter(pairs.iter().map(|(name, value)| (*name, value.as_str())));
        assert_eq!(self.replconf(draw, key, &pairs), ReplconfReply::Ok);
    }
}

pub fn check_refusals(draw: &mut Draw) {
    let (mut config, long, id) = (PrimaryConfig::new(), "1".repeat(256), node(0));
    (config.accept_version, config.accept_node_id) = (draw.flag(), draw.flag());
    let unknown = |name: &str, is_known: bool| match is_known {
        true => ReplconfReply::Ok,
        false => ReplconfReply::Refused(PsyncError::UnknownOption(name.into())),
    };
    let refused = ReplconfReply::Refused;
    let (args, expected) = draw.pick(
        &[
            (&["capa", "eof", "capa"][..], refused(PsyncError::Syntax)),
            (
                &["listening-port", "65536"],
                refused(PsyncError::NotANumber),
            ),
            (&["listening-port", "-1"], refused(PsyncError::NotANumber)),
            (
                &["ip-address", &long],
                refused(PsyncError::AddressTooLong(256)),
            ),
            (&["ack", "+1"], refused(PsyncError::NotANumber)),
            (&["fack", ""], refused(PsyncError::NotANumber)),
            (&["rdb-only", "2"], refused(PsyncError::NotABoolean)),
            (&["rdb-only", "-1"], refused(PsyncError::NotABoolean)),
            (&["rdb-only", "yes"], refused(PsyncError::NotANumber)),
            (
                &["rdb-filter-only", "functions keys"],
                refused(PsyncError::UnknownFilter("keys".into())),
            ),
            (
                &["set-cluster-node-id", "a"],
                refused(PsyncError::UnknownNode("a".into())),
            ),
            (&["epoch", "-1"], refused(PsyncError::NotANumber)),
            (&["incarnation", "g"], refused(PsyncError::NotANumber)),
            (&["Other", "1"], unknown("Other", false)),
            (&[&long, "1"], unknown(&long, false)),
            (&["version", "9"], unknown("version", config.accept_version)),
            (
                &["set-cluster-node-id", id.as_str()],
                unknown("set-cluster-node-id", config.accept_node_id),
            ),
            (&["getack", "*"], ReplconfReply::Silent),
        ]
        .map(|(args, reply)| (Vec::from_iter(args.iter().copied().map(Vec::from)), reply)),
    );
    let (mut primary, args) = (Primary::new(config, 0), slices(&args));
    assert_eq!(
        primary.replconf(Now::default(), ReplicaKey(0), Args::from_slices(&args)),
        expected
    );
}
