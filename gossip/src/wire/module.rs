//! The MODULE message, which a Redis module sends to its instances on other nodes.

use bytes::{BufMut, Bytes, BytesMut};

use super::error::PacketError;
use super::field::Field;
use super::header::HEADER_LEN;
use super::input::Input;

/// The size in bytes of the fields before the payload.
pub(crate) const MODULE_HEAD: usize = 13;

const ID: Field<0, 8, MODULE_HEAD> = Field::new();
const LENGTH: Field<8, 4, MODULE_HEAD> = Field::new();
const KIND: Field<12, 1, MODULE_HEAD> = Field::new();
const _: () = {
    assert!(ID.start() == 0);
    assert!(LENGTH.start() == ID.end());
    assert!(KIND.start() == LENGTH.end());
    assert!(KIND.end() == MODULE_HEAD);
};

/// The body of a MODULE message.
#[derive(Clone, Debug, Default, Eq, PartialEq)]
pub struct ModuleMessage {
    /// The module ID. It is kept as raw bytes because Redis writes it in the sender's native byte
    /// order, unlike all other fields.
    pub module_id: [u8; 8],
    /// The message type, defined by the module.
    pub kind: u8,
    /// The payload.
    pub payload: Bytes,
}

impl ModuleMessage {
    pub(crate) fn parse(input: Input<'_>, kind: u16) -> Result<Self, PacketError> {
        let packet = input.bytes();
        let wrong = |expected: u64| PacketError::BodyLength {
            kind,
            expected,
            got: packet.len(),
        };
        let start = HEADER_LEN + MODULE_HEAD;
        let head = packet
            .get(HEADER_LEN..)
            .and_then(<[u8]>::first_chunk::<MODULE_HEAD>);
        let head = head.ok_or_else(|| wrong(start as u64))?;
        let expected = start as u64 + u64::from(LENGTH.get(head));
        if expected != packet.len() as u64 {
            return Err(wrong(expected));
        }
        Ok(Self {
            module_id: ID.read(head),
            kind: KIND.get(head),
            payload: input.take(start..packet.len()),
        })
    }

    pub(crate) fn len(&self) -> usize {
        MODULE_HEAD + self.payload.len()
    }

    pub(crate) fn write(&self, out: &mut BytesMut) {
        out.extend_from_slice(&self.module_id);
        out.put_u32(u32::try_from(self.payload.len()).unwrap_or(u32::MAX));
        out.put_u8(self.kind);
        out.extend_from_slice(&self.payload);
    }
}
