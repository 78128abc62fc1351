#![doc = include_str!("../README.md")]
#![forbid(unsafe_code)]

mod entry;
mod frame;
mod guest;
mod state;
mod wire;

pub use entry::{Departure, Ending, Entry, Event};
pub use frame::Frame;
pub use guest::Guest;
pub use state::{BlockedCommand, ClientFlags, ClientState};

/// The version of the protocol, on which both ends of a link must agree.
pub const VERSION: u32 = 1;
/// The most bytes of input or output in one frame.
pub const CHUNK_MAX: usize = 64 * 1024;
/// The most bytes of an encoded [`ClientState`], or of a script.
pub const STATE_MAX: usize = 32 * 1024 * 1024;

/// The input that an entry may send beyond a client's last checkpoint without a grant.
const INPUT_WINDOW_MIN: u64 = 16 * 1024;
/// The most input that a host grants beyond what it has received.
const INPUT_WINDOW_MAX: u64 = 256 * 1024;
/// The output that a host may send before the entry returns credit.
const OUTPUT_WINDOW: usize = 128 * 1024;

/// A violation of the protocol, after which the link must be closed.
#[derive(Clone, Copy, Debug, Eq, PartialEq, thiserror::Error)]
#[non_exhaustive]
pub enum Error {
    /// A frame or a state cannot be decoded.
    #[error("a frame is malformed")]
    Malformed,
    /// A frame is longer than its limit.
    #[error("a frame is too long")]
    TooLong,
    /// A frame belongs to the other direction, or contradicts an earlier one.
    #[error("a frame is unexpected")]
    Unexpected,
    /// The peer has sent more than a window allows.
    #[error("a window has been exceeded")]
    WindowExceeded,
}
