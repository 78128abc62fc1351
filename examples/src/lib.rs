#![doc = include_str!("../README.md")]
#![forbid(unsafe_code)]

/// Runs the example in the top-level README as a doctest.
#[cfg(doctest)]
#[doc = include_str!("../../README.md")]
struct Readme;
