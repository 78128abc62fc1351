//! Options for the operating system process: CPU affinity, OOM score and syslog.

/// The values for the process's Linux `oom_score_adj`, by replication role. The kernel's OOM killer
/// prefers processes with higher values.
#[derive(Clone, Copy, Debug, Eq, PartialEq)]
pub struct OomScores {
    /// Whether `primary` and `replica` are offsets from the `oom_score_adj` that the process had at
    /// startup. If `false`, they are absolute values.
    pub relative: bool,
    /// The `oom_score_adj` value to use while the node is a primary.
    pub primary: i32,
    /// The `oom_score_adj` value to use while the node is a replica.
    pub replica: i32,
}

/// The syslog settings.
#[derive(Clone, Debug, Eq, PartialEq)]
pub struct Syslog {
    /// The program name that prefixes each message.
    pub ident: String,
    /// The facility code from RFC 3164: 1 is `user`, 16 is `local0`.
    pub facility: u8,
}

/// Parses a CPU list such as `0,2,8-11` or `0-7:2` (every second CPU). Returns `None` if invalid.
///
/// ```
/// assert_eq!(shoal_config::parse_cpu_list("0,4-8:2"), Some(vec![0, 4, 6, 8]));
/// ```
#[must_use]
pub fn parse_cpu_list(list: &str) -> Option<Vec<usize>> {
    let mut all = Vec::new();
    for part in list.split(',') {
        let (range, step) = part.split_once(':').unwrap_or((part, "1"));
        let (first, last) = range.split_once('-').unwrap_or((range, range));
        let number = |text: &str| text.trim().parse::<u16>().ok();
        let (first, last, step) = (number(first)?, number(last)?, number(step)?);
        if step == 0 {
            return None;
        }
        let (first, last) = (first.min(last), first.max(last));
        all.extend((first..=last).step_by(step.into()).map(usize::from));
    }
    Some(all)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn cpu_list_parses_ranges_and_steps() {
        for (list, expected) in [
            ("0", vec![0]),
            ("0,2,3", vec![0, 2, 3]),
            ("0-7:2", vec![0, 2, 4, 6]),
            ("1, 10-11", vec![1, 10, 11]),
            ("2-1", vec![1, 2]),
        ] {
            assert_eq!(parse_cpu_list(list), Some(expected), "{list}");
        }
        for bad in ["", "x", "0,", "0-", "0:0", "0-1:", "-1", "70000"] {
            assert_eq!(parse_cpu_list(bad), None, "{bad}");
        }
    }
}
