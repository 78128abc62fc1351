//! The two test tiers. The quick tier leaves out the tests that are marked `#[ignore]`.

/// Returns whether the test executable was started with `--include-ignored` or `--ignored`.
pub fn is_full_tier() -> bool {
    std::env::args_os().any(|argument| argument == "--include-ignored" || argument == "--ignored")
}

/// Returns the amount of work, such as a number of seeds, for the tier that is running.
pub fn by_tier<T>(quick: T, full: T) -> T {
    if is_full_tier() { full } else { quick }
}
