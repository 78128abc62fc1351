//! Errors from framing and parsing bus messages.

/// An error from framing or parsing a packet. [`PacketError::is_fatal`] determines whether to close
/// the connection or only skip the packet. A rejected packet is never partially applied.
#[derive(Clone, Copy, Debug, Eq, PartialEq, thiserror::Error)]
#[non_exhaustive]
pub enum PacketError {
    /// The message does not start with `RCmb`.
    #[error("bad signature {got:02x?}")]
    Signature {
        /// The first four bytes.
        got: [u8; 4],
    },
    /// The declared length is below the minimum message length.
    #[error("declared length {got} is below the minimum of {min}")]
    TooShort {
        /// The declared length.
        got: u32,
        /// The minimum length.
        min: u32,
    },
    /// The declared length exceeds the receiver's limit.
    #[error("declared length {got} exceeds the limit of {max}")]
    TooLong {
        /// The declared length.
        got: u32,
        /// The limit in bytes.
        max: usize,
    },
    /// The declared length differs from the length of the input slice.
    #[error("declared length is {claimed}, but the packet has {have} bytes")]
    Truncated {
        /// The declared length.
        claimed: u32,
        /// The actual length of the packet, in bytes.
        have: usize,
    },
    /// The protocol version is not supported.
    #[error("unsupported protocol version {got}")]
    Version {
        /// The version field.
        got: u16,
    },
    /// The length does not match the message type and its count fields.
    #[error("message of type {kind} has {got} bytes, expected {expected}")]
    BodyLength {
        /// The message type.
        kind: u16,
        /// The length in bytes that the message should have, given its type and count fields. This
        /// is a lower bound if parsing stopped early.
        expected: u64,
        /// The actual length.
        got: usize,
    },
    /// The message has Valkey's light header, which only Pub/Sub messages may use.
    #[error("message type {kind} cannot have a light header")]
    LightKind {
        /// The message type, without the bit that marks a light header.
        kind: u16,
    },
    /// A node or shard ID has characters other than 0-9 and a-z.
    #[error("malformed ID at offset {at}")]
    BadId {
        /// The byte offset of the ID.
        at: usize,
    },
    /// No longer returned. The parser now ignores a text field that has invalid bytes, and accepts
    /// the packet.
    #[error("malformed text at offset {at}")]
    BadText {
        /// The byte offset of the text.
        at: usize,
    },
    /// No longer returned. The parser now ignores a text field that is not NUL-terminated, and
    /// accepts the packet.
    #[error("text at offset {at} is not terminated")]
    Unterminated {
        /// The byte offset of the text.
        at: usize,
    },
    /// The extension count is nonzero, but the EXT_DATA flag is not set.
    #[error("header declares {count} extensions, but the EXT_DATA flag is not set")]
    UnflaggedExtensions {
        /// The number of extensions that the header declares.
        count: u16,
    },
    /// An extension's length is below its header size, not a multiple of 8, or above 65535.
    #[error("extension at offset {at} has invalid length {length}")]
    ExtensionLength {
        /// The byte offset of the extension.
        at: usize,
        /// The extension's length field.
        length: u32,
    },
    /// An extension extends past the end of the packet.
    #[error("extension at offset {at} has {length} bytes, but only {left} remain in the packet")]
    ExtensionBeyondEnd {
        /// The byte offset of the extension.
        at: usize,
        /// The extension's length field.
        length: u32,
        /// The number of bytes from `at` to the end of the packet.
        left: usize,
    },
    /// No longer returned. The parser now ignores an extension whose length is invalid for its
    /// type, and accepts the packet.
    #[error("extension of type {kind} at offset {at} has {length} bytes")]
    ExtensionSize {
        /// The byte offset of the extension.
        at: usize,
        /// The extension type.
        kind: u16,
        /// The extension's length field.
        length: u32,
    },
}

impl PacketError {
    /// Returns whether the connection must be closed after this error.
    ///
    /// An error is fatal if the start of the next message cannot be found, or if the message is too
    /// large. After any other error, only the faulty packet is skipped, as in Redis.
    #[must_use]
    pub const fn is_fatal(&self) -> bool {
        matches!(
            self,
            Self::Signature { .. }
                | Self::TooShort { .. }
                | Self::TooLong { .. }
                | Self::Truncated { .. }
        )
    }
}
