//! The process title (`proc-title-template`): text with `{variables}`, where `{{` escapes a brace.

use crate::config::Config;
use crate::options::{self, Id};

/// Replaces each variable with its value. Returns `None` if a brace is not closed, or if `value_of`
/// returns `None` for a variable.
fn expand(template: &[u8], value_of: impl Fn(&[u8]) -> Option<Vec<u8>>) -> Option<Vec<u8>> {
    let mut title = Vec::new();
    let mut rest = template;
    while let Some((text, after_brace)) = split_at_byte(rest, b'{') {
        let (value, after) = match after_brace.strip_prefix(b"{") {
            Some(after) => (b"{".to_vec(), after),
            None => {
                let (name, after) = split_at_byte(after_brace, b'}')?;
                (value_of(name)?, after)
            }
        };
        title.extend([text, &value].concat());
        rest = after;
    }
    title.extend(rest);
    Some(title)
}

fn split_at_byte(text: &[u8], byte: u8) -> Option<(&[u8], &[u8])> {
    let at = text.iter().position(|other| *other == byte)?;
    Some((text.get(..at)?, text.get(at + 1..)?))
}

/// Returns whether a `proc-title-template` is well formed and can never expand to a blank process
/// title.
pub(crate) fn is_valid_template(template: &[u8]) -> bool {
    let shortest = expand(template, |name| match name {
        b"title" | b"server-mode" | b"unixsocket" => Some(Vec::new()),
        b"listen-addr" | b"port" | b"tls-port" | b"config-file" => Some(b"-".to_vec()),
        _ => None,
    });
    shortest.is_some_and(|title| title.iter().any(|byte| *byte != b' '))
}

pub(crate) fn title(config: &Config, program: &[u8], file: Option<&[u8]>) -> Option<Vec<u8>> {
    if !config.read(options::SET_PROC_TITLE) {
        return None;
    }
    let title = expand(config.raw(Id::PROC_TITLE_TEMPLATE).bytes()?, |name| {
        Some(match name {
            b"title" => program.to_vec(),
            b"listen-addr" => listen_addr(config),
            b"server-mode" if config.cluster_enabled() => b"[cluster]".to_vec(),
            b"server-mode" => Vec::new(),
            b"port" => config.display(Id::PORT),
            b"tls-port" => config.display(Id::TLS_PORT),
            b"unixsocket" => config.display(Id::UNIXSOCKET),
            b"config-file" => file.unwrap_or(b"-").to_vec(),
            _ => return None,
        })
    })?;
    Some(title.trim_ascii().to_vec())
}

fn listen_addr(config: &Config) -> Vec<u8> {
    let port = match (config.port(), config.tls_port()) {
        (0, 0) => return [b"unixsocket:", &*config.display(Id::UNIXSOCKET)].concat(),
        (0, port) | (port, _) => port,
    };
    let bind = config.bind();
    let address = bind.first().map_or("*", String::as_str);
    format!("{address}:{port}").into_bytes()
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::set::SetContext;

    #[test]
    fn proc_title_template_with_an_unknown_variable_or_a_blank_result_is_invalid() {
        for good in [
            "TEST {title} {listen-addr} {port} {tls-port} {unixsocket} {config-file}",
            "{title}{port}",
            "{{title}",
            "a}",
            "{title}}",
            " a ",
        ] {
            assert!(is_valid_template(good.as_bytes()), "{good}");
        }
        for bad in [
            "",
            "  ",
            "{nope}",
            "{}",
            "{ title}",
            "{title",
            "{title} ",
            "{unixsocket} {server-mode}",
        ] {
            assert!(!is_valid_template(bad.as_bytes()), "{bad}");
        }
    }

    #[test]
    fn process_title_replaces_template_variables_with_option_values() {
        let mut config = Config::new();
        let mut title = |template: &str, options: &[(&[u8], &[u8])]| {
            let template: (&[u8], &[u8]) = (b"proc-title-template", template.as_bytes());
            let options = [options, &[template]].concat();
            config.update(&options, SetContext::default()).unwrap();
            let title = config.proc_title(b"shoal", Some(b"/etc/a.conf")).unwrap();
            String::from_utf8(title).unwrap()
        };
        assert_eq!(
            title("{title} {listen-addr}  {server-mode}x ", &[]),
            "shoal *:6379  x"
        );
        assert_eq!(
            title(
                "{{{title}}: {port}/{tls-port} {config-file}",
                &[(b"port", b"0")]
            ),
            "{shoal}: 0/0 /etc/a.conf"
        );
        assert_eq!(
            title(
                "{listen-addr}",
                &[(b"bind", b"::1 127.0.0.1"), (b"port", b"1")]
            ),
            "::1:1"
        );
    }
}
