//! The command line of redis-server: `[redis.conf] [-] [--option value …]`.
//!
//! Options are converted to configuration lines with quoted values and appended to the file, so
//! they follow its rules for errors and precedence. An argument right after an option name is a
//! value even if it starts with `--`, except that a bare `--save` means `save ""`.

use std::borrow::Cow;

use crate::line::{quote, split_words};
use crate::text::read_text;

/// A parsed server command line.
#[derive(Clone, Debug, Default, Eq, PartialEq)]
pub struct CommandLine {
    /// The path of the configuration file.
    pub file: Option<Vec<u8>>,
    /// Whether to read additional configuration from standard input.
    pub stdin: bool,
    /// The options as lines of redis.conf.
    options: Vec<u8>,
    /// Whether the command line had any arguments.
    given: bool,
}

impl CommandLine {
    /// Parses the arguments that follow the program name.
    ///
    /// ```
    /// use shoal_config::CommandLine;
    ///
    /// let words: Vec<Vec<u8>> = ["redis.conf", "--port", "7000"].map(Into::into).to_vec();
    /// let line = CommandLine::parse(&words);
    /// assert_eq!(line.file.as_deref(), Some(&b"redis.conf"[..]));
    /// assert_eq!(line.compose(b"port 1\n", b""), b"port 1\n\nport \"7000\" ");
    /// ```
    #[must_use]
    pub fn parse(words: &[Vec<u8>]) -> Self {
        let mut line = Self {
            given: !words.is_empty(),
            ..Self::default()
        };
        let mut rest = words;
        if let Some((first, others)) = words.split_first()
            && first.first().is_some_and(|byte| *byte != b'-')
        {
            line.file = Some(first.clone());
            rest = others;
        }
        let mut name_has_value = true;
        for (index, word) in rest.iter().enumerate() {
            let first_or_last = (index == 0 && line.file.is_none()) || index + 1 == rest.len();
            if word == b"-" && first_or_last {
                line.stdin = true;
            } else if name_has_value && word.starts_with(b"--") {
                name_has_value = line.option_name(word, rest.get(index + 1));
            } else {
                quote(word, &mut line.options);
                line.options.push(b' ');
                name_has_value = true;
            }
        }
        line
    }

    /// Starts the line for an option. Returns whether a following `--name` is another option.
    fn option_name(&mut self, word: &[u8], next: Option<&Vec<u8>>) -> bool {
        if !self.options.is_empty() {
            self.options.push(b'\n');
        }
        self.options
            .extend_from_slice(word.get(2..).unwrap_or_default());
        self.options.push(b' ');
        // A single argument such as `"--port 7000"` already includes its value.
        if split_words(word).is_none_or(|words| words.len() != 1) {
            return true;
        }
        let next_is_option = next.is_some_and(|next| next.starts_with(b"--"));
        if word.eq_ignore_ascii_case(b"--save") && (next_is_option || next.is_none()) {
            self.options.extend_from_slice(b"\"\"");
            return next_is_option;
        }
        word.eq_ignore_ascii_case(b"--sentinel") && next_is_option
    }

    /// Concatenates the file, standard input and the options into one configuration text.
    ///
    /// Each part is decoded separately. A part that cannot be decoded is left unchanged, so that
    /// [`Config::load`](crate::Config::load) rejects it.
    #[must_use]
    pub fn compose(&self, file: &[u8], stdin: &[u8]) -> Vec<u8> {
        let plain = |part| read_text(part).unwrap_or(Cow::Borrowed(part));
        let mut text = [plain(file), plain(stdin)].concat();
        if self.given {
            text.push(b'\n');
            text.extend_from_slice(&self.options);
        }
        text
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn options(line: &str) -> String {
        let words: Vec<Vec<u8>> = line.split(' ').map(Into::into).collect();
        String::from_utf8(CommandLine::parse(&words).options).unwrap()
    }

    #[test]
    fn options_accept_multiple_values_and_leading_dashes() {
        assert_eq!(
            options("--bind 127.0.0.1 ::1 --port 1"),
            "bind \"127.0.0.1\" \"::1\" \nport \"1\" "
        );
        assert_eq!(options("--port --port 1"), "port \"--port\" \"1\" ");
        assert_eq!(
            options("--proc-title-template --my--title--"),
            "proc-title-template \"--my--title--\" "
        );
    }

    #[test]
    fn bare_save_means_empty_value() {
        assert_eq!(options("--save --port 1"), "save \"\"\nport \"1\" ");
        assert_eq!(options("--port 1 --save"), "port \"1\" \nsave \"\"");
        assert_eq!(options("--save 900 1"), "save \"900\" \"1\" ");
    }

    #[test]
    fn name_and_value_may_share_one_argument() {
        let words = [
            b"--port 6380".to_vec(),
            b"--save".to_vec(),
            b"3600 1".to_vec(),
        ];
        assert_eq!(
            CommandLine::parse(&words).options,
            b"port 6380 \nsave \"3600 1\" "
        );
    }

    #[test]
    fn dash_as_first_or_last_argument_selects_stdin() {
        for words in [
            vec!["-"],
            vec!["a.conf", "-"],
            vec!["-", "--port", "1"],
            vec!["--port", "1", "-"],
        ] {
            let words: Vec<Vec<u8>> = words.into_iter().map(Into::into).collect();
            assert!(CommandLine::parse(&words).stdin, "{words:?}");
        }
        let words: Vec<Vec<u8>> = ["--port", "-", "1"].map(Into::into).to_vec();
        assert!(!CommandLine::parse(&words).stdin);
    }
}
