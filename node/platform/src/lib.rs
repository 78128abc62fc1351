#![doc = include_str!("../README.md")]
#![forbid(unsafe_code)]

pub mod clock;
pub mod fs;
pub mod gate;
pub mod http;
pub mod tls;

/// Formats an error as `strerror` does, without Rust's `(os error N)` suffix.
pub fn system_text(error: &std::io::Error) -> String {
    let text = error.to_string();
    text.split(" (os error")
        .next()
        .unwrap_or_default()
        .to_owned()
}
