//! Parses the responses to `ListObjectsV2`.

use std::io;

use super::xml;

/// Appends the name and the size of each entry below `prefix` to `entries`, without that prefix.
/// Returns the token of the next page, or `None` after the last one.
pub(super) fn read_page(
    body: &[u8],
    prefix: &str,
    entries: &mut Vec<(String, u64)>,
) -> io::Result<Option<String>> {
    let document = xml::parse(body)?;
    let page = document.root_element();
    for entry in page.children() {
        let (key, size) = match entry.tag_name().name() {
            "Contents" => (xml::text(entry, "Key")?, xml::text(entry, "Size")?),
            "CommonPrefixes" => (xml::text(entry, "Prefix")?, "0"),
            _ => continue,
        };
        let size = size.parse().map_err(|_| xml::missing("valid Size"))?;
        entries.extend(key.strip_prefix(prefix).map(|it| (it.into(), size)));
    }
    if xml::text(page, "IsTruncated")? == "false" {
        return Ok(None);
    }
    Ok(Some(xml::text(page, "NextContinuationToken")?.into()))
}
