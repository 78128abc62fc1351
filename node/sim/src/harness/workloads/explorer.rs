//! A client that sends any command, including those whose result no model can predict.

use shoal_simworld::{Draw, SimError};

use super::client::{Client, Progress, is_refusal};
use super::{Workload, split, transaction};
use crate::harness::cluster::Cluster;
use crate::harness::generator::{Effect, Generator, Scope, Target};

/// The length of a value that a node receives and serializes in several steps.
const HUGE_LEN: usize = 1_100_000;

/// The state that an explorer's commands may change. Each includes the previous one.
#[derive(Clone, Copy, Eq, Ord, PartialEq, PartialOrd)]
pub(super) enum Range {
    /// Its own keys.
    Keys,
    /// Options, users, scripts and statistics.
    Node,
    /// Other keys, other clients and the roles of the nodes.
    Cluster,
}

/// Pipelines commands on keys that it shares with other explorers, without waiting for replies.
///
/// The replies only have to be valid RESP. The checks of copies and memory cover the effects.
pub(super) struct Explorer {
    tag: &'static str,
    range: Range,
    client: Client,
    generator: Generator,
    /// Whether a command may have blocked the connection or changed its mode.
    is_altered: bool,
}

impl Explorer {
    pub(super) fn new(tag: &'static str, range: Range, cluster: &Cluster) -> Self {
        Self {
            tag,
            range,
            client: Client::new(tag, 0),
            generator: Generator::new(cluster.setup.extensions.catalog()),
            is_altered: false,
        }
    }
}

impl Workload for Explorer {
    fn step(&mut self, cluster: &mut Cluster, draw: &mut Draw) -> Result<(), SimError> {
        let Progress::Ready = self.client.poll(cluster, draw)? else {
            return Ok(());
        };
        let (world, databases) = (&mut cluster.world, cluster.setup.databases);
        if self.client.take_frames().iter().any(is_refusal) || self.is_altered && draw.one_in(2) {
            self.client.disconnect(world);
            self.client.reads_replicas = draw.one_in(4);
            self.client.db = draw.below(databases);
            self.is_altered = false;
            return Ok(());
        }
        let mut commands = Vec::new();
        if draw.one_in(100) {
            commands = Generator::setup();
        }
        let target = Target {
            tag: self.tag,
            unix_millis: world.unix_millis(),
            databases,
        };
        for _ in 0..=draw.below(6) {
            let request = self.generator.draw(draw, &target);
            let needed = match request.class.scope {
                Scope::Keys => Range::Keys,
                Scope::Dataset if request.class.effect == Effect::None => Range::Keys,
                Scope::Node => Range::Node,
                Scope::Dataset | Scope::Disruptive => Range::Cluster,
            };
            if needed <= self.range {
                self.is_altered |= request.class.blocks || request.class.changes_connection;
                commands.push(request.args);
            }
        }
        if draw.one_in(10) {
            // Most writes must keep a TTL, which few keys would otherwise have.
            let keys = self.generator.keys(self.tag).into_iter();
            commands.extend(keys.map(|key| split(&format!("EXPIRE {key} 3600 NX"))));
        }
        if draw.one_in(500) {
            let key = format!("{{{}}}huge", self.tag);
            let mut set = split(&format!("PSETEX {key} 200"));
            set.push(vec![b'x'; HUGE_LEN]);
            commands.extend([set, split(&format!("DUMP {key}"))]);
        }
        if draw.one_in(5) {
            commands = transaction(commands);
        }
        let text = Vec::from_iter(commands.iter().map(super::describe)).join("; ");
        world.note(self.client.host, format_args!("explorer: {text}"));
        self.client.send(world, &commands);
        self.client.set_timer(world, draw.below(120));
        Ok(())
    }

    fn stop(&mut self, cluster: &mut Cluster) {
        self.client.disconnect(&mut cluster.world);
    }
}
