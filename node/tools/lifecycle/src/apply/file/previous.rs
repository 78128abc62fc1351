//! Finds the options and users of a file that is being replaced, and that may be invalid.

use std::collections::BTreeSet;

use shoal_config::options::{self, Id};
use shoal_config::{Host, split_args};

/// The maximum number of files that are read, which also ends a cycle of `include` lines.
const FILES_MAX: usize = 64;

/// The options and the users that have a line in a file, or in one that it refers to.
#[derive(Default)]
pub(super) struct Mentions {
    pub(super) options: BTreeSet<Id>,
    pub(super) users: BTreeSet<Vec<u8>>,
}

impl Mentions {
    /// Skips invalid lines, and files that `host` cannot read.
    pub(super) fn of(text: &[u8], host: &mut dyn Host) -> Self {
        let mut mentions = Self::default();
        let mut pending = vec![text.to_vec()];
        let mut files = 1;
        while let Some(text) = pending.pop() {
            for words in text.split(|byte| *byte == b'\n').filter_map(split_args) {
                let [name, argument, ..] = &words[..] else {
                    continue;
                };
                match &name.to_ascii_lowercase()[..] {
                    b"user" => drop(mentions.users.insert(argument.clone())),
                    b"dir" => drop(host.change_dir(argument)),
                    b"include" | b"aclfile" if files < FILES_MAX => {
                        files += 1;
                        pending.extend(host.read(argument));
                    }
                    name => (mentions.options).extend(options::find(name).map(|(spec, _)| spec.id)),
                }
            }
        }
        mentions
    }
}
