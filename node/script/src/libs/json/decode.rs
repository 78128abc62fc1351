//! The JSON parser behind `cjson.decode`.

use mlua::{Lua, Result, Table, Value};

use super::settings::Settings;
use super::token::{Token, Tokens};
use crate::raise::fail;

/// Hard limit on nesting, regardless of `decode_max_depth`, because the parser is recursive.
const DEPTH_MAX: i64 = 1_000;

pub(super) fn decode(lua: &Lua, settings: Settings, text: &[u8]) -> Result<Value> {
    if matches!(text, [0, _, ..] | [_, 0, ..]) {
        return Err(fail(lua, "JSON parser does not support UTF-16 or UTF-32"));
    }
    let mut reader = Reader {
        lua,
        depth_max: settings.decode_depth.min(DEPTH_MAX),
        depth: 0,
        tokens: Tokens::new(text, settings.decode_invalid),
    };
    let first = reader.tokens.next();
    let value = reader.value(first)?;
    match reader.tokens.next() {
        Token::End => Ok(value),
        other => Err(reader.unexpected("the end", &other)),
    }
}

struct Reader<'a> {
    lua: &'a Lua,
    depth_max: i64,
    depth: i64,
    tokens: Tokens<'a>,
}

impl Reader<'_> {
    fn value(&mut self, token: Token) -> Result<Value> {
        Ok(match token {
            Token::String(text) => Value::String(self.lua.create_string(text)?),
            Token::Number(number) => Value::Number(number),
            Token::Boolean(value) => Value::Boolean(value),
            Token::Null => Value::NULL,
            Token::ObjectBegin => Value::Table(self.object()?),
            Token::ArrayBegin => Value::Table(self.array()?),
            other => return Err(self.unexpected("value", &other)),
        })
    }

    fn object(&mut self) -> Result<Table> {
        self.descend()?;
        let table = self.lua.create_table()?;
        let mut token = self.tokens.next();
        while token != Token::ObjectEnd {
            let Token::String(key) = token else {
                return Err(self.unexpected("object key string", &token));
            };
            let key = self.lua.create_string(key)?;
            match self.tokens.next() {
                Token::Colon => {}
                other => return Err(self.unexpected("colon", &other)),
            }
            let first = self.tokens.next();
            table.raw_set(key, self.value(first)?)?;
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
        Ok(table)
    }

    fn array(&mut self) -> Result<Table> {
        self.descend()?;
        let table = self.lua.create_table()?;
        let mut token = self.tokens.next();
        if token == Token::ArrayEnd {
            self.depth -= 1;
            return Ok(table);
        }
        for index in 1.. {
            table.raw_seti(index, self.value(token)?)?;
            token = match self.tokens.next() {
                Token::ArrayEnd => break,
                Token::Comma => self.tokens.next(),
                other => return Err(self.unexpected("comma or array end", &other)),
            };
        }
        self.depth -= 1;
        Ok(table)
    }

    fn descend(&mut self) -> Result<()> {
        self.depth += 1;
        if self.depth <= self.depth_max {
            return Ok(());
        }
        let text = format!(
            "Found too many nested data structures ({}) at character {}",
            self.depth, self.tokens.at
        );
        Err(fail(self.lua, &text))
    }

    fn unexpected(&self, wanted: &str, found: &Token) -> mlua::Error {
        let text = format!(
            "Expected {wanted} but found {} at character {}",
            found.name(),
            self.tokens.token_at + 1
        );
        fail(self.lua, &text)
    }
}
