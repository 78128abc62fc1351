//! Rejects the modes of redis-server that Shoal does not implement, such as Sentinel, and suggests
//! alternatives. If Shoal ignored a request for Sentinel mode and started as a data server, it
//! would look healthy but monitor nothing.

use shoal_config::NO_SENTINEL;

/// Flags that redis-server recognizes only as the first argument, each with its error message.
const LEADING_FLAGS: [(&[u8], &str); 2] = [
    (
        b"--test-memory",
        "Shoal does not test memory. Use memtest86 (https://www.memtest86.com) or memtester \
         (https://pyropus.ca/software/memtester) instead.",
    ),
    (
        b"--check-system",
        "Shoal does not check the system. It never forks, so it does not need \
         vm.overcommit_memory=1, and disable-thp turns off transparent huge pages regardless of the \
         system default.",
    ),
];

/// Returns an error message if the program name or the arguments select an unsupported mode.
pub(crate) fn rejection(program: &str, args: &[Vec<u8>]) -> Option<&'static str> {
    if program.contains("-sentinel") || args.iter().any(|arg| arg == b"--sentinel") {
        return Some(NO_SENTINEL);
    }
    let first = args.first()?;
    let known = LEADING_FLAGS.iter().find(|(arg, _)| arg == first);
    known.map(|(_, text)| *text)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn sentinel_memory_test_and_system_check_modes_are_rejected() {
        let refused = |program: &str, line: &str| {
            let args: Vec<Vec<u8>> = line.split_whitespace().map(Into::into).collect();
            rejection(program, &args).is_some()
        };
        for (program, line) in [
            ("shoal", "--sentinel"),
            ("redis-server", "/etc/redis/sentinel.conf --sentinel"),
            (
                "redis-server",
                "s.conf --port 26379 --sentinel --loglevel verbose",
            ),
            ("redis-sentinel", "s.conf"),
            ("valkey-sentinel", ""),
            ("shoal", "--test-memory 100"),
            ("shoal", "--check-system"),
        ] {
            assert!(refused(program, line), "{program} {line}");
        }
        for line in ["", "redis.conf", "--port 1", "sentinel.conf", "-"] {
            assert!(!refused("redis-server", line), "{line}");
        }
    }
}
