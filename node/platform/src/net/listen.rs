//! Listeners on the addresses of the `bind` option.

use std::io;
use std::net::{IpAddr, Ipv4Addr, Ipv6Addr, SocketAddr, TcpListener, ToSocketAddrs};

use rustix::io::Errno;
use shoal_config::Config;
use socket2::{Domain, Protocol, Socket, Type};

use crate::error_text;

/// Listens on `port` at every address of the `bind` option. If `port` is 0, the operating system
/// chooses a port for the first address, and the other addresses use the same port. `warn` receives
/// the lines for the log.
///
/// An address is skipped in two cases:
///
/// - The system does not support its protocol, such as IPv6.
/// - It is unavailable, and a leading `-` marks it as optional.
///
/// # Errors
/// Returns the first error of an address that cannot be skipped, or the last error if all addresses
/// were skipped.
pub fn listen(config: &Config, mut port: u16, warn: fn(&str)) -> io::Result<Vec<TcpListener>> {
    let mut listeners = Vec::new();
    let mut last_error = None;
    for written in &config.bind() {
        let (optional, address) = match written.strip_prefix('-') {
            Some(address) => (true, address),
            None => (false, written.as_str()),
        };
        let error = match listen_at(address, port, config, warn) {
            Ok(listener) => {
                port = listener.local_addr()?.port();
                listeners.push(listener);
                continue;
            }
            Err(error) => error,
        };
        let is_missing = error.kind() == io::ErrorKind::AddrNotAvailable;
        let skipped = lacks_protocol(&error) || (optional && is_missing);
        if !(optional && skipped) {
            let text = error_text(&error);
            warn(&format!(
                "Warning: Could not create server TCP listening socket {address}:{port}: {text}"
            ));
        }
        if !skipped {
            return Err(error);
        }
        last_error = Some(error);
    }
    match last_error {
        Some(error) if listeners.is_empty() => Err(error),
        _ => Ok(listeners),
    }
}

fn listen_at(address: &str, port: u16, config: &Config, warn: fn(&str)) -> io::Result<TcpListener> {
    let address = match address {
        "*" => IpAddr::V4(Ipv4Addr::UNSPECIFIED),
        "::*" => IpAddr::V6(Ipv6Addr::UNSPECIFIED),
        text => match text.parse() {
            Ok(address) => address,
            Err(_) => look_up(text, port)?,
        },
    };
    let socket = Socket::new(
        Domain::for_address(SocketAddr::new(address, port)),
        Type::STREAM,
        Some(Protocol::TCP),
    )?;
    if address.is_ipv6() {
        socket.set_only_v6(true)?;
    }
    socket.set_reuse_address(true)?;
    if let Some(mark) = config.socket_mark() {
        set_mark(&socket, mark, warn);
    }
    socket.bind(&SocketAddr::new(address, port).into())?;
    socket.listen(backlog(config))?;
    socket.set_nonblocking(true)?;
    Ok(socket.into())
}

/// Returns `tcp-backlog` as the argument of `listen`.
pub fn backlog(config: &Config) -> i32 {
    i32::try_from(config.tcp_backlog()).unwrap_or(i32::MAX)
}

/// Sets `SO_MARK` for routing rules. A failure is only logged.
#[cfg(target_os = "linux")]
fn set_mark(socket: &Socket, mark: u32, warn: fn(&str)) {
    if let Err(error) = socket.set_mark(mark) {
        let reason = error_text(&error);
        warn(&format!("Unable to set socket mark {mark}: {reason}"));
    }
}

#[cfg(not(target_os = "linux"))]
fn set_mark(_: &Socket, _: u32, _: fn(&str)) {}

fn look_up(name: &str, port: u16) -> io::Result<IpAddr> {
    let mut found = (name, port).to_socket_addrs()?;
    found
        .next()
        .map(|address| address.ip())
        .ok_or_else(|| io::Error::from(io::ErrorKind::AddrNotAvailable))
}

/// Returns whether the error means an unsupported protocol, as on a kernel without IPv6.
fn lacks_protocol(error: &io::Error) -> bool {
    matches!(
        Errno::from_io_error(error),
        Some(
            Errno::NOPROTOOPT
                | Errno::PROTONOSUPPORT
                | Errno::SOCKTNOSUPPORT
                | Errno::PFNOSUPPORT
                | Errno::AFNOSUPPORT
        )
    )
}
