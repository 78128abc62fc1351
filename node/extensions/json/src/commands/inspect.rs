//! The commands that return a property of each match.

use shoal_keyspace::extension::{Call, Error};
use shoal_keyspace::{ReplyWriter, Version};

use super::request::{self, EXPECTED_STRING, NO_ARRAY, NO_KEY, NO_PATH};
use crate::limits::Budget;
use crate::text::string;
use crate::tree::{Kind, Node, Value};

const NO_OBJECT: Error = Error::from_static("ERR Path does not exist or not an object");

/// A command's behavior if there is nothing to inspect. `None` stands for a null reply.
pub(super) struct Query {
    /// The kind of value that the command applies to, and the error for another kind at a legacy
    /// path. A JSONPath has a null for such a match.
    pub(super) kind: Option<(Kind, Error)>,
    pub(super) no_key: Option<Error>,
    pub(super) legacy_no_key: Option<Error>,
    pub(super) legacy_no_match: Option<Error>,
}

type Describe<'f> =
    &'f mut dyn FnMut(&mut ReplyWriter<'_>, Value<'_>, &mut Budget) -> Result<(), Error>;

impl Query {
    const ANY: Self = Self {
        kind: None,
        no_key: None,
        legacy_no_key: None,
        legacy_no_match: None,
    };

    /// Replies with `describe` for each match of the path that follows the key, or for the first
    /// match of a legacy path.
    pub(super) fn run(self, call: &mut Call<'_>, describe: Describe<'_>) -> Result<(), Error> {
        let (key, mut budget) = (call.key()?, Budget::new(request::source(call), call.room()));
        let path = request::path(call, key.index() + 1)?;
        let reply = &mut call.reply;
        let Some(root) = request::read(&mut call.db, key)? else {
            return match path.is_legacy {
                true => fail_or_null(reply, self.legacy_no_key),
                false => fail_or_null(reply, self.no_key),
            };
        };
        budget.allow_for(root.text_len());
        let values = path.values(root, &mut budget)?;
        let mismatch =
            |value: Value<'_>| self.kind.as_ref().filter(|(kind, _)| *kind != value.kind());
        if path.is_legacy {
            let Some(&value) = values.first() else {
                return fail_or_null(reply, self.legacy_no_match);
            };
            return match mismatch(value) {
                Some((_, error)) => Err(error.clone()),
                None => describe(reply, value, &mut budget),
            };
        }
        reply.array(values.len());
        for value in values {
            match mismatch(value) {
                Some(_) => reply.null(),
                None => describe(reply, value, &mut budget)?,
            }
        }
        Ok(())
    }

    fn reply_with_len(self, call: &mut Call<'_>) -> Result<(), Error> {
        self.run(call, &mut |reply, value, _| {
            reply.integer(value.len() as i64);
            Ok(())
        })
    }
}

fn fail_or_null(reply: &mut ReplyWriter<'_>, error: Option<Error>) -> Result<(), Error> {
    reply.null();
    error.map_or(Ok(()), Err)
}

pub(super) fn strlen(call: &mut Call<'_>) -> Result<(), Error> {
    let query = Query {
        kind: Some((Kind::String, EXPECTED_STRING)),
        no_key: Some(NO_KEY),
        legacy_no_key: None,
        legacy_no_match: Some(NO_PATH),
    };
    query.reply_with_len(call)
}

pub(super) fn arrlen(call: &mut Call<'_>) -> Result<(), Error> {
    let query = Query {
        kind: Some((Kind::Array, NO_ARRAY)),
        no_key: Some(NO_KEY),
        legacy_no_key: None,
        legacy_no_match: Some(NO_PATH),
    };
    query.reply_with_len(call)
}

pub(super) fn objlen(call: &mut Call<'_>) -> Result<(), Error> {
    let expected = Error::from_static("WRONGTYPE wrong type of path value - expected object");
    let query = Query {
        kind: Some((Kind::Object, expected)),
        no_key: Some(NO_OBJECT),
        ..Query::ANY
    };
    query.reply_with_len(call)
}

pub(super) fn objkeys(call: &mut Call<'_>) -> Result<(), Error> {
    let query = Query {
        kind: Some((Kind::Object, NO_OBJECT)),
        no_key: Some(NO_KEY),
        ..Query::ANY
    };
    query.run(call, &mut |reply, object, budget| {
        reply.array(object.len());
        object.items().try_for_each(|(name, _)| {
            budget.spend(2 + name.len() / 16)?;
            budget.spend_reply(name.len() + 3)?;
            reply.bulk(&string::unescape(name));
            Ok(())
        })
    })
}

pub(super) fn type_of(call: &mut Call<'_>) -> Result<(), Error> {
    if call.reply.version() != Version::Resp2 {
        call.reply.array(1);
    }
    Query::ANY.run(call, &mut |reply, value, _| {
        reply.bulk(match value.kind() {
            Kind::Null => b"null",
            Kind::Boolean => b"boolean",
            Kind::Number if memchr::memchr2(b'.', b'e', &value.to_text()).is_some() => b"number",
            Kind::Number => b"integer",
            Kind::String => b"string",
            Kind::Array => b"array",
            Kind::Object => b"object",
        });
        Ok(())
    })
}

pub(super) fn debug(call: &mut Call<'_>) -> Result<(), Error> {
    if request::is_keyword(call, 1, "HELP") {
        call.reply.array(2);
        (call.reply).bulk(b"MEMORY <key> [path] - reports memory usage");
        call.reply.bulk(b"HELP                - this message");
        return Ok(());
    }
    if !request::is_keyword(call, 1, "MEMORY") {
        return Err(Error::new("ERR unknown subcommand - try `JSON.DEBUG HELP`"));
    }
    let key = call.key().map_err(|_| request::wrong_arity(call))?;
    if request::read(&mut call.db, key)?.is_none() {
        match request::path(call, 3)?.is_legacy {
            true => call.reply.integer(0),
            false => call.reply.array(0),
        }
        return Ok(());
    }
    let query = Query {
        legacy_no_match: Some(NO_PATH),
        ..Query::ANY
    };
    query.run(call, &mut |reply, value, _| {
        reply.integer((size_of::<Node>() + value.heap_bytes()) as i64);
        Ok(())
    })
}
