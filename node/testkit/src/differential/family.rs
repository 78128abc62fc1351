//! Generation of random commands from templates, and the environment variables that control a run.

use std::time::{SystemTime, UNIX_EPOCH};

use rand_core::Rng;
use rand_pcg::Pcg64Mcg;

use super::arguments::{argument, pick};

/// Default number of commands per run.
pub const COMMANDS: usize = 20_000;
/// The maximum number of listpack entries on both servers, low enough for small test values to
/// exceed.
pub const LISTPACK_ENTRIES: usize = 8;
/// The maximum length of a listpack value on both servers, in bytes.
pub const LISTPACK_VALUE: usize = 20;

/// Given a command, Redis' reply and Shoal's reply, returns whether the replies are equivalent, or
/// `None` to apply the default rules.
pub type SameReply = fn(&[&[u8]], &[u8], &[u8]) -> Option<bool>;

/// A group of related commands, with the rules for generating and comparing them.
#[derive(Clone, Copy, Debug)]
pub struct Family {
    /// Command templates, of which each request uses a random one. Placeholder tokens such as `K`
    /// are replaced by random arguments, and all other tokens are sent literally.
    pub templates: &'static [&'static str],
    /// Placeholders that expand to several tokens. Each has a list of alternatives, of which one is
    /// chosen at random.
    pub phrases: &'static [(&'static str, &'static [&'static str])],
    /// Whether to occasionally remove or insert an argument.
    pub mangled: bool,
    /// Returns whether to leave a command out, because Shoal differs from this server on purpose.
    pub skip: fn(&[&[u8]]) -> bool,
    /// Returns a random argument for a placeholder that is specific to these templates. `None`
    /// falls back to the shared placeholders in `arguments.rs`.
    pub token: fn(&mut Pcg64Mcg, &str) -> Option<Vec<u8>>,
    /// Decides whether two replies whose bytes differ are equivalent. `None` falls back to the
    /// default rules in `replies.rs`.
    pub same: SameReply,
    /// Additional options for both servers, by redis.conf name.
    pub options: &'static [(&'static str, &'static str)],
}

impl Family {
    /// Creates a command family from templates, with the default placeholders and the default rules
    /// for comparing replies.
    pub const fn new(templates: &'static [&'static str]) -> Self {
        Self {
            templates,
            phrases: &[],
            mangled: false,
            skip: |_| false,
            token: |_, _| None,
            same: |_, _, _| None,
            options: &[],
        }
    }
}

/// Returns the arguments of a random command of `family`.
pub fn random_command(rng: &mut Pcg64Mcg, family: Family) -> Vec<Vec<u8>> {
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

/// Formats a command for a failure message, with long arguments truncated.
pub fn show(args: &[&[u8]]) -> String {
    let token = |arg: &&[u8]| arg[..arg.len().min(60)].escape_ascii().to_string();
    args.iter().map(token).collect::<Vec<_>>().join(" ")
}

/// Returns the number of commands to send.
pub fn commands() -> usize {
    from_environment("SHOAL_DIFFERENTIAL").unwrap_or(COMMANDS)
}

/// Returns the seed of the command generator.
pub fn seed() -> u64 {
    from_environment("SHOAL_SEED").unwrap_or(1) as u64
}

/// Returns the value of a numeric environment variable.
pub fn from_environment(name: &str) -> Option<usize> {
    std::env::var(name).ok()?.parse().ok()
}

/// Returns the current Unix time in milliseconds.
pub fn unix_millis() -> i64 {
    SystemTime::now()
        .duration_since(UNIX_EPOCH)
        .unwrap()
        .as_millis() as i64
}
