//! The user's lines of redis.conf.

use shoal_acl::{Policy, Users};
use shoal_config::options::{self, Id};
use shoal_config::{Config, FatalError, Host, split_args};

use crate::{Error, ErrorKind, Extensions};

const NO_FILES: &str = "no such file, because a test cluster has no real files; pass the file's \
    lines to Builder::config";

/// The texts of the calls of [`Builder::config`](crate::Builder::config).
#[derive(Clone, Debug, Default)]
pub(crate) struct UserConfig {
    calls: Vec<String>,
}

impl UserConfig {
    pub(crate) fn push(&mut self, lines: &str) {
        self.calls.push(lines.to_owned());
    }

    pub(crate) fn text(&self) -> String {
        self.calls.join("\n")
    }

    /// Loads the text on top of the lines `base`, which do not count in line numbers.
    pub(crate) fn parse(&self, base: &str, extensions: &Extensions) -> Result<Config, Error> {
        let mut config = Config::new();
        for text in [base, &self.text()] {
            let result = config.load(None, text.as_bytes(), &mut NoFiles { extensions });
            result.map_err(|error| self.load_error(error))?;
        }
        for file in [options::ACLFILE, options::SENTINEL_ACLFILE] {
            if config.read(file).is_some() {
                return Err(self.option_error(file.id(), NO_FILES));
            }
        }
        Ok(config)
    }

    /// Returns the position of the last line that sets `option`, such as "line 2".
    pub(crate) fn position_of(&self, option: Id) -> Option<String> {
        let sets_option = |name: &[u8]| options::find(name).is_some_and(|(it, _)| it.id == option);
        let (index, _) = self.names().filter(|(_, name)| sets_option(name)).last()?;
        Some(self.position(index))
    }

    /// Returns an error about the line that sets `option`.
    pub(crate) fn option_error(&self, option: Id, reason: &str) -> Error {
        invalid(self.position_of(option), reason)
    }

    fn load_error(&self, error: FatalError) -> Error {
        match error {
            FatalError::AtLine { line, text, reason } => {
                let position = self.position(line.saturating_sub(1));
                invalid(Some(position), &format!("'{text}': {reason}"))
            }
            FatalError::Whole { reason } => invalid(None, &reason),
            FatalError::CannotOpen { reason, .. } => {
                let mut names = self.names();
                let include = names.find(|(_, name)| name.eq_ignore_ascii_case(b"include"));
                invalid(include.map(|(index, _)| self.position(index)), &reason)
            }
        }
    }

    /// Returns the first word of each line, with the line's index in [`Self::text`].
    fn names(&self) -> impl Iterator<Item = (usize, Vec<u8>)> {
        let lines = self.calls.iter().flat_map(|text| text.split('\n'));
        lines.enumerate().filter_map(|(index, line)| {
            let word = line.split_whitespace().next()?;
            Some((index, split_args(word.as_bytes())?.pop()?))
        })
    }

    /// Describes the line with `index` in [`Self::text`] by its number within its own call.
    fn position(&self, mut index: usize) -> String {
        if self.calls.len() > 1 {
            for (call, text) in (1..).zip(&self.calls) {
                match index.checked_sub(text.split('\n').count()) {
                    Some(rest) => index = rest,
                    None => return format!("line {} of config call {call}", index + 1),
                }
            }
        }
        format!("line {}", index + 1)
    }
}

fn invalid(position: Option<String>, reason: &str) -> Error {
    let at = position.map(|it| format!(" at {it}")).unwrap_or_default();
    ErrorKind::InvalidInput.error(format!("invalid configuration{at}: {reason}"))
}

struct NoFiles<'a> {
    /// The extensions whose commands and categories a `user` line may name.
    extensions: &'a Extensions,
}

impl Host for NoFiles<'_> {
    fn read(&mut self, _: &[u8]) -> Result<Vec<u8>, String> {
        Err(NO_FILES.into())
    }

    fn change_dir(&mut self, path: &[u8]) -> Result<Vec<u8>, String> {
        Ok(path.to_vec())
    }

    fn check_user(&self, args: &[Vec<u8>]) -> Result<(), (usize, String)> {
        // Skip `user` and the username.
        let rules: Vec<&[u8]> = args.iter().skip(2).map(Vec::as_slice).collect();
        // Unlike `Users::check_rules`, this also rejects the name of an unknown command.
        let mut users = Users::with_catalog(Policy::default(), self.extensions.catalog());
        let result = users.set(b"user", &rules);
        result.map(drop).map_err(|error| (1, error.to_string()))
    }
}
