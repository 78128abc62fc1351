//! Blocking queries of a node.

use std::io::{ErrorKind, Read, Write};
use std::net::{TcpStream, ToSocketAddrs};
use std::time::Duration;

use bytes::BytesMut;
use shoal_resp::{Decoder, Frame, Limits};
use shoal_slots::{Address, SlotMap, topology};

use crate::Result;

const TIMEOUT: Duration = Duration::from_secs(2);

pub(crate) fn fetch_slots(node: &Address) -> Result<SlotMap> {
    let topology = topology::parse_slots(&ask(node, &[b"CLUSTER", b"SLOTS"])?)?;
    let map = SlotMap::from_topology(&topology, &node.host, false);
    match map.covered() {
        0 => Err(format!("{node} knows no slots; name a node of a running cluster").into()),
        _ => Ok(map),
    }
}

/// Sends one command over a new connection.
pub(crate) fn ask(node: &Address, command: &[&[u8]]) -> Result<Frame> {
    let (mut socket, mut request) = (connect(node)?, Vec::new());
    shoal_resp::write_command(&mut request, command);
    socket.write_all(&request)?;
    let (mut decoder, mut input) = (Decoder::new(Limits::default()), BytesMut::new());
    let mut buffer = [0; 4096];
    loop {
        match socket.read(&mut buffer) {
            Ok(0) => return Err("the server closed the connection".into()),
            Ok(len) => input.extend_from_slice(&buffer[..len]),
            Err(error) if error.kind() == ErrorKind::Interrupted => {}
            Err(error) => return Err(error.into()),
        }
        if let Some(reply) = decoder.decode(&mut input)? {
            return Ok(reply);
        }
    }
}

pub(crate) fn connect(node: &Address) -> Result<TcpStream> {
    let mut addresses = (node.host.as_str(), node.port).to_socket_addrs()?;
    let socket = TcpStream::connect_timeout(&addresses.next().ok_or("unknown host")?, TIMEOUT)?;
    socket.set_read_timeout(Some(TIMEOUT))?;
    Ok(socket)
}
