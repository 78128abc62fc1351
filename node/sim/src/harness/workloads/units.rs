//! Scripts and transactions that need more memory than a node has.

use shoal_resp::Frame;
use shoal_simworld::{Draw, SimError};

use super::client::{Client, Progress};
use super::{Args, Workload, split, transaction, words};
use crate::harness::cluster::{Cluster, TAGS};

/// Lua code that needs memory in different ways. Each leaves the hash `KEYS[1]` small.
const DEMANDS: [&str; 4] = [
    "local t = {} for i = 1, 400 do t[i] = ('v'):rep(1e4) .. i end",
    "redis.call('hset', KEYS[1], 'pad', ('v'):rep(15e4)) redis.call('hdel', KEYS[1], 'pad')",
    "for i = 1, 20 do redis.call('hset', KEYS[1], 'pad', ('v'):rep(8000) .. i) end \
     redis.call('hdel', KEYS[1], 'pad')",
    "redis.call('hrandfield', KEYS[1], -6e4, 'withvalues')",
];

/// Each call increments two counters in one hash, and needs much memory before or between them.
///
/// A node may refuse a call, and may lose or evict the hash, but the counters must stay equal.
pub(crate) struct Units {
    key: String,
    client: Client,
    /// Whether the last call was a script or transaction, and not the check that follows each.
    has_written: bool,
    last_call: Vec<Args>,
}

impl Units {
    pub(crate) fn new(draw: &mut Draw) -> Self {
        let tag = draw.pick(&TAGS);
        Self {
            key: format!("units{{{tag}}}"),
            client: Client::new(tag, 600),
            has_written: false,
            last_call: Vec::new(),
        }
    }

    fn draw_call(&self, draw: &mut Draw) -> Vec<Args> {
        let key = self.key.as_str();
        let demand = draw.pick(&DEMANDS);
        let eval = |script: &str| words(["EVAL", script, "1", key]);
        let [first, last] =
            ["first", "last"].map(|field| split(&format!("HINCRBY {key} {field} 1")));
        let [first_call, last_call] =
            ["first", "last"].map(|field| format!("redis.call('hincrby', KEYS[1], '{field}', 1)"));
        match draw.below(4) {
            0 => vec![eval(&format!("{first_call} {demand} {last_call}"))],
            1 => vec![eval(&format!("{demand} {first_call} {last_call}"))],
            2 => transaction([first, eval(&format!("{demand} {last_call}"))]),
            _ => transaction([eval(&format!("{demand} {first_call}")), last]),
        }
    }

    fn check(&self, cluster: &mut Cluster, counters: &Frame) -> Result<(), SimError> {
        if let Some([first, last]) = counters.as_items() {
            cluster.count("memory: unit checked");
            let call = Vec::from_iter(self.last_call.iter().map(|args| args.join(&b' ')));
            ensure!(
                first == last,
                "{} has applied a part of a unit, which leaves {counters:?}. The last one was {}",
                self.client.host,
                call.join(&b',').escape_ascii()
            );
        }
        Ok(())
    }
}

impl Workload for Units {
    fn step(&mut self, cluster: &mut Cluster, draw: &mut Draw) -> Result<(), SimError> {
        match self.client.poll(cluster, draw)? {
            Progress::Ready if self.has_written => {
                self.has_written = false;
                let check = split(&format!("HMGET {} first last", self.key));
                self.client.call(&mut cluster.world, &[check]);
            }
            Progress::Ready => {
                self.has_written = true;
                self.last_call = self.draw_call(draw);
                self.client.call(&mut cluster.world, &self.last_call);
            }
            Progress::Replied(replies) if !self.has_written => self.check(cluster, &replies[0])?,
            _ => {}
        }
        Ok(())
    }

    fn stop(&mut self, cluster: &mut Cluster) {
        self.client.disconnect(&mut cluster.world);
    }
}
