//! A JSON tokenizer that is as lenient as cjson and uses its token names in errors.

use std::borrow::Cow;

use shoal_resp::parse_double_prefix;

#[derive(Clone, Debug, PartialEq)]
pub(super) enum Token<'a> {
    ObjectBegin,
    ObjectEnd,
    ArrayBegin,
    ArrayEnd,
    String(Cow<'a, [u8]>),
    Number(f64),
    Boolean(bool),
    Null,
    Colon,
    Comma,
    End,
    Error(&'static str),
}

impl Token<'_> {
    pub(super) const fn name(&self) -> &'static str {
        match self {
            Self::ObjectBegin => "T_OBJ_BEGIN",
            Self::ObjectEnd => "T_OBJ_END",
            Self::ArrayBegin => "T_ARR_BEGIN",
            Self::ArrayEnd => "T_ARR_END",
            Self::String(_) => "T_STRING",
            Self::Number(_) => "T_NUMBER",
            Self::Boolean(_) => "T_BOOLEAN",
            Self::Null => "T_NULL",
            Self::Colon => "T_COLON",
            Self::Comma => "T_COMMA",
            Self::End => "T_END",
            Self::Error(text) => text,
        }
    }
}

pub(super) struct Tokens<'a> {
    text: &'a [u8],
    /// The offset of the next byte to read.
    pub(super) at: usize,
    /// The offset of the last token, or of the error within it.
    pub(super) token_at: usize,
    lenient: bool,
}

impl<'a> Tokens<'a> {
    /// Creates a tokenizer. If `lenient` is set, it accepts any number that C's `strtod` accepts.
    pub(super) const fn new(text: &'a [u8], lenient: bool) -> Self {
        Self {
            text,
            at: 0,
            token_at: 0,
            lenient,
        }
    }

    fn peek(&self, ahead: usize) -> u8 {
        // Emulate the NUL terminator of a C string.
        self.text.get(self.at + ahead).copied().unwrap_or(0)
    }

    fn rest(&self) -> &'a [u8] {
        self.text.get(self.at..).unwrap_or_default()
    }

    pub(super) fn next(&mut self) -> Token<'a> {
        while matches!(self.peek(0), b' ' | b'\t' | b'\n' | b'\r') {
            self.at += 1;
        }
        self.token_at = self.at;
        let single = match self.peek(0) {
            b'{' => Token::ObjectBegin,
            b'}' => Token::ObjectEnd,
            b'[' => Token::ArrayBegin,
            b']' => Token::ArrayEnd,
            b',' => Token::Comma,
            b':' => Token::Colon,
            0 => return Token::End,
            b'"' => return self.string(),
            b'-' | b'0'..=b'9' => return self.number(),
            b'f' | b'i' | b'I' | b'n' | b'N' | b't' | b'+' => return self.word(),
            _ => return self.error("invalid token"),
        };
        self.at += 1;
        single
    }

    fn error(&mut self, text: &'static str) -> Token<'a> {
        self.token_at = self.at;
        Token::Error(text)
    }

    fn word(&mut self) -> Token<'a> {
        for (word, token) in [
            ("true", Token::Boolean(true)),
            ("false", Token::Boolean(false)),
            ("null", Token::Null),
        ] {
            if self.rest().starts_with(word.as_bytes()) {
                self.at += word.len();
                return token;
            }
        }
        if self.lenient && self.is_invalid_number() {
            return self.any_number();
        }
        self.error("invalid token")
    }

    fn number(&mut self) -> Token<'a> {
        if !self.lenient && self.is_invalid_number() {
            return self.error("invalid number");
        }
        self.any_number()
    }

    fn any_number(&mut self) -> Token<'a> {
        match parse_double_prefix(self.rest()) {
            Some(number) => {
                self.at += number.len;
                Token::Number(number.value)
            }
            None => self.error("invalid number"),
        }
    }

    /// Returns whether the input starts with a number that `strtod` accepts but JSON forbids.
    fn is_invalid_number(&self) -> bool {
        if self.peek(0) == b'+' {
            return true;
        }
        let ahead = usize::from(self.peek(0) == b'-');
        match self.peek(ahead) {
            b'0' => matches!(self.peek(ahead + 1), b'x' | b'X' | b'0'..=b'9'),
            byte if byte <= b'9' => false,
            _ => {
                let rest = self.rest().get(ahead..ahead + 3).unwrap_or_default();
                rest.eq_ignore_ascii_case(b"inf") || rest.eq_ignore_ascii_case(b"nan")
            }
        }
    }

    fn string(&mut self) -> Token<'a> {
        self.at += 1;
        // The bytes before the first escape need no copy.
        let rest = self.rest();
        let len = memchr::memchr3(b'"', b'\\', 0, rest).unwrap_or(rest.len());
        let mut out = Cow::Borrowed(&rest[..len]);
        self.at += len;
        loop {
            match self.peek(0) {
                b'"' => break,
                0 => return self.error("unexpected end of string"),
                b'\\' => {
                    if let Err(text) = self.escape(out.to_mut()) {
                        return self.error(text);
                    }
                }
                byte => {
                    out.to_mut().push(byte);
                    self.at += 1;
                }
            }
        }
        self.at += 1;
        Token::String(out)
    }

    fn escape(&mut self, out: &mut Vec<u8>) -> Result<(), &'static str> {
        let byte = match self.peek(1) {
            byte @ (b'"' | b'\\' | b'/') => byte,
            b'b' => 8,
            b't' => b'\t',
            b'n' => b'\n',
            b'f' => 12,
            b'r' => b'\r',
            b'u' => {
                let (code, len) = self.unicode().ok_or("invalid unicode escape code")?;
                push_utf8(out, code);
                self.at += len;
                return Ok(());
            }
            _ => return Err("invalid escape code"),
        };
        out.push(byte);
        self.at += 2;
        Ok(())
    }

    /// Parses a `\u` escape. Returns the code point and the length of the escape in bytes.
    fn unicode(&self) -> Option<(u32, usize)> {
        let first = self.four_digits(2)?;
        if first & 0xf800 != 0xd800 {
            return Some((first, 6));
        }
        // A surrogate pair: the high surrogate must be followed by a low one.
        if first & 0x400 != 0 || self.peek(6) != b'\\' || self.peek(7) != b'u' {
            return None;
        }
        let second = self.four_digits(8)?;
        let low = second & 0xfc00 == 0xdc00;
        low.then_some((0x10000 + ((first & 0x3ff) << 10 | second & 0x3ff), 12))
    }

    fn four_digits(&self, ahead: usize) -> Option<u32> {
        (0..4).try_fold(0, |code, index| {
            let digit = (self.peek(ahead + index) as char).to_digit(16)?;
            Some(code << 4 | digit)
        })
    }
}

fn push_utf8(out: &mut Vec<u8>, code: u32) {
    if let Some(known) = char::from_u32(code) {
        let mut bytes = [0; 4];
        out.extend_from_slice(known.encode_utf8(&mut bytes).as_bytes());
    }
}
