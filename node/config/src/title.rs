//! The process title (`proc-title-template`): text with variables in braces, where `{{` stands for a brace.

use crate::config::Config;
use crate::options::{self, Id};

/// What a title may mention.
#[derive(Clone, Copy, Debug, Eq, PartialEq)]
enum Variable {
    Title,
    ListenAddr,
    ServerMode,
    Port,
    TlsPort,
    Unixsocket,
    ConfigFile,
}

impl Variable {
    const NAMES: [(&'static [u8], Self); 7] = [
        (b"title", Self::Title),
        (b"listen-addr", Self::ListenAddr),
        (b"server-mode", Self::ServerMode),
        (b"port", Self::Port),
        (b"tls-port", Self::TlsPort),
        (b"unixsocket", Self::Unixsocket),
        (b"config-file", Self::ConfigFile),
    ];

    fn called(name: &[u8]) -> Option<Self> {
        let known = Self::NAMES.iter().find(|(known, _)| *known == name);
        known.map(|(_, variable)| *variable)
    }

    const fn may_be_empty(self) -> bool {
        matches!(self, Self::Title | Self::ServerMode | Self::Unixsocket)
    }
}

#[derive(Debug, Eq, PartialEq)]
enum Part<'a> {
    Text(&'a [u8]),
    Variable(Variable),
}

/// The parts of a template; `None` if a brace stays open or holds no variable.
fn parts(template: &[u8]) -> Option<Vec<Part<'_>>> {
    let mut parts = Vec::new();
    let mut rest = template;
    while let Some((text, behind)) = split_at_byte(rest, b'{') {
        parts.push(Part::Text(text));
        rest = match behind.strip_prefix(b"{") {
            Some(after) => {
                parts.push(Part::Text(b"{"));
                after
            }
            None => {
                let (name, after) = split_at_byte(behind, b'}')?;
                parts.push(Part::Variable(Variable::called(name)?));
                after
            }
        };
    }
    parts.push(Part::Text(rest));
    Some(parts)
}

fn split_at_byte(text: &[u8], byte: u8) -> Option<(&[u8], &[u8])> {
    let at = text.iter().position(|other| *other == byte)?;
    Some((text.get(..at)?, text.get(at + 1..)?))
}

/// Whether a template can be read and always gives some title.
pub(crate) fn is_title(template: &[u8]) -> bool {
    let shows = |part: &Part<'_>| match part {
        Part::Text(text) => text.iter().any(|byte| *byte != b' '),
        Part::Variable(variable) => !variable.may_be_empty(),
    };
    parts(template).is_some_and(|parts| parts.iter().any(shows))
}

/// See [`Config::proc_title`].
pub(crate) fn title(config: &Config, program: &[u8], file: Option<&[u8]>) -> Option<Vec<u8>> {
    if !config.read(options::SET_PROC_TITLE) {
        return None;
    }
    let mut title = Vec::new();
    for part in parts(config.raw(Id::PROC_TITLE_TEMPLATE).bytes()?)? {
        match part {
            Part::Text(text) => title.extend(text),
            Part::Variable(Variable::Title) => title.extend(program),
            Part::Variable(Variable::ConfigFile) => title.extend(file.unwrap_or(b"-")),
            Part::Variable(variable) => title.extend(value_of(variable, config)),
        }
    }
    Some(title.trim_ascii().to_vec())
}

fn value_of(variable: Variable, config: &Config) -> Vec<u8> {
    let port = match config.port() {
        0 => config.tls_port(),
        port => port,
    };
    match variable {
        Variable::ListenAddr if port != 0 => {
            let bind = config.bind();
            let address = bind.first().map_or("*", String::as_str);
            format!("{address}:{port}").into_bytes()
        }
        Variable::ListenAddr => [b"unixsocket:", &*config.display(Id::UNIXSOCKET)].concat(),
        Variable::ServerMode if config.cluster_enabled() => b"[cluster]".to_vec(),
        Variable::Port => config.port().to_string().into_bytes(),
        Variable::TlsPort => config.tls_port().to_string().into_bytes(),
        Variable::Unixsocket => config.display(Id::UNIXSOCKET),
        Variable::ServerMode | Variable::Title | Variable::ConfigFile => Vec::new(),
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::set::SetContext;

    #[test]
    fn templates_know_their_variables_and_are_never_empty() {
        for good in [
            "TEST {title} {listen-addr} {port} {tls-port} {unixsocket} {config-file}",
            "{title}{port}",
            "{{title}",
            "a}",
            "{title}}",
            " a ",
        ] {
            assert!(is_title(good.as_bytes()), "{good}");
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
            assert!(!is_title(bad.as_bytes()), "{bad}");
        }
    }

    #[test]
    fn variables_get_their_values() {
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
