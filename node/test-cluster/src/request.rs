//! The commands that a test cluster sends to its own nodes.

use bytes::BytesMut;
use shoal_resp::{Decoder, Frame, Limits, write_command};
use shoal_sim::World;

use crate::Node;

/// Appends a command to `request`.
pub(crate) fn encode(request: &mut Vec<u8>, args: &[impl AsRef<[u8]>]) {
    let args: Vec<&[u8]> = args.iter().map(AsRef::as_ref).collect();
    write_command(request, &args);
}

/// Sends a command with all permissions, and returns the reply if it arrives without time passing.
pub(crate) fn send_now(world: &mut World, node: Node, args: &[&str]) -> Option<Frame> {
    let connection = world.connect_internal(node.host)?;
    let mut input = BytesMut::from(&world.request(connection, args)[..]);
    world.disconnect(connection);
    Decoder::new(Limits::default()).decode(&mut input).ok()?
}
