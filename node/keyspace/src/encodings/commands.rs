//! The writer of the commands that recreate a value, for an AOF rewrite, `MIGRATE` and slot
//! exports.
//!
//! The header of a variadic command such as `SADD` needs the number of arguments:
//!
//! - An AOF rewrite [plans](Commands::plan) commands with a fixed number of elements, as Redis
//!   does, and writes each element at once.
//! - `MIGRATE` and slot exports limit commands by size. Their elements are buffered until the
//!   caller [ends the command](Commands::variadic).

use shoal_rdb::listpack::Element;
use shoal_resp::{ReplyWriter, Version, push_double, push_shortest_double, write_command};

use crate::entry::Entry;

/// Maximum number of elements per command in an AOF.
pub(super) const ITEMS_MAX: usize = 64;
/// Capacity in bytes above which a drained buffer is released instead of reused.
const RETAINED_MAX: usize = 256 * 1024;

/// A writer of commands for one key.
pub(crate) struct Commands<'w> {
    pub(crate) bytes: &'w mut Vec<u8>,
    pub(crate) key: &'w [u8],
    pub(crate) batch: &'w mut Batch,
}

/// The variadic command in progress, which may outlive one [`Commands`] writer.
#[derive(Debug, Default)]
pub(crate) struct Batch {
    plan: Option<Plan>,
    arguments: Arguments,
    /// Complete commands that must follow the buffered arguments.
    trailer: Vec<u8>,
    /// Reusable buffer for formatting a score.
    score: Vec<u8>,
}

/// The division of a collection into commands. The counts exclude the command name and the key.
#[derive(Debug)]
struct Plan {
    name: &'static [u8],
    /// Maximum number of arguments per command.
    args_max: usize,
    /// Number of arguments that remain to be written for the current command.
    pending: usize,
    /// Number of arguments that will be written in later commands.
    left: usize,
}

impl Commands<'_> {
    /// Returns the number of bytes in the output, including those that are still buffered.
    pub(crate) const fn size(&self) -> usize {
        self.bytes.len() + self.batch.arguments.size() + self.batch.trailer.len()
    }

    /// Writes a complete command, ahead of any buffered arguments.
    pub(crate) fn command(&mut self, args: &[&[u8]]) {
        write_command(self.bytes, args);
    }

    /// Writes the expiry time of a key, if it has one.
    pub(crate) fn expiry(&mut self, entry: &Entry) {
        if let Some(at) = entry.expiry() {
            let mut digits = itoa::Buffer::new();
            self.command(&[b"PEXPIREAT", self.key, digits.format(at).as_bytes()]);
        }
    }

    /// Divides the next `args` arguments into commands `name key ...` of up to `args_max` each.
    pub(super) const fn plan(&mut self, name: &'static [u8], args: usize, args_max: usize) {
        self.batch.plan = Some(Plan {
            name,
            args_max,
            pending: 0,
            left: args,
        });
    }

    /// Adds an argument to the variadic command.
    #[inline]
    pub(super) fn element(&mut self, element: Element<'_>) {
        let Some(plan) = &mut self.batch.plan else {
            return self.batch.arguments.push(element);
        };
        if plan.pending == 0 {
            plan.pending = plan.left.min(plan.args_max);
            plan.left -= plan.pending;
            write_head(self.bytes, &[plan.name, self.key], plan.pending);
        }
        plan.pending = plan.pending.saturating_sub(1);
        write_element(self.bytes, element);
    }

    /// Adds a score and its member. An AOF has scores in their shortest form, such as `1e+17`.
    pub(super) fn scored(&mut self, score: f64, member: Element<'_>) {
        let mut text = core::mem::take(&mut self.batch.score);
        text.clear();
        match self.batch.plan {
            Some(_) => push_shortest_double(&mut text, score),
            None => push_double(&mut text, score),
        }
        self.element(Element::Str(&text));
        self.element(member);
        self.batch.score = text;
    }

    /// Writes a command that must follow the variadic command. A planned command must be complete.
    pub(super) fn follow_with(&mut self, args: &[&[u8]]) {
        match self.batch.plan {
            Some(_) => self.command(args),
            None => write_command(&mut self.batch.trailer, args),
        }
    }

    /// Writes `name key` with the buffered arguments, if there are any, and then the trailer.
    pub(crate) fn variadic(&mut self, name: &[u8]) {
        self.batch
            .arguments
            .drain_into(self.bytes, &[name, self.key]);
        self.bytes.append(&mut self.batch.trailer);
    }
}

/// Encoded arguments, which are buffered because the command's header needs their count.
#[derive(Debug, Default)]
pub(crate) struct Arguments {
    bytes: Vec<u8>,
    count: usize,
}

impl Arguments {
    /// Returns the encoded size of the buffered arguments in bytes.
    pub(crate) const fn size(&self) -> usize {
        self.bytes.len()
    }

    #[inline]
    pub(crate) fn push(&mut self, element: Element<'_>) {
        self.count += 1;
        write_element(&mut self.bytes, element);
    }

    /// Writes a command that consists of `head` and the buffered arguments, and clears the buffer.
    /// Writes nothing if the buffer is empty.
    pub(crate) fn drain_into(&mut self, out: &mut Vec<u8>, head: &[&[u8]]) {
        if self.count == 0 {
            return;
        }
        write_head(out, head, self.count);
        out.append(&mut self.bytes);
        self.bytes.shrink_to(RETAINED_MAX);
        self.count = 0;
    }
}

/// Writes the start of a command that has `more` arguments after `head`.
pub(crate) fn write_head(out: &mut Vec<u8>, head: &[&[u8]], more: usize) {
    let mut command = ReplyWriter::new(out, Version::Resp2);
    command.array(head.len() + more);
    head.iter().for_each(|argument| command.bulk(argument));
}

#[inline]
pub(super) fn write_element(out: &mut Vec<u8>, element: Element<'_>) {
    let mut out = ReplyWriter::new(out, Version::Resp2);
    match element {
        Element::Str(text) => out.bulk(text),
        Element::Int(number) => out.bulk_integer(number),
    }
}
