//! Logs a connection to another node in as `shoal-node`, before a migration or a relay uses it.

use bytes::Bytes;
use shoal_acl::{HandshakeStep, NodeHandshake};

use crate::data_plane::base::{DataEvent, MemberLogin, Outbox};
use crate::link::{DataLinkId, LinkInput};

/// A filter on the events of a connection, which postpones `Connected` until the login has ended.
///
/// After a refusal, the connection continues as it would on an unmanaged node. A cluster that is
/// restarted node by node with `cluster-managed` depends on that.
#[derive(Debug, Default)]
pub(crate) struct LinkLogin {
    member: Option<MemberLogin>,
    handshake: Option<Box<NodeHandshake>>,
    /// The bytes of the login that the driver has yet to report as written.
    unwritten: usize,
    /// Whether the login has succeeded, once it has ended.
    pub(crate) succeeded: Option<bool>,
}

impl LinkLogin {
    /// Creates the filter for the connections to `member`. For `None`, all events pass.
    pub(crate) fn new(member: Option<MemberLogin>) -> Self {
        Self {
            member,
            ..Self::default()
        }
    }

    /// Returns the host to connect to instead of the requested one.
    pub(crate) fn host(&self) -> Option<String> {
        self.member.as_ref().map(|member| member.ip.to_string())
    }

    /// Handles an event of `link`, and returns the event for the migration, if there is one.
    pub(crate) fn filter<'a>(
        &mut self,
        link: DataLinkId,
        input: LinkInput<'a>,
        outbox: &mut Outbox,
    ) -> Option<LinkInput<'a>> {
        let step = match (input, &mut self.member, &mut self.handshake) {
            (LinkInput::Connected, Some(member), handshake) => {
                self.unwritten = 0;
                HandshakeStep::Write(handshake.insert(Box::new(member.begin())).challenge())
            }
            (LinkInput::Written(len), ..) => {
                let own = len.min(self.unwritten);
                self.unwritten -= own;
                return (len > own).then_some(LinkInput::Written(len - own));
            }
            (LinkInput::Bytes(bytes), _, Some(handshake)) => handshake.handle_bytes(bytes),
            _ => return Some(input),
        };
        match step {
            HandshakeStep::Read => None,
            HandshakeStep::Write(bytes) => {
                self.unwritten += bytes.len();
                let bytes = Bytes::from(bytes);
                outbox.push(DataEvent::LinkWrite { link, bytes });
                None
            }
            HandshakeStep::LoggedIn | HandshakeStep::Refused(_) => {
                self.handshake = None;
                self.succeeded = Some(step == HandshakeStep::LoggedIn);
                Some(LinkInput::Connected)
            }
            HandshakeStep::Invalid(_) => {
                outbox.push(DataEvent::LinkClose { link });
                Some(LinkInput::Closed)
            }
        }
    }
}
