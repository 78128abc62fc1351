//! Keys that show whether a write has the same effect on every copy.

use shoal_simworld::{Draw, SimError};

use super::client::{Client, Progress};
use super::{Workload, split};
use crate::harness::cluster::{Cluster, TAGS};

/// Writes whose effect depends on the time, on chance or on a TTL. `K` stands for a key.
const PIPELINES: &[&str] = &[
    "SET K 1 EX 900; INCRBYFLOAT K 0.1",
    "SET K 1 PX 900000; SET K 2 KEEPTTL GET",
    "SETEX K 900 1; GETSET K 2",
    "PSETEX K 900000 1; GETEX K PERSIST",
    "SET K 1; GETEX K EX 900",
    "SET K 1; PEXPIRE K 900000 NX; EXPIRE K 800 GT",
    "SET K 1; EXPIRE K -1; APPEND K 2",
    "SET K 1 PX 50; INCR K; PERSIST K",
    "SET K 1 PX 50; EXPIRE K 900",
    "SET K 1 EX 900; COPY K K2; RENAME K K3",
    "MSETEX 2 K 1 K2 2 EX 900",
    "HSET K a 1 b 2; HEXPIRE K 900 FIELDS 1 a; HINCRBYFLOAT K a 0.1",
    "HSETEX K EX 900 FIELDS 2 a 1 b 2; HGETEX K PX 800000 FIELDS 1 a",
    "HSETEX K PX 50 FIELDS 2 a 1 b 2; HPERSIST K FIELDS 1 a; EXPIRE K 900",
    "SADD K a b c d e f; SPOP K; SPOP K 2; EXPIRE K 900",
    "ZADD K 1 a 2 b 3 c; BZPOPMAX K 1; ZINCRBY K 0.1 a; EXPIRE K 900",
    "RPUSH K a b c d; BLMOVE K K2 RIGHT LEFT 1; BLMPOP 1 1 K LEFT COUNT 2; EXPIRE K 900",
    "XADD K * a 1; XADD K MAXLEN ~ 1 * a 2; XGROUP CREATE K g $; EXPIRE K 900",
    "XADD K * a 1; XGROUP CREATE K g 0; XREADGROUP GROUP g a STREAMS K >; XAUTOCLAIM K g b 0 0",
    "XADD K 1 a 1; XADD K 2 a 2; XGROUP CREATE K g 0; XREADGROUP GROUP g a NOACK STREAMS K >; XDEL K 2",
    "SET K 1; EVAL return(redis.call('RESTORE',KEYS[2],900000,redis.call('DUMP',KEYS[1]))) 2 K K2",
    "EVAL redis.call('SET',KEYS[1],redis.call('TIME')[2]);redis.call('LPOP',KEYS[1]) 1 K",
];

/// Sends each pipeline once, with keys that nothing overwrites. A difference therefore lasts until
/// the run compares its replicas, files, restores and migrated slots.
pub(crate) struct Specimens {
    tag: &'static str,
    client: Client,
    unsent: Vec<&'static str>,
}

impl Specimens {
    pub(crate) fn new(draw: &mut Draw) -> Self {
        let (tag, mut unsent) = (draw.pick(&TAGS), PIPELINES.to_vec());
        unsent.sort_by_cached_key(|_| draw.below(256));
        Self {
            tag,
            client: Client::new(tag, draw.pick(&[60, 400])),
            unsent,
        }
    }
}

impl Workload for Specimens {
    fn step(&mut self, cluster: &mut Cluster, draw: &mut Draw) -> Result<(), SimError> {
        self.client.hurry_during_copy(cluster);
        if matches!(self.client.poll(cluster, draw)?, Progress::Ready)
            && let Some(pipeline) = self.unsent.pop()
        {
            let key = format!("specimen{}{{{}}}", self.unsent.len(), self.tag);
            let mut commands = Vec::from_iter(pipeline.split("; ").map(split));
            for word in commands
                .iter_mut()
                .flatten()
                .filter(|it| it[0] == b'K' && it.len() <= 2)
            {
                word.splice(..1, key.bytes());
            }
            self.client.call(&mut cluster.world, &commands);
        }
        Ok(())
    }

    fn stop(&mut self, cluster: &mut Cluster) {
        self.client.disconnect(&mut cluster.world);
    }
}
