//! Generation of random commands from templates, and the environment variables that control a run.

use std::time::{SystemTime, UNIX_EPOCH};

use rand_core::Rng;
use rand_pcg::Pcg64Mcg;

use crate::arguments::{argument, pick};

/// Default number of commands per run.
pub(crate) const COMMANDS: usize = 20_000;
/// An encoding limit low enough for small test values to exceed.
pub(crate) const LISTPACK_ENTRIES: usize = 8;
pub(crate) const LISTPACK_VALUE: usize = 20;

/// Given a command, Redis' reply and Shoal's reply, returns whether the replies are equivalent, or
/// `None` to apply the default rules.
pub(crate) type SameReply = fn(&[&[u8]], &[u8], &[u8]) -> Option<bool>;

/// A group of related commands, with the rules for generating and comparing them.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Family {
    /// Command templates, chosen at random. Tokens that `word` or `argument` recognizes are
    /// replaced by random arguments; all others are literal.
    pub(crate) templates: &'static [&'static str],
    /// Placeholders that expand to one of several token sequences.
    pub(crate) phrases: &'static [(&'static str, &'static [&'static str])],
    /// Whether to occasionally remove or insert an argument.
    pub(crate) mangled: bool,
    /// Expands this family's placeholders, taking precedence over the shared ones.
    pub(crate) word: fn(&mut Pcg64Mcg, &str) -> Option<Vec<u8>>,
    /// Compares replies whose bytes differ, taking precedence over the default rules.
    pub(crate) same: SameReply,
    /// Additional options for the Redis server, by redis.conf name.
    pub(crate) options: &'static [(&'static str, &'static str)],
    /// Applies the equivalent of `options` to the keyspace.
    pub(crate) configure: fn(&mut shoal_keyspace::Options),
}

impl Family {
    /// Creates a family that uses only the shared placeholders and comparison rules.
    pub(crate) const fn new(templates: &'static [&'static str]) -> Self {
        Self {
            templates,
            phrases: &[],
            mangled: false,
            word: |_, _| None,
            same: |_, _, _| None,
            options: &[],
            configure: |_| {},
        }
    }
}

pub(crate) fn random_command(rng: &mut Pcg64Mcg, family: Family) -> Vec<Vec<u8>> {
    let mut words: Vec<&str> = Vec::new();
    for word in pick(rng, family.templates).split(' ') {
        match family.phrases.iter().find(|(name, _)| *name == word) {
            Some((_, phrases)) => words.extend(pick(rng, phrases).split(' ')),
            None => words.push(word),
        }
    }
    if family.mangled && words.len() > 2 && rng.next_u32().is_multiple_of(16) {
        let at = 2 + rng.next_u32() as usize % (words.len() - 1);
        if rng.next_u32().is_multiple_of(2) && at < words.len() {
            words.remove(at);
        } else {
            words.insert(at, words[rng.next_u32() as usize % words.len()]);
        }
    }
    let fill = |word| (family.word)(rng, word).unwrap_or_else(|| argument(rng, word));
    words.into_iter().map(fill).collect()
}

pub(crate) fn show(args: &[&[u8]]) -> String {
    let word = |arg: &&[u8]| arg[..arg.len().min(60)].escape_ascii().to_string();
    args.iter().map(word).collect::<Vec<_>>().join(" ")
}

/// Returns the number of commands to send.
pub(crate) fn commands() -> usize {
    from_environment("SHOAL_DIFFERENTIAL").unwrap_or(COMMANDS)
}

/// Returns the seed of the command generator.
pub(crate) fn seed() -> u64 {
    from_environment("SHOAL_SEED").unwrap_or(1) as u64
}

pub(crate) fn from_environment(name: &str) -> Option<usize> {
    std::env::var(name).ok()?.parse().ok()
}

pub(crate) fn unix_millis() -> i64 {
    SystemTime::now()
        .duration_since(UNIX_EPOCH)
        .unwrap()
        .as_millis() as i64
}
