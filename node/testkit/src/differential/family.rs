//! Generation of random commands from templates, and the environment variables that control a run.

use std::time::{SystemTime, UNIX_EPOCH};

use rand_core::Rng;
use rand_pcg::Pcg64Mcg;

use crate::arguments::{argument, pick};

/// Default number of commands per run.
pub(crate) const COMMANDS: usize = 20_000;
/// The maximum number of listpack entries on both servers, low enough for small test values to
/// exceed.
pub(crate) const LISTPACK_ENTRIES: usize = 8;
pub(crate) const LISTPACK_VALUE: usize = 20;

/// Given a command, Redis' reply and Shoal's reply, returns whether the replies are equivalent, or
/// `None` to apply the default rules.
pub(crate) type SameReply = fn(&[&[u8]], &[u8], &[u8]) -> Option<bool>;

/// A group of related commands, with the rules for generating and comparing them.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Family {
    /// Command templates, of which each request uses a random one. Placeholder tokens such as `K`
    /// are replaced by random arguments, and all other tokens are sent literally.
    pub(crate) templates: &'static [&'static str],
    /// Placeholders that expand to several tokens. Each has a list of alternatives, of which one is
    /// chosen at random.
    pub(crate) phrases: &'static [(&'static str, &'static [&'static str])],
    /// Whether to occasionally remove or insert an argument.
    pub(crate) mangled: bool,
    /// Returns whether to leave a command out, because Shoal differs from this server on purpose.
    pub(crate) skip: fn(&[&[u8]]) -> bool,
    /// Returns a random argument for a placeholder that is specific to these templates. `None`
    /// falls back to the shared placeholders in `arguments.rs`.
    pub(crate) token: fn(&mut Pcg64Mcg, &str) -> Option<Vec<u8>>,
    /// Decides whether two replies whose bytes differ are equivalent. `None` falls back to the
    /// default rules in `replies.rs`.
    pub(crate) same: SameReply,
    /// Additional options for the Redis server, by redis.conf name.
    pub(crate) options: &'static [(&'static str, &'static str)],
    /// Configures Shoal's keyspace to match the Redis server's `options`.
    pub(crate) configure: fn(&mut shoal_keyspace::Options),
}

impl Family {
    /// Creates a command family from templates, with the default placeholders and the default rules
    /// for comparing replies.
    pub(crate) const fn new(templates: &'static [&'static str]) -> Self {
        Self {
            templates,
            phrases: &[],
            mangled: false,
            skip: |_| false,
            token: |_, _| None,
            same: |_, _, _| None,
            options: &[],
            configure: |_| {},
        }
    }
}

pub(crate) fn random_command(rng: &mut Pcg64Mcg, family: Family) -> Vec<Vec<u8>> {
    let mut tokens: Vec<&str> = Vec::new();
    for token in pick(rng, family.templates).split(' ') {
        match family.phrases.iter().find(|(name, _)| *name == token) {
            Some((_, phrases)) => tokens.extend(pick(rng, phrases).split(' ')),
            None => tokens.push(token),
        }
    }
    if family.mangled && tokens.len() > 2 && rng.next_u32().is_multiple_of(16) {
        let at = 2 + rng.next_u32() as usize % (tokens.len() - 1);
        if rng.next_u32().is_multiple_of(2) && at < tokens.len() {
            tokens.remove(at);
        } else {
            tokens.insert(at, tokens[rng.next_u32() as usize % tokens.len()]);
        }
    }
    let fill = |token| (family.token)(rng, token).unwrap_or_else(|| argument(rng, token));
    tokens.into_iter().map(fill).collect()
}

pub(crate) fn show(args: &[&[u8]]) -> String {
    let token = |arg: &&[u8]| arg[..arg.len().min(60)].escape_ascii().to_string();
    args.iter().map(token).collect::<Vec<_>>().join(" ")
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
