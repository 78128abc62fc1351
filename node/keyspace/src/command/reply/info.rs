//! COMMAND and COMMAND INFO: flags, keys and categories.

use shoal_resp::{Args, ReplyWriter};

use super::{Scope, write_names};
use crate::command::{BeginSearch, CommandSpec, FindKeys, KeySpec};

/// Writes the reply to `COMMAND`, which describes all commands.
pub fn all(reply: &mut ReplyWriter<'_>) {
    write_all(Scope::Table, reply);
}

pub(super) fn write_all(scope: Scope<'_>, reply: &mut ReplyWriter<'_>) {
    reply.array(scope.commands().count());
    scope
        .commands()
        .for_each(|spec| write_spec(scope, spec, reply));
}

/// Writes the reply to `COMMAND INFO` for the named commands, or for all. Unknown names yield null.
pub fn info(args: Args<'_>, reply: &mut ReplyWriter<'_>) {
    write(Scope::Table, args, reply);
}

pub(super) fn write(scope: Scope<'_>, args: Args<'_>, reply: &mut ReplyWriter<'_>) {
    let names = args.slice(2..);
    if names.is_empty() {
        return write_all(scope, reply);
    }
    reply.array(names.len());
    for name in names.iter() {
        match scope.find(name) {
            Some(spec) => write_spec(scope, spec, reply),
            None => reply.null(),
        }
    }
}

/// Writes the `COMMAND INFO` entry of one command, including its subcommands. Recurses at most
/// once, because subcommands have no subcommands.
fn write_spec(scope: Scope<'_>, spec: &CommandSpec, reply: &mut ReplyWriter<'_>) {
    let (first, last, step) = legacy_range(spec.key_specs);
    reply.array(10);
    reply.bulk(spec.name.as_bytes());
    reply.integer(i64::from(spec.arity));
    write_names(spec.flags.names(), reply);
    reply.integer(first);
    reply.integer(last);
    reply.integer(step);
    let categories = spec.categories().names();
    let added = scope.set_of(spec).map(|set| format!("@{}", set.category()));
    reply.set(categories.clone().count() + usize::from(added.is_some()));
    categories.for_each(|name| reply.simple(name));
    added.iter().for_each(|name| reply.simple(name));
    reply.set(spec.tips.len());
    spec.tips.iter().for_each(|tip| reply.bulk(tip.as_bytes()));
    reply.set(spec.key_specs.len());
    spec.key_specs
        .iter()
        .for_each(|key_spec| write_key_spec(key_spec, reply));
    reply.set(spec.subcommands.len());
    spec.subcommands
        .iter()
        .for_each(|sub| write_spec(scope, sub, reply));
}

fn write_key_spec(key_spec: &KeySpec, reply: &mut ReplyWriter<'_>) {
    reply.map(3 + usize::from(key_spec.notes.is_some()));
    if let Some(notes) = key_spec.notes {
        reply.bulk(b"notes");
        reply.bulk(notes.as_bytes());
    }
    reply.bulk(b"flags");
    write_names(key_spec.flags.names(), reply);
    reply.bulk(b"begin_search");
    match key_spec.begin {
        BeginSearch::Unknown | BeginSearch::Option { .. } => {
            write_search("unknown", &[], reply);
        }
        BeginSearch::Index(at) => write_search("index", &[("index", i64::from(at))], reply),
        BeginSearch::Keyword { word, start_from } => {
            write_search_head("keyword", 2, reply);
            reply.bulk(b"keyword");
            reply.bulk(word.as_bytes());
            write_number("startfrom", i64::from(start_from), reply);
        }
    }
    reply.bulk(b"find_keys");
    let is_reportable = !matches!(key_spec.begin, BeginSearch::Option { .. });
    match key_spec.find {
        _ if !is_reportable => write_search("unknown", &[], reply),
        FindKeys::Unknown => write_search("unknown", &[], reply),
        FindKeys::Range { last, step, limit } => {
            let numbers = [
                ("lastkey", i64::from(last)),
                ("keystep", i64::from(step)),
                ("limit", i64::from(limit)),
            ];
            write_search("range", &numbers, reply);
        }
        FindKeys::KeyNum {
            number_at,
            first,
            step,
        } => {
            let numbers = [
                ("keynumidx", i64::from(number_at)),
                ("firstkey", i64::from(first)),
                ("keystep", i64::from(step)),
            ];
            write_search("keynum", &numbers, reply);
        }
    }
}

fn write_search(kind: &str, numbers: &[(&str, i64)], reply: &mut ReplyWriter<'_>) {
    write_search_head(kind, numbers.len(), reply);
    numbers
        .iter()
        .for_each(|(name, number)| write_number(name, *number, reply));
}

fn write_search_head(kind: &str, numbers: usize, reply: &mut ReplyWriter<'_>) {
    reply.map(2);
    reply.bulk(b"type");
    reply.bulk(kind.as_bytes());
    reply.bulk(b"spec");
    reply.map(numbers);
}

fn write_number(name: &str, number: i64, reply: &mut ReplyWriter<'_>) {
    reply.bulk(name.as_bytes());
    reply.integer(number);
}

/// Derives the "first key", "last key" and "step" fields of `COMMAND INFO` from a command's key
/// specs.
///
/// These legacy fields can describe only one range of arguments. Key specs with adjacent ranges are
/// merged into that range, and the remaining specs are ignored.
fn legacy_range(key_specs: &[KeySpec]) -> (i64, i64, i64) {
    let plain = |key_spec: &KeySpec| match (key_spec.begin, key_spec.find) {
        (BeginSearch::Index(at), FindKeys::Range { last, step, .. }) => {
            let first = i64::from(at);
            let last = if last >= 0 {
                first + i64::from(last)
            } else {
                i64::from(last)
            };
            Some((first, last, i64::from(step)))
        }
        _ => None,
    };
    if let [only] = key_specs {
        return plain(only).unwrap_or_default();
    }
    let mut covered: Option<(i64, i64)> = None;
    for (first, last, step) in key_specs.iter().filter_map(plain) {
        covered = match covered {
            None if step == 1 => Some((first, last)),
            Some((start, end)) if step == 1 && end == first - 1 => Some((start, last)),
            other => other,
        };
    }
    covered.map_or((0, 0, 0), |(first, last)| (first, last, 1))
}
