//! The dashboard's self-contained HTML page. It displays [`shoal_observer`] messages, either live
//! from `/feed` or from an embedded recording.

use std::sync::LazyLock;

use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use sha2::{Digest, Sha256};

use super::settings::Settings;

const TEMPLATE: &str = include_str!("page/page.html");
const STYLE: &str = concat!(
    include_str!("page/page.css"),
    include_str!("page/views/views.css")
);
/// All scripts, in dependency order.
const SCRIPT: &str = concat!(
    include_str!("page/words.js"),
    include_str!("page/dom.js"),
    include_str!("page/cluster.js"),
    include_str!("page/findings.js"),
    include_str!("page/slots.js"),
    include_str!("page/events.js"),
    include_str!("page/views/dialog.js"),
    include_str!("page/views/operations.js"),
    include_str!("page/views/activity.js"),
    include_str!("page/views/autopilot.js"),
    include_str!("page/views/node-panel.js"),
    include_str!("page/views/topology.js"),
    include_str!("page/views/overview.js"),
    include_str!("page/views/time-chart.js"),
    include_str!("page/views/metrics.js"),
    include_str!("page/views/command-log.js"),
    include_str!("page/rehearsal.js"),
    include_str!("page/player.js"),
    include_str!("page/page.js"),
);

/// The dashboard's HTML, split at the `{data}` placeholder, where the access token or a recorded
/// simulation is inserted.
static DOCUMENT: LazyLock<(String, String)> = LazyLock::new(|| {
    let document = TEMPLATE.replacen("{policy}", &POLICY, 1);
    let document = document.replacen("{style}", STYLE, 1);
    let (before, after) = document.split_once("{data}").unwrap_or((&document, ""));
    (before.to_owned(), after.replacen("{script}", SCRIPT, 1))
});

/// The page's `Content-Security-Policy`, which allows only the page's own script and style sheet.
/// The policy prevents script injection even if text from a node is mistakenly rendered as HTML.
pub(crate) static POLICY: LazyLock<String> = LazyLock::new(|| {
    let hash = |text: &str| format!("'sha256-{}'", STANDARD.encode(Sha256::digest(text)));
    format!(
        "default-src 'none'; script-src {}; style-src {}; connect-src 'self'; base-uri 'none'; form-action 'none'",
        hash(SCRIPT),
        hash(STYLE),
    )
});

/// Returns the HTML of the dashboard for a live cluster. The page embeds `token`, which must be
/// alphanumeric, and sends it with every request.
pub(super) fn live(token: &str, settings: &Settings) -> String {
    let (before, after) = &*DOCUMENT;
    let settings = json(settings);
    format!(
        "{before}<meta name=\"shoal-token\" content=\"{token}\">\
         <script type=\"application/json\" id=\"settings\">{settings}</script>{after}"
    )
}

/// Serializes `value` for embedding in HTML. Escapes `<`, which could close the script element.
pub(crate) fn json(value: &impl serde::Serialize) -> String {
    // Serializing strings and messages cannot fail.
    let json = serde_json::to_string(value).unwrap_or_default();
    json.replace('<', "\\u003c")
}

/// Returns the HTML that goes before and after the recorded messages of a simulation. The caller
/// writes JSON of the form `{"messages":[…]}` in between. The JSON must not contain `<`, which
/// could close the enclosing script element.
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

    /// Returns the text between the tags `open` and `close`.
    fn inside<'a>(document: &'a str, open: &str, close: &str) -> &'a str {
        let (_, rest) = document.split_once(open).unwrap_or_default();
        rest.split_once(close).unwrap_or_default().0
    }

    #[test]
    fn csp_contains_hashes_of_embedded_script_and_style() {
        let page = live("abc123", &Settings::default());
        for (open, close) in [("<script>", "</script>"), ("<style>", "</style>")] {
            let text = inside(&page, open, close);
            assert!(text.len() > 1000, "{open} is missing or too short");
            let hash = STANDARD.encode(Sha256::digest(text));
            assert!(POLICY.contains(&hash), "{open}");
        }
        assert!(page.contains(r#"<meta name="shoal-token" content="abc123">"#));
        assert!(!page.contains("{data}") && !page.contains("{policy}"));
    }

    #[test]
    fn page_loads_no_external_resources() {
        let page = live("", &Settings::default());
        for word in ["http://", "https://", "@import", "url(", "innerHTML"] {
            assert!(!page.contains(word), "{word}");
        }
    }
}
