//! `DEBUG CLIENT-EVICTION`: a histogram of client memory usage.

use crate::data_plane::base::{Outcome, Reply};
use crate::data_plane::clients::Clients;

/// Log2 of the first bucket's upper bound, in bytes. Each later bucket doubles the bound.
const SMALLEST_LOG: u32 = 15;
/// The last bucket of the client memory histogram ends at 2 to this power, in bytes. Larger clients
/// are counted in that bucket too.
const LARGEST_LOG: u32 = 33;
const BUCKETS: usize = (LARGEST_LOG - SMALLEST_LOG + 1) as usize;

/// Handles `DEBUG CLIENT-EVICTION`: reports the clients' memory usage in power-of-two buckets.
pub(super) fn client_eviction(clients: &Clients) -> Outcome {
    if clients.memory_max.is_none() {
        return Err("ERR maxmemory-clients is disabled.".into());
    }
    let mut buckets = [(0_usize, 0_usize); BUCKETS];
    for session in clients.iter() {
        let memory = session.memory();
        if let Some((bytes, clients)) = buckets.get_mut(bucket_of(memory)) {
            *bytes += memory;
            *clients += 1;
        }
    }
    let lines = buckets.iter().enumerate();
    let lines = lines.map(|(bucket, &(bytes, clients))| line(bucket, bytes, clients));
    Ok(Reply::Text(lines.collect()))
}

fn bucket_of(memory: usize) -> usize {
    let log = memory.checked_ilog2().unwrap_or(0);
    let bucket = (log + 1).clamp(SMALLEST_LOG, LARGEST_LOG) - SMALLEST_LOG;
    bucket as usize
}

fn line(bucket: usize, bytes: usize, clients: usize) -> String {
    let least = match bucket {
        0 => 0,
        _ => 1_u64 << (bucket - 1 + SMALLEST_LOG as usize),
    };
    let most = (1_u64 << (bucket + SMALLEST_LOG as usize)) - 1;
    let range = match bucket + 1 {
        BUCKETS => format!("{least:>10}+            "),
        _ => format!("{least:>10} - {most:>10}"),
    };
    format!("bucket {range}: tot-mem: {bytes:>10}, clients: {clients}\n")
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn client_memory_usage_is_grouped_into_power_of_two_buckets() {
        for (memory, bucket) in [
            (0, 0),
            (32_767, 0),
            (32_768, 1),
            (65_535, 1),
            (65_536, 2),
            (usize::MAX, BUCKETS - 1),
        ] {
            assert_eq!(bucket_of(memory), bucket, "{memory}");
        }
        assert_eq!(
            line(1, 7, 2),
            "bucket      32768 -      65535: tot-mem:          7, clients: 2\n"
        );
    }
}
