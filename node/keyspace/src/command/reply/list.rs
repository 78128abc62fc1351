//! COMMAND LIST: names of commands and subcommands, all of them or those that pass a filter.

use shoal_resp::{Args, ReplyWriter};

use super::Scope;
use crate::command::{AclCategories, CommandSpec};
use shoal_commands::Glob;

/// The `FILTERBY` option.
enum Filter {
    All,
    /// Matches nothing, because modules are not supported.
    Module,
    /// An ACL category. `None` is an unknown category, which matches nothing.
    Category(Option<AclCategories>),
    /// A case-insensitive glob pattern.
    Pattern(Vec<u8>),
}

/// Writes the reply to `COMMAND LIST`, given the whole request.
pub fn list(args: Args<'_>, reply: &mut ReplyWriter<'_>) {
    write(Scope::Table, args, reply);
}

pub(super) fn write(scope: Scope, args: Args<'_>, reply: &mut ReplyWriter<'_>) {
    let Some(filter) = parse(args) else {
        return reply.error("ERR syntax error");
    };
    let listed = || scope.with_subcommands().filter(|spec| filter.passes(spec));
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
        b"module" => Some(Filter::Module),
        b"aclcat" => Some(Filter::Category(AclCategories::from_text(value))),
        b"pattern" => Some(Filter::Pattern(value.to_ascii_lowercase())),
        _ => None,
    }
}

impl Filter {
    fn passes(&self, spec: &CommandSpec) -> bool {
        match self {
            Self::All => true,
            Self::Module => false,
            Self::Category(category) => {
                category.is_some_and(|category| spec.categories().contains(category))
            }
            Self::Pattern(pattern) => Glob::new(pattern).matches(spec.name.as_bytes()),
        }
    }
}
