#![doc = include_str!("../README.md")]
#![forbid(unsafe_code)]

pub mod clock;
mod compat;
pub mod fs;
pub mod gate;
pub mod http;
pub mod tls;

#[doc(hidden)]
#[allow(deprecated)]
pub use compat::system_text;

/// Formats an error as `strerror` does, without Rust's `(os error N)` suffix.
pub fn error_text(error: &std::io::Error) -> String {
    let text = error.to_string();
    text.split(" (os error")
        .next()
        .unwrap_or_default()
        .to_owned()
}
