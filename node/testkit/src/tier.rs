//! The two test tiers. The quick tier leaves out the tests that are marked `#[ignore]`.

/// Returns whether the test executable was started with `--include-ignored` or `--ignored`.
pub fn is_full_tier() -> bool {
    std::env::args_os().any(|argument| argument == "--include-ignored" || argument == "--ignored")
}
