//! Log output to syslog (`syslog-enabled`), in the RFC 3164 format that the C library uses.

use std::io;
use std::os::unix::net::UnixDatagram;
use std::path::Path;

use shoal_config::Syslog;
use shoal_core::LogLevel;

pub(crate) const SOCKET_PATH: &str = "/dev/log";

/// Sends a line without blocking, so that logging cannot stall the node. Fails, losing the line, if
/// the socket is full or no daemon listens.
pub(crate) fn send(
    log: &Syslog,
    path: &Path,
    (level, time): (LogLevel, &jiff::ZonedDateTime),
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
    socket.send_to(line.as_bytes(), path).map(drop)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn send_formats_line_as_rfc_3164() {
        let directory = tempfile::tempdir().unwrap();
        let path = directory.path().join("log");
        let log = Syslog {
            ident: "redis".into(),
            facility: 16,
        };
        let time: jiff::ZonedDateTime = "2026-12-09T01:02:03[UTC]".parse().unwrap();
        let line = (LogLevel::Warning, &time);
        assert!(send(&log, &path, line, "no daemon listens").is_err());
        let system = UnixDatagram::bind(&path).unwrap();
        send(&log, &path, line, "hello").unwrap();
        let mut buffer = [0; 100];
        let len = system.recv(&mut buffer).unwrap();
        assert_eq!(
            String::from_utf8_lossy(&buffer[..len]),
            format!("<132>Dec  9 01:02:03 redis[{}]: hello", std::process::id())
        );
    }
}
