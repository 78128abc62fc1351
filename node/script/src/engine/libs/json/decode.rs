//! The JSON parser behind `cjson.decode`.

use super::ARRAY_MARK;
use super::settings::Settings;
use super::token::{Token, Tokens};
use crate::engine::libs::arguments::{check_growth, fail};
use crate::engine::stack::{Failure, Outcome, Stack};

/// Hard limit on nesting, regardless of `decode_max_depth`, because the parser is recursive. Each
/// level also takes two of the 8000 values that fit on the Lua stack.
const DEPTH_MAX: i64 = 1_000;

/// Pushes the decoded value onto the stack, which must be empty.
pub(super) fn decode(stack: &mut Stack, settings: Settings, text: &[u8]) -> Outcome {
    if matches!(text, [0, _, ..] | [_, 0, ..]) {
        return Err(fail("JSON parser does not support UTF-16 or UTF-32"));
    }
    let mut reader = Reader {
        stack,
        depth_max: settings.decode_depth.min(DEPTH_MAX),
        depth: 0,
        marks_arrays: settings.mark_arrays,
        tokens: Tokens::new(text, settings.decode_invalid),
    };
    let first = reader.tokens.next();
    reader.value(first)?;
    match reader.tokens.next() {
        Token::End => Ok(()),
        other => Err(reader.unexpected("the end", &other)),
    }
}

struct Reader<'a> {
    stack: &'a mut Stack,
    depth_max: i64,
    depth: i64,
    marks_arrays: bool,
    tokens: Tokens<'a>,
}

impl Reader<'_> {
    fn value(&mut self, token: Token<'_>) -> Outcome {
        match token {
            Token::String(text) => self.stack.push_text(&text),
            Token::Number(number) => self.stack.push_number(number),
            Token::Boolean(value) => self.stack.push_boolean(value),
            Token::Null => self.stack.push_null(),
            Token::ObjectBegin => self.object()?,
            Token::ArrayBegin => self.array()?,
            other => return Err(self.unexpected("value", &other)),
        }
        Ok(())
    }

    fn object(&mut self) -> Outcome {
        self.descend()?;
        let mut len = 0;
        let mut token = self.tokens.next();
        // Room for more than the first field would change the order in which `pairs` visits them.
        self.stack.push_table(0, (token != Token::ObjectEnd).into());
        while token != Token::ObjectEnd {
            let Token::String(key) = token else {
                return Err(self.unexpected("object key string", &token));
            };
            len += 1;
            check_growth(len)?;
            self.stack.push_text(&key);
            match self.tokens.next() {
                Token::Colon => {}
                other => return Err(self.unexpected("colon", &other)),
            }
            let first = self.tokens.next();
            self.value(first)?;
            self.stack.set_pair();
            token = match self.tokens.next() {
                Token::ObjectEnd => break,
                Token::Comma => self.tokens.next(),
                other => return Err(self.unexpected("comma or object end", &other)),
            };
            // A comma must be followed by a key.
            if token == Token::ObjectEnd {
                return Err(self.unexpected("object key string", &token));
            }
        }
        self.depth -= 1;
        Ok(())
    }

    fn array(&mut self) -> Outcome {
        self.descend()?;
        let mut token = self.tokens.next();
        self.stack.push_table((token != Token::ArrayEnd).into(), 0);
        if self.marks_arrays {
            // Each array has its own metatable, so a script that changes one affects no other.
            self.stack.push_table(0, 1);
            self.stack.push_boolean(true);
            self.stack.set_field(ARRAY_MARK);
            self.stack.set_metatable();
        }
        if token == Token::ArrayEnd {
            self.depth -= 1;
            return Ok(());
        }
        for index in 1.. {
            check_growth(index)?;
            self.value(token)?;
            self.stack.set_element(index);
            token = match self.tokens.next() {
                Token::ArrayEnd => break,
                Token::Comma => self.tokens.next(),
                other => return Err(self.unexpected("comma or array end", &other)),
            };
        }
        self.depth -= 1;
        Ok(())
    }

    fn descend(&mut self) -> Outcome {
        self.depth += 1;
        if self.depth <= self.depth_max {
            return Ok(());
        }
        let text = format!(
            "Found too many nested data structures ({}) at character {}",
            self.depth, self.tokens.at
        );
        Err(fail(&text))
    }

    fn unexpected(&self, wanted: &str, found: &Token<'_>) -> Failure {
        let text = format!(
            "Expected {wanted} but found {} at character {}",
            found.name(),
            self.tokens.token_at + 1
        );
        fail(&text)
    }
}
