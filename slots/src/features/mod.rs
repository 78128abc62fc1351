//! Implementations of the traits of optional dependencies.

#[cfg(feature = "arbitrary")]
mod generate;
#[cfg(feature = "serde")]
pub(crate) mod serialize;
