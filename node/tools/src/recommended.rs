//! The recommended setup, as the packages ship it.

/// This path is a link, so that the crate's archive has a copy of the file.
pub(crate) const FILE: &str = include_str!("recommended.conf");
/// The start of the paragraph in [`FILE`] whose commented lines turn on synchronous replication.
const SYNC_HEADING: &str = "# The one choice";

/// Returns the shipped file, with its lines for synchronous replication enabled if `is_sync`.
pub(crate) fn content(is_sync: bool) -> String {
    let adapt = |paragraph: &str| match is_sync && paragraph.starts_with(SYNC_HEADING) {
        true => paragraph.replace("\n# ", "\n"),
        false => paragraph.to_owned(),
    };
    Vec::from_iter(FILE.split("\n\n").map(adapt)).join("\n\n")
}
