//! Corrupts the files of a managed node, and checks when the node gives them up.

use core::time::Duration;

use shoal_simnet::HostId;
use shoal_simworld::{Draw, SimError, World};
use shoal_slots::{ClusterState, SlotSet};

use super::setup::{Persistence, Setup};

const MANIFEST: &str = "appendonlydir/appendonly.aof.manifest";

/// The machines that still have a damaged file under its own name.
#[derive(Default)]
pub(super) struct Damage {
    machines: Vec<Damaged>,
}

struct Damaged {
    host: HostId,
    /// The slots that another node has served since the damage.
    served: SlotSet,
    since: Duration,
}

impl Damage {
    /// Starts to watch a stopped machine, whose node must wait until its cluster serves all slots.
    pub(super) fn watch(&mut self, world: &World, host: HostId) {
        self.machines.push(Damaged {
            host,
            served: SlotSet::new(),
            since: world.elapsed(),
        });
    }

    pub(super) fn is_watched(&self, host: HostId) -> bool {
        self.machines.iter().any(|machine| machine.host == host)
    }

    /// Stops watching a machine that has lost its files in another way.
    pub(super) fn forget(&mut self, host: HostId) {
        self.machines.retain(|machine| machine.host != host);
    }

    /// Checks the machines that have begun to rename their files, and returns their number.
    pub(super) fn check(&mut self, world: &World) -> Result<u64, SimError> {
        for machine in &mut self.machines {
            for host in world.running_hosts().filter(|host| *host != machine.host) {
                let serving = world
                    .gossip(host)
                    .filter(|gossip| gossip.state() == ClusterState::Ok);
                if let Some(gossip) = serving {
                    machine.served.union_with(&gossip.slots_of(&gossip.my_id()));
                }
            }
        }
        let mut count = 0;
        for Damaged {
            host,
            served,
            since,
        } in (self.machines).extract_if(.., |machine| has_renamed_files(world, machine.host))
        {
            ensure!(
                served == SlotSet::full(),
                "{host} gives up its damaged files, although only {} slots were served since {since:?}",
                served.len()
            );
            count += 1;
        }
        Ok(count)
    }
}

pub(super) fn has_renamed_files(world: &World, host: HostId) -> bool {
    let files = world.files(host);
    files.iter().any(|(path, _)| path.contains(".damaged-"))
}

/// Returns the paths of the files without which a node must rejoin under a new ID.
pub(super) fn essential_files(world: &World, setup: &Setup, host: HostId) -> Vec<String> {
    let mut paths = vec!["nodes.conf".into(), "nodes.conf.cluster-id".into()];
    if let Persistence::Snapshots(_) = setup.persistence {
        paths.push("dump.rdb".into());
    } else if setup.has_aof() {
        let text = String::from_utf8_lossy(world.file(host, MANIFEST).unwrap_or_default());
        let parts = text.lines().filter(|line| !line.contains("type h"));
        let names = parts.filter_map(|line| line.split(' ').nth(1));
        paths.extend(names.map(|name| format!("appendonlydir/{name}")));
        paths.push(MANIFEST.into());
    }
    paths
}

/// Makes a file of a stopped machine invalid, and returns its new content.
pub(super) fn corrupt(world: &mut World, host: HostId, path: &str) -> Vec<u8> {
    let mut content = Vec::new();
    world.edit_file(host, path, |bytes| {
        bytes.splice(..0, *b"\0\0 damage\r\n");
        content.clone_from(bytes);
    });
    content
}

/// Flips one bit in the first commands of an AOF file that have a checksum. Returns `false` if the
/// file does not begin with such commands.
pub(super) fn flip_bit(world: &mut World, host: HostId, path: &str, draw: &mut Draw) -> bool {
    const START: &[u8] = b"#CRC:-\r\n";
    let rest = world
        .file(host, path)
        .and_then(|file| file.strip_prefix(START));
    let rest = rest.unwrap_or_default();
    let end = rest
        .windows(7)
        .position(|bytes| bytes.starts_with(b"\n#CRC:"));
    // A crash can have cut the first checksum off.
    let is_whole = |end: &usize| rest[end + 6].is_ascii_digit() && rest[end + 1..].contains(&b'\n');
    let Some(end) = end.filter(is_whole) else {
        return false;
    };
    let bit = draw.below(end as u32 * 8) as usize;
    world.edit_file(host, path, |bytes| {
        bytes[START.len() + bit / 8] ^= 1 << (bit % 8)
    });
    true
}
