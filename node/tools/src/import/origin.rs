//! Detects that a source has lost its data between two runs of an import. Performs no I/O.

use shoal_archive::Lineage;
use shoal_observer::Info;

/// The processes from which keys were copied, and their number of keys at that time.
pub(super) struct Origin {
    keys: u64,
    run_ids: Vec<String>,
}

impl Origin {
    /// Describes the primaries with these replies to `INFO`.
    pub(super) fn of<'a>(infos: impl IntoIterator<Item = &'a Info>) -> Self {
        let (mut keys, mut run_ids) = (0u64, Vec::new());
        for info in infos {
            for (_, count) in info.databases() {
                keys = keys.saturating_add(count);
            }
            run_ids.extend(info.get("run_id").map(String::from));
        }
        Self { keys, run_ids }
    }

    pub(super) fn parse(line: &str) -> Option<Self> {
        let mut words = line.strip_prefix("origin ")?.split_whitespace();
        Some(Self {
            keys: words.next()?.parse().ok()?,
            run_ids: words.map(String::from).collect(),
        })
    }

    pub(super) fn line(&self) -> String {
        format!("origin {} {}", self.keys, self.run_ids.join(" "))
    }

    /// Returns whether a process is gone `now`, and so are most of the keys.
    pub(super) fn is_lost(&self, now: &Self) -> bool {
        self.run_ids.iter().any(|it| !now.run_ids.contains(it))
            && now.keys < Lineage::Unrelated.keys_min(self.keys)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn data_is_lost_only_if_another_process_lacks_most_keys() {
        let of = |id, keys| Origin::of([&Info::new(format!("run_id:{id}\r\ndb0:keys={keys}"))]);
        let before = Origin::parse(&of("a", 100).line()).unwrap();
        assert!(before.is_lost(&of("b", 1)));
        assert!(!before.is_lost(&of("a", 1)) && !before.is_lost(&of("b", 50)));
    }
}
