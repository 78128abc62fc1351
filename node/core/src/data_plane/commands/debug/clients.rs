//! `DEBUG CLIENT-EVICTION`: a histogram of client memory usage.

use crate::data_plane::clients::Clients;
use crate::data_plane::execution::reply::{Outcome, Reply};
use crate::data_plane::settings::Settings;

/// Log2 of the first bucket's upper bound, in bytes. Each later bucket doubles the bound.
const SMALLEST_LOG: u32 = 15;
/// Log2 of the last bucket's nominal upper bound. That bucket also holds all larger clients.
const LARGEST_LOG: u32 = 33;
const CLASSES: usize = (LARGEST_LOG - SMALLEST_LOG + 1) as usize;

/// Handles `DEBUG CLIENT-EVICTION`: reports the clients' memory usage in power-of-two buckets.
pub(super) fn client_eviction(clients: &Clients, settings: &Settings) -> Outcome {
    if settings.clients_memory_max.is_none() {
        return Err("ERR maxmemory-clients is disabled.".into());
    }
    let mut classes = [(0_usize, 0_usize); CLASSES];
    for session in clients.iter() {
        let memory = session.memory();
        if let Some((bytes, clients)) = classes.get_mut(class_of(memory)) {
            *bytes += memory;
            *clients += 1;
        }
    }
    let lines = classes.iter().enumerate();
    let lines = lines.map(|(class, &(bytes, clients))| line(class, bytes, clients));
    Ok(Reply::Text(lines.collect()))
}

fn class_of(memory: usize) -> usize {
    let log = memory.checked_ilog2().unwrap_or(0);
    let class = (log + 1).clamp(SMALLEST_LOG, LARGEST_LOG) - SMALLEST_LOG;
    class as usize
}

fn line(class: usize, bytes: usize, clients: usize) -> String {
    let least = match class {
        0 => 0,
        _ => 1_u64 << (class - 1 + SMALLEST_LOG as usize),
    };
    let most = (1_u64 << (class + SMALLEST_LOG as usize)) - 1;
    let range = match class + 1 {
        CLASSES => format!("{least:>10}+            "),
        _ => format!("{least:>10} - {most:>10}"),
    };
    format!("bucket {range}: tot-mem: {bytes:>10}, clients: {clients}\n")
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn client_memory_usage_is_grouped_into_power_of_two_buckets() {
        for (memory, class) in [
            (0, 0),
            (32_767, 0),
            (32_768, 1),
            (65_535, 1),
            (65_536, 2),
            (usize::MAX, CLASSES - 1),
        ] {
            assert_eq!(class_of(memory), class, "{memory}");
        }
        assert_eq!(
            line(1, 7, 2),
            "bucket      32768 -      65535: tot-mem:          7, clients: 2\n"
        );
    }
}
