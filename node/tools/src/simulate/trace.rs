//! The `--trace` output: one line of JSON per event.

use std::fmt::Write as _;

use shoal_simworld::TimedEvent;

/// Formats an event as `{"at":22.05,"what":"failed","nodes":["10.0.0.1"],"text":""}`, where `at` is
/// the virtual time in seconds.
pub(super) fn line(moment: &TimedEvent) -> String {
    let TimedEvent { at, what } = moment;
    let nodes: Vec<String> = what
        .hosts()
        .iter()
        .map(|host| format!("\"{host}\""))
        .collect();
    format!(
        "{{\"at\":{}.{:06},\"what\":\"{}\",\"nodes\":[{}],\"text\":{}}}",
        at.as_secs(),
        at.subsec_micros(),
        what.name(),
        nodes.join(","),
        quoted(&what.text()),
    )
}

/// Quotes a JSON string. Unlike `serde_json`, writes every control character as `\uXXXX`.
fn quoted(text: &str) -> String {
    let mut quoted = String::from('"');
    for char in text.chars() {
        match char {
            '"' => quoted.push_str("\\\""),
            '\\' => quoted.push_str("\\\\"),
            char if char.is_control() => {
                // Four hex digits are enough, because all control characters are below U+10000.
                let _ = write!(quoted, "\\u{:04x}", u32::from(char));
            }
            char => quoted.push(char),
        }
    }
    quoted.push('"');
    quoted
}

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use shoal_simnet::HostId;
    use shoal_simworld::ScenarioEvent;

    use super::*;

    #[test]
    fn event_is_formatted_as_one_json_line() {
        let noted = TimedEvent {
            at: Duration::from_micros(22_050_000),
            what: ScenarioEvent::Noted(HostId(0), "said \"no\"\n\\o/ ü".into()),
        };
        let expected = r#"{"at":22.050000,"what":"noted","nodes":["10.0.0.1"],"text":"said \"no\"\u000a\\o/ ü"}"#;
        assert_eq!(line(&noted), expected);
        let failed = TimedEvent {
            at: Duration::from_secs(1),
            what: ScenarioEvent::Failed(vec![HostId(0), HostId(2)]),
        };
        let expected =
            r#"{"at":1.000000,"what":"failed","nodes":["10.0.0.1","10.0.0.3"],"text":""}"#;
        assert_eq!(line(&failed), expected);
    }
}
