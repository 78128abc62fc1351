//! Validated addresses and names in packets. These values reach logs, client replies and
//! nodes.conf, so bytes that could split a line or a field are rejected.

use alloc::borrow::Cow;
use alloc::boxed::Box;
use core::fmt;
use core::net::IpAddr;

use crate::raw_text;

/// The size of an address field in bytes.
const IP_LEN: usize = 46;

/// The maximum length of a name in bytes. Real hostnames have at most 255.
const NAME_MAX: usize = 1024;

/// Returns whether `byte` is allowed in an IP address or hostname, including IPv6 zones and `_`.
const fn is_host_char(byte: u8) -> bool {
    byte.is_ascii_alphanumeric() || matches!(byte, b'-' | b'.' | b'_' | b':' | b'%')
}

/// The text of a 46-byte address field; empty if the sender announces no address. Usually an IP
/// address, but operators may announce a hostname.
#[derive(Clone, Copy, Eq, Hash, Ord, PartialEq, PartialOrd)]
pub struct IpText {
    /// The address text, padded with NUL bytes. There is always at least one NUL.
    bytes: [u8; IP_LEN],
}

impl IpText {
    /// The empty address, which means that the receiver uses the connection's remote address.
    pub const EMPTY: Self = Self { bytes: [0; IP_LEN] };

    /// Creates an address. Returns `None` if `text` is too long or has invalid characters.
    #[must_use]
    pub fn new(text: &str) -> Option<Self> {
        let mut bytes = [0; IP_LEN];
        let room = bytes.get_mut(..text.len())?;
        room.copy_from_slice(text.as_bytes());
        let valid = text.len() < IP_LEN && text.bytes().all(is_host_char);
        valid.then_some(Self { bytes })
    }

    /// Parses the field up to its NUL. Returns `None` if it is invalid or unterminated.
    pub(crate) fn parse(mut bytes: [u8; IP_LEN]) -> Option<Self> {
        let end = bytes.iter().position(|&b| b == 0)?;
        let (text, rest) = bytes.split_at_mut(end);
        if !text.iter().copied().all(is_host_char) {
            return None;
        }
        rest.fill(0);
        Some(Self { bytes })
    }

    /// Returns the text without its padding.
    #[must_use]
    pub fn as_str(&self) -> &str {
        let end = self.bytes.iter().position(|&b| b == 0).unwrap_or(IP_LEN);
        // The constructors accept only ASCII, so the conversion cannot fail.
        self.bytes
            .get(..end)
            .and_then(|text| core::str::from_utf8(text).ok())
            .unwrap_or_default()
    }

    /// Returns whether the address is empty.
    #[must_use]
    pub const fn is_empty(&self) -> bool {
        self.bytes[0] == 0
    }

    /// Parses the text as an IP address. Returns `None` for a hostname or an empty address.
    #[must_use]
    pub fn to_ip(&self) -> Option<IpAddr> {
        self.as_str().parse().ok()
    }

    pub(crate) const fn as_bytes(&self) -> [u8; IP_LEN] {
        self.bytes
    }
}

impl Default for IpText {
    fn default() -> Self {
        Self::EMPTY
    }
}

impl fmt::Display for IpText {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(self.as_str())
    }
}

impl fmt::Debug for IpText {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "IpText({:?})", self.as_str())
    }
}

/// A hostname or human-readable node name in an extension. A name that is not UTF-8 has the form of
/// [`raw_text`].
#[derive(Clone, Debug, Default, Eq, Hash, Ord, PartialEq, PartialOrd)]
pub struct Name(Box<str>);

impl Name {
    /// Creates a hostname or address. Returns `None` unless `text` has at most 1024 bytes, all of
    /// them letters, digits or `-._:%`.
    #[must_use]
    pub fn host(text: &str) -> Option<Self> {
        let valid = text.len() <= NAME_MAX && text.bytes().all(is_host_char);
        valid.then(|| Self(text.into()))
    }

    /// Creates a human-readable name. Returns `None` for control characters or over 1024 bytes.
    #[must_use]
    pub fn human(text: &str) -> Option<Self> {
        let len = raw_text::to_bytes(text).len();
        let valid = len <= NAME_MAX && !text.chars().any(char::is_control);
        valid.then(|| Self(text.into()))
    }

    /// Returns the name as a string slice.
    #[must_use]
    pub fn as_str(&self) -> &str {
        &self.0
    }

    /// Returns the name as it is sent in a packet, without the NUL.
    pub(crate) fn to_bytes(&self) -> Cow<'_, [u8]> {
        raw_text::to_bytes(&self.0)
    }

    /// Returns the text before the first NUL, or `None` if there is no NUL.
    pub(crate) fn zero_terminated(data: &[u8]) -> Option<Cow<'_, str>> {
        let end = data.iter().position(|&byte| byte == 0)?;
        data.get(..end).map(raw_text::from_bytes)
    }
}

impl fmt::Display for Name {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.0)
    }
}
