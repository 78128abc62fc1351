//! The page: one document with its own style and script, which loads nothing from elsewhere. It shows messages of
//! [`shoal_observer`]: as they come from `/feed`, or those of a recording that stands within the document.

use std::sync::LazyLock;

use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use sha2::{Digest, Sha256};

const TEMPLATE: &str = include_str!("page/page.html");
const STYLE: &str = include_str!("page/page.css");
/// What depends on nothing stands first.
const SCRIPT: &str = concat!(
    include_str!("page/words.js"),
    include_str!("page/dom.js"),
    include_str!("page/cluster.js"),
    include_str!("page/findings.js"),
    include_str!("page/slots.js"),
    include_str!("page/shards.js"),
    include_str!("page/charts.js"),
    include_str!("page/events.js"),
    include_str!("page/commands.js"),
    include_str!("page/actions.js"),
    include_str!("page/rehearsal.js"),
    include_str!("page/player.js"),
    include_str!("page/page.js"),
);

/// The document up to what the script reads, and the rest of it.
static DOCUMENT: LazyLock<(String, String)> = LazyLock::new(|| {
    let document = TEMPLATE.replacen("{policy}", &POLICY, 1);
    let document = document.replacen("{style}", STYLE, 1);
    let (before, after) = document.split_once("{data}").unwrap_or((&document, ""));
    (before.to_owned(), after.replacen("{script}", SCRIPT, 1))
});

/// The `Content-Security-Policy`: nothing runs and nothing styles but what was written here, even if something of a node found its
/// way into the document as markup.
pub(crate) static POLICY: LazyLock<String> = LazyLock::new(|| {
    let hash = |text: &str| format!("'sha256-{}'", STANDARD.encode(Sha256::digest(text)));
    format!(
        "default-src 'none'; script-src {}; style-src {}; connect-src 'self'; base-uri 'none'; form-action 'none'",
        hash(SCRIPT),
        hash(STYLE),
    )
});

/// The page of a running cluster. It shows the token, of letters and digits, with everything that it asks for.
pub(crate) fn live(token: &str) -> String {
    let (before, after) = &*DOCUMENT;
    format!("{before}<meta name=\"shoal-token\" content=\"{token}\">{after}")
}

/// What stands before and after a recording, which is JSON without any `<`: `{"messages":[…]}`.
pub(crate) fn around_recording() -> (String, String) {
    let (before, after) = &*DOCUMENT;
    (
        format!("{before}<script type=\"application/json\" id=\"recording\">"),
        format!("</script>{after}"),
    )
}

#[cfg(test)]
mod tests {
    use super::*;

    /// What an element holds.
    fn inside<'a>(document: &'a str, open: &str, close: &str) -> &'a str {
        let (_, rest) = document.split_once(open).unwrap_or_default();
        rest.split_once(close).unwrap_or_default().0
    }

    #[test]
    fn the_policy_allows_the_script_and_the_style_as_they_stand_in_the_document() {
        let page = live("abc123");
        for (open, close) in [("<script>", "</script>"), ("<style>", "</style>")] {
            let text = inside(&page, open, close);
            assert!(text.len() > 1000, "{open} is there");
            let hash = STANDARD.encode(Sha256::digest(text));
            assert!(POLICY.contains(&hash), "{open}");
        }
        assert!(page.contains(r#"<meta name="shoal-token" content="abc123">"#));
        assert!(!page.contains("{data}") && !page.contains("{policy}"));
    }

    #[test]
    fn the_page_takes_nothing_from_elsewhere() {
        let page = live("");
        for word in ["http://", "https://", "@import", "url(", "innerHTML"] {
            assert!(!page.contains(word), "{word}");
        }
    }
}
