#![doc = include_str!("../README.md")]
#![deny(unsafe_code)]

pub mod audit;
pub mod clock;
mod compat;
pub mod fs;
pub mod gate;
#[cfg(feature = "http")]
pub mod http;
pub mod log_writer;
pub mod net;
#[cfg(feature = "tls")]
pub mod tls;

#[doc(hidden)]
#[allow(deprecated)]
pub use compat::system_text;

// The crates that appear in the public API, and their most used types.
#[cfg(feature = "http")]
pub use axum;
pub use shoal_config::{self, Config};
pub use shoal_slots::{self, Instant, Now};
pub use tokio;
#[cfg(feature = "tls")]
pub use tokio_rustls;

/// Formats an error as `strerror` does, without Rust's `(os error N)` suffix.
pub fn error_text(error: &std::io::Error) -> String {
    let text = error.to_string();
    text.split(" (os error")
        .next()
        .unwrap_or_default()
        .to_owned()
}
