//! Parsing of the redis-server command line: `[redis.conf] [-] [--option value …]`.
//!
//! Each `--option value` becomes a configuration line with quoted values, which is appended to the
//! text of the file. Errors and precedence therefore work as they do within a file.
//!
//! The argument after an option name is the option's value, even if it starts with `--`. The
//! exception is `--save`, which means `save ""` if no value follows.

use std::borrow::Cow;
use std::fmt;

use crate::line::{quote, split_args};
use crate::text::read_text;

/// A parsed server command line.
#[derive(Clone, Default, Eq, PartialEq)]
pub struct CommandLine {
    /// The path of the configuration file.
    pub file: Option<Vec<u8>>,
    /// Whether to read additional configuration from standard input.
    pub stdin: bool,
    /// The `--option value` arguments, converted to lines of redis.conf.
    options: Vec<u8>,
    /// Whether the command line had any arguments.
    has_arguments: bool,
}

impl fmt::Debug for CommandLine {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        // The options are omitted, because they can contain passwords.
        f.debug_struct("CommandLine")
            .field("file", &self.file.as_deref().map(String::from_utf8_lossy))
            .field("stdin", &self.stdin)
            .finish_non_exhaustive()
    }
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
    pub fn parse(args: &[Vec<u8>]) -> Self {
        let mut line = Self {
            has_arguments: !args.is_empty(),
            ..Self::default()
        };
        let mut rest = args;
        if let Some((first, others)) = args.split_first()
            && first.first().is_some_and(|byte| *byte != b'-')
        {
            line.file = Some(first.clone());
            rest = others;
        }
        let mut name_has_value = true;
        for (index, arg) in rest.iter().enumerate() {
            let first_or_last = (index == 0 && line.file.is_none()) || index + 1 == rest.len();
            if arg == b"-" && first_or_last {
                line.stdin = true;
            } else if name_has_value && arg.starts_with(b"--") {
                name_has_value = line.start_option(arg, rest.get(index + 1));
            } else {
                quote(arg, &mut line.options);
                line.options.push(b' ');
                name_has_value = true;
            }
        }
        line
    }

    /// Starts a configuration line for the command-line option `arg`, such as `--port`.
    ///
    /// Returns `true` if the next argument may start another option. Returns `false` if the next
    /// argument is this option's value, even if it starts with `--`.
    fn start_option(&mut self, arg: &[u8], next: Option<&Vec<u8>>) -> bool {
        if !self.options.is_empty() {
            self.options.push(b'\n');
        }
        self.options
            .extend_from_slice(arg.get(2..).unwrap_or_default());
        self.options.push(b' ');
        // A single argument such as `"--port 7000"` already includes its value.
        if split_args(arg).is_none_or(|args| args.len() != 1) {
            return true;
        }
        let next_is_option = next.is_some_and(|next| next.starts_with(b"--"));
        if arg.eq_ignore_ascii_case(b"--save") && (next_is_option || next.is_none()) {
            self.options.extend_from_slice(b"\"\"");
            return next_is_option;
        }
        arg.eq_ignore_ascii_case(b"--sentinel") && next_is_option
    }

    /// Concatenates the file, standard input and the command-line options into one configuration
    /// text.
    ///
    /// The file and standard input are each converted to UTF-8 with [`read_text`]. If that fails,
    /// the bytes are left unchanged, so that [`Config::load`](crate::Config::load) reports the
    /// error.
    #[must_use]
    pub fn compose(&self, file: &[u8], stdin: &[u8]) -> Vec<u8> {
        let plain = |part| read_text(part).unwrap_or(Cow::Borrowed(part));
        let mut text = [plain(file), plain(stdin)].concat();
        if self.has_arguments {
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
        let args: Vec<Vec<u8>> = line.split(' ').map(Into::into).collect();
        String::from_utf8(CommandLine::parse(&args).options).unwrap()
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
    fn save_option_without_value_means_empty_value() {
        assert_eq!(options("--save --port 1"), "save \"\"\nport \"1\" ");
        assert_eq!(options("--port 1 --save"), "port \"1\" \nsave \"\"");
        assert_eq!(options("--save 900 1"), "save \"900\" \"1\" ");
    }

    #[test]
    fn option_name_and_value_in_one_argument_are_accepted() {
        let args = [
            b"--port 6380".to_vec(),
            b"--save".to_vec(),
            b"3600 1".to_vec(),
        ];
        assert_eq!(
            CommandLine::parse(&args).options,
            b"port 6380 \nsave \"3600 1\" "
        );
    }

    #[test]
    fn dash_as_first_or_last_argument_selects_stdin() {
        for args in [
            vec!["-"],
            vec!["a.conf", "-"],
            vec!["-", "--port", "1"],
            vec!["--port", "1", "-"],
        ] {
            let args: Vec<Vec<u8>> = args.into_iter().map(Into::into).collect();
            assert!(CommandLine::parse(&args).stdin, "{args:?}");
        }
        let args: Vec<Vec<u8>> = ["--port", "-", "1"].map(Into::into).to_vec();
        assert!(!CommandLine::parse(&args).stdin);
    }
}
