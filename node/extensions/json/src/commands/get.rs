//! The commands that return values.

use std::collections::BTreeSet;

use shoal_keyspace::extension::{Call, Error};
use shoal_keyspace::{ReplyWriter, Version};
use smallvec::SmallVec;

use super::reply::Format;
use super::request::{self, NO_PATH, WRONG_REPLY_FORMAT};
use crate::limits::Budget;
use crate::path::{Path, Values};
use crate::text::indent::Whitespace;
use crate::text::{self, string};
use crate::tree::Value;

pub(super) fn get(call: &mut Call<'_>) -> Result<(), Error> {
    let (mut whitespace, mut format) = (Whitespace::default(), Format::Text);
    let mut paths = SmallVec::<&[u8], 4>::new();
    let mut index = 2;
    while let Some(argument) = call.args.get(index) {
        let is = |keyword: &str| argument.eq_ignore_ascii_case(keyword.as_bytes());
        index += 2;
        if is("INDENT") {
            whitespace.indent = request::required(call, index - 1)?;
        } else if is("NEWLINE") {
            whitespace.newline = request::required(call, index - 1)?;
        } else if is("SPACE") {
            whitespace.space = request::required(call, index - 1)?;
        } else if is("FORMAT") {
            // In RESP2, Redis refuses the option before the first path, and ignores it afterwards.
            if paths.is_empty() {
                request::check_format_protocol(call)?;
            }
            let name = request::required(call, index - 1)?;
            format = Format::from_name(name, b"STRING").ok_or(WRONG_REPLY_FORMAT)?;
        } else {
            index -= 1;
            if !is("NOESCAPE") {
                paths.push(argument);
            }
        }
    }
    if paths.is_empty() {
        paths.push(b".");
    }

    let (key, source) = (call.key()?, request::source(call));
    let mut budget = Budget::new(source, call.room());
    let Some(root) = request::read(&mut call.db, key)? else {
        call.reply.null();
        return Ok(());
    };
    budget.allow_for(root.text_len());
    if format != Format::Text && call.reply.version() != Version::Resp2 {
        return expand(&mut call.reply, root, &paths, format, &mut budget);
    }
    let text = if let [path] = paths[..] {
        let path = Path::parse(path, source)?;
        let selection = Selection::new(&path, path.is_legacy, root, &mut budget)?;
        if whitespace.is_empty() {
            return selection.reply(&mut call.reply);
        }
        selection.to_text()?
    } else {
        object_by_path(root, &paths, &mut budget)?
    };
    if whitespace.is_empty() {
        call.reply.bulk(&text);
    } else {
        call.reply.bulk(&whitespace.apply(&text, &mut budget)?);
    }
    Ok(())
}

/// Returns the text of an object with a member for each distinct path.
fn object_by_path(root: Value<'_>, paths: &[&[u8]], budget: &mut Budget) -> Result<Vec<u8>, Error> {
    let is_legacy = paths.iter().all(|path| Path::is_legacy(path));
    let mut seen = BTreeSet::new();
    let mut members = Vec::new();
    for &name in paths.iter().filter(|&name| seen.insert(name)) {
        let path = Path::parse(name, budget.source)?;
        members.push((name, Selection::new(&path, is_legacy, root, budget)?));
    }
    let lens = members
        .iter()
        .map(|(name, it)| 2 * name.len() + it.text_len + 4);
    let mut out = Vec::with_capacity(lens.sum());
    text::write_container(*b"{}", members, &mut out, |(name, selection), out| {
        string::quote(name, out);
        out.push(b':');
        selection.write(out)
    })?;
    Ok(out)
}

fn expand(
    reply: &mut ReplyWriter<'_>,
    root: Value<'_>,
    paths: &[&[u8]],
    format: Format,
    budget: &mut Budget,
) -> Result<(), Error> {
    let selections = (paths.iter())
        .map(|path| Selection::new(&Path::parse(path, budget.source)?, false, root, budget))
        .collect::<Result<Vec<_>, _>>()?;
    reply.array(selections.len());
    for selection in selections {
        selection.reply_each(reply, format);
    }
    Ok(())
}

pub(super) fn mget(call: &mut Call<'_>) -> Result<(), Error> {
    let path = request::path(call, call.args.len() - 1)?;
    let mut budget = Budget::new(request::source(call), call.room());
    call.reply.array(call.args.len() - 2);
    let mut seen = BTreeSet::new();
    for key in call.keys() {
        let Ok(Some(root)) = request::read(&mut call.db, key) else {
            call.reply.null();
            continue;
        };
        // Repeating a key must not multiply the work of a search. Other paths take bounded work.
        if path.is_definite() || seen.insert(key.name()) {
            budget.allow_for(root.text_len());
        }
        match Selection::new(&path, path.is_legacy, root, &mut budget) {
            Err(error) if error == NO_PATH => call.reply.null(),
            selection => selection?.reply(&mut call.reply)?,
        }
    }
    Ok(())
}

pub(super) fn resp(call: &mut Call<'_>) -> Result<(), Error> {
    let (key, mut budget) = (call.key()?, Budget::new(request::source(call), call.room()));
    let path = request::path(call, 2)?;
    let Some(root) = request::read(&mut call.db, key)? else {
        call.reply.null();
        return Ok(());
    };
    budget.allow_for(root.text_len());
    Selection::new(&path, path.is_legacy, root, &mut budget)?
        .reply_each(&mut call.reply, Format::Bracketed);
    Ok(())
}

/// The result of a path, which has been charged to the limit on the reply.
struct Selection<'v> {
    values: Values<'v>,
    /// Whether the result is the only element of `values` instead of an array.
    is_single: bool,
    text_len: usize,
}

impl<'v> Selection<'v> {
    #[inline]
    fn new(
        path: &Path<'_>,
        is_single: bool,
        root: Value<'v>,
        budget: &mut Budget,
    ) -> Result<Self, Error> {
        let mut values = path.values(root, budget)?;
        if is_single {
            values.first().ok_or(NO_PATH)?;
            values.truncate(1);
        }
        let lens = values.iter().map(|value| value.text_len() + 1);
        let text_len = lens.fold(2, usize::saturating_add);
        budget.spend_reply(text_len)?;
        budget.spend_output(text_len)?;
        // The text is assembled, and then copied to the reply.
        budget.spend_memory(text_len.saturating_mul(2))?;
        Ok(Self {
            values,
            is_single,
            text_len,
        })
    }

    /// Replies with JSON text.
    #[inline]
    fn reply(&self, reply: &mut ReplyWriter<'_>) -> Result<(), Error> {
        match self.values[..] {
            [value] if self.is_single => reply.bulk(&value.to_text()),
            [value] => reply.bulk_of(&[b"[", &value.to_text(), b"]"]),
            _ => reply.bulk(&self.to_text()?),
        }
        Ok(())
    }

    fn reply_each(&self, reply: &mut ReplyWriter<'_>, format: Format) {
        if !self.is_single {
            reply.array(self.values.len());
        }
        (self.values.iter()).for_each(|&value| format.write(reply, value));
    }

    fn to_text(&self) -> Result<Vec<u8>, Error> {
        let mut text = Vec::with_capacity(self.text_len);
        self.write(&mut text)?;
        Ok(text)
    }

    fn write(&self, out: &mut Vec<u8>) -> Result<(), Error> {
        if self.is_single {
            self.values[0].write(out);
            return Ok(());
        }
        text::write_container(*b"[]", &self.values, out, |value, out| {
            value.write(out);
            Ok(())
        })
    }
}
