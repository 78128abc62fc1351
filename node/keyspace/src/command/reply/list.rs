//! COMMAND LIST: names of commands and subcommands, all of them or those that pass a filter.

use shoal_resp::{Args, ReplyWriter};

use super::Scope;
use crate::command::{AclCategories, CommandSpec};
use shoal_commands::Glob;

/// The `FILTERBY` option.
enum Filter {
    All,
    /// The name of an extension.
    Module(Vec<u8>),
    /// The name of an ACL category.
    Category(Vec<u8>),
    /// A case-insensitive glob pattern.
    Pattern(Vec<u8>),
}

/// Writes the reply to `COMMAND LIST`, given the whole request.
pub fn list(args: Args<'_>, reply: &mut ReplyWriter<'_>) {
    write(Scope::Table, args, reply);
}

pub(super) fn write(scope: Scope<'_>, args: Args<'_>, reply: &mut ReplyWriter<'_>) {
    let Some(filter) = parse(args) else {
        return reply.error("ERR syntax error");
    };
    let listed = || {
        scope
            .with_subcommands()
            .filter(|spec| filter.passes(scope, spec))
    };
    reply.array(listed().count());
    listed().for_each(|spec| reply.bulk(spec.name.as_bytes()));
}

fn parse(args: Args<'_>) -> Option<Filter> {
    if args.len() == 2 {
        return Some(Filter::All);
    }
    let (token, kind, value) = (args.get(2)?, args.get(3)?, args.get(4)?);
    if args.len() != 5 || !token.eq_ignore_ascii_case(b"filterby") {
        return None;
    }
    match kind.to_ascii_lowercase().as_slice() {
        b"module" => Some(Filter::Module(value.to_vec())),
        b"aclcat" => Some(Filter::Category(value.to_vec())),
        b"pattern" => Some(Filter::Pattern(value.to_ascii_lowercase())),
        _ => None,
    }
}

impl Filter {
    fn passes(&self, scope: Scope<'_>, spec: &CommandSpec) -> bool {
        let set = scope.set_of(spec);
        match self {
            Self::All => true,
            Self::Module(name) => {
                set.is_some_and(|it| name.eq_ignore_ascii_case(it.name().as_bytes()))
            }
            Self::Category(name) => match AclCategories::from_text(name) {
                Some(category) => spec.categories().contains(category),
                None => set.is_some_and(|it| name.eq_ignore_ascii_case(it.category().as_bytes())),
            },
            Self::Pattern(pattern) => Glob::new(pattern).matches(spec.name.as_bytes()),
        }
    }
}
