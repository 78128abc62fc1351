//! A tokenizer that splits lines at whitespace and tracks positions for errors.

use super::error::{NodesConfError, NodesConfErrorKind};

/// A substring of a line, with its position.
#[derive(Clone, Copy, Debug)]
pub(super) struct Token<'a> {
    pub(super) text: &'a str,
    line: usize,
    column: usize,
}

impl<'a> Token<'a> {
    pub(super) const fn error(self, kind: NodesConfErrorKind) -> NodesConfError {
        NodesConfError {
            line: self.line,
            column: Some(self.column),
            kind,
        }
    }

    pub(super) fn split(self, separator: char) -> impl Iterator<Item = Self> {
        let mut column = self.column;
        self.text.split(separator).map(move |text| {
            let token = Token {
                text,
                line: self.line,
                column,
            };
            column += text.len() + separator.len_utf8();
            token
        })
    }

    pub(super) fn number<N: core::str::FromStr>(self) -> Result<N, NodesConfError> {
        // `FromStr` accepts a leading plus, which no server writes.
        let plain = !self.text.starts_with('+');
        let number = self.text.parse().ok().filter(|_| plain);
        number.ok_or_else(|| self.error(NodesConfErrorKind::BadNumber))
    }
}

/// Splits `text` at whitespace. `line` is the line number for errors.
pub(super) fn tokens(text: &str, line: usize) -> impl Iterator<Item = Token<'_>> {
    let whole = Token {
        text,
        line,
        column: 1,
    };
    whole.split_white()
}

impl<'a> Token<'a> {
    fn split_white(self) -> impl Iterator<Item = Token<'a>> {
        let start = self.text.as_ptr() as usize;
        self.text.split_ascii_whitespace().map(move |text| {
            let offset = text.as_ptr() as usize - start;
            Token {
                text,
                line: self.line,
                column: self.column + offset,
            }
        })
    }
}
