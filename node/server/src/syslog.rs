//! The system's log, in which lines of ours appear too (`syslog-enabled`): RFC 3164, as the C library writes it.

use std::io;
use std::os::unix::net::UnixDatagram;
use std::path::Path;

use shoal_config::Syslog;
use shoal_core::LogLevel;

/// Where the system's log listens.
pub(crate) const DOOR: &str = "/dev/log";

/// Sends a line. One that cannot be taken at once is lost: a log must not stop the node.
///
/// # Errors
/// What the system says, for instance that no process listens.
pub(crate) fn send(
    log: &Syslog,
    door: &Path,
    (level, time): (LogLevel, &jiff::Zoned),
    text: &str,
) -> io::Result<()> {
    let socket = UnixDatagram::unbound()?;
    socket.set_nonblocking(true)?;
    let severity = match level {
        LogLevel::Debug => 7,
        LogLevel::Verbose => 6,
        LogLevel::Notice => 5,
        LogLevel::Warning => 4,
    };
    let line = format!(
        "<{}>{} {}[{}]: {text}",
        u32::from(log.facility) * 8 + severity,
        time.strftime("%b %e %H:%M:%S"),
        log.ident,
        std::process::id(),
    );
    socket.send_to(line.as_bytes(), door).map(drop)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn lines_are_as_the_system_expects_them() {
        let directory = tempfile::tempdir().unwrap();
        let door = directory.path().join("log");
        let log = Syslog {
            ident: "redis".into(),
            facility: 16,
        };
        let time: jiff::Zoned = "2026-12-09T01:02:03[UTC]".parse().unwrap();
        let line = (LogLevel::Warning, &time);
        assert!(send(&log, &door, line, "no daemon listens").is_err());
        let system = UnixDatagram::bind(&door).unwrap();
        send(&log, &door, line, "hello").unwrap();
        let mut buffer = [0; 100];
        let len = system.recv(&mut buffer).unwrap();
        assert_eq!(
            String::from_utf8_lossy(&buffer[..len]),
            format!("<132>Dec  9 01:02:03 redis[{}]: hello", std::process::id())
        );
    }
}
