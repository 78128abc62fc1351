//! The filters of `CLIENT LIST` and `CLIENT KILL`, in the syntax of Valkey 9.

use alloc::borrow::ToOwned;
use alloc::format;
use alloc::string::String;
use alloc::vec::Vec;
use core::mem::discriminant;

use shoal_resp::{Args, canonical_integer};

use super::{ClientFlags, ClientInfo};

const SYNTAX: &str = "ERR syntax error";
/// The valid client flag letters, in Shoal or in Valkey.
const FLAGS: &str = "ABEIMNOPRSTUbcdeirtux";
/// The valid `CLIENT CAPA` letters: `r` for `redirect`.
const CAPABILITIES: &str = "r";

/// The filter of a `CLIENT LIST` or `CLIENT KILL`. A client must match all of its conditions.
#[derive(Debug, Default)]
pub struct ClientFilter {
    conditions: Vec<Condition>,
    skips_caller: bool,
    is_old_form: bool,
}

#[derive(Debug)]
struct Condition {
    attribute: Attribute,
    /// Whether the condition is negated.
    negated: bool,
}

#[derive(Debug)]
enum Attribute {
    Address(String),
    /// The minimum connection age in seconds.
    Age(u64),
    /// The capabilities (`CLIENT CAPA`) that the client must have, one letter each. May be empty.
    Capabilities(String),
    Db(usize),
    /// The letters that the client's `flags` field in `CLIENT LIST` must contain.
    Flags(String),
    /// Client IDs, of which one must match.
    Ids(Vec<u64>),
    /// The minimum idle time in seconds.
    Idle(u64),
    Ip(String),
    LibName(Vec<u8>),
    LibVersion(Vec<u8>),
    LocalAddress(String),
    Name(Vec<u8>),
    Type(ClientType),
    User(Vec<u8>),
}

/// The client types that `CLIENT LIST TYPE` and `CLIENT KILL TYPE` distinguish.
#[derive(Clone, Copy, Debug, Eq, PartialEq)]
enum ClientType {
    Normal,
    Primary,
    Replica,
    PubSub,
}

impl ClientType {
    fn parse(word: &[u8]) -> Option<Self> {
        let word = word.to_ascii_lowercase();
        match word.as_slice() {
            b"normal" => Some(Self::Normal),
            b"slave" | b"replica" => Some(Self::Replica),
            b"pubsub" => Some(Self::PubSub),
            b"master" | b"primary" => Some(Self::Primary),
            _ => None,
        }
    }

    const fn of(flags: ClientFlags) -> Self {
        if flags.contains(ClientFlags::PRIMARY) {
            Self::Primary
        } else if flags.contains(ClientFlags::REPLICA) {
            Self::Replica
        } else if flags.contains(ClientFlags::SUBSCRIBED) {
            Self::PubSub
        } else {
            Self::Normal
        }
    }
}

impl Attribute {
    fn matches(&self, client: &ClientInfo<'_>) -> bool {
        // A client without a name never matches, even if the filter asks for the empty string.
        let has_name = |name: &[u8], wanted: &[u8]| !name.is_empty() && name == wanted;
        match self {
            Self::Address(address) => *address == client.addr,
            Self::Age(seconds) => client.age_seconds >= *seconds,
            Self::Capabilities(letters) => letters.is_empty() || client.follows_redirects,
            Self::Db(db) => client.db == *db,
            Self::Flags(letters) => {
                let has = client.flags.letters();
                letters.chars().all(|letter| has.contains(letter))
            }
            Self::Ids(ids) => ids.contains(&client.id),
            Self::Idle(seconds) => client.idle_seconds >= *seconds,
            Self::Ip(ip) => ip == without_port(&client.addr),
            Self::LibName(name) => has_name(client.lib_name, name),
            Self::LibVersion(version) => has_name(client.lib_version, version),
            Self::LocalAddress(address) => *address == client.local_addr,
            Self::Name(name) => has_name(client.name, name),
            Self::Type(kind) => ClientType::of(client.flags) == *kind,
            Self::User(name) => name == client.user,
        }
    }
}

impl ClientFilter {
    /// Parses a whole `CLIENT KILL` or `CLIENT LIST` command.
    ///
    /// # Errors
    /// Returns the text of the error reply for invalid syntax, for a database that is not below
    /// `databases`, and for a name that `is_user` rejects.
    pub fn parse(
        args: Args<'_>,
        databases: usize,
        is_user: impl Fn(&[u8]) -> bool,
    ) -> Result<Self, String> {
        let mut filter = Self::default();
        let kills = args.get(1).is_some_and(|word| is_word(word, "kill"));
        if let Some(address) = args.get(2).filter(|_| kills && args.len() == 3) {
            let address = String::from_utf8_lossy(address).into_owned();
            filter.add(Attribute::Address(address), false);
            filter.is_old_form = true;
            return Ok(filter);
        }
        filter.skips_caller = kills;
        let mut next = 2;
        while let Some(word) = args.get(next) {
            let value = args.get(next + 1).ok_or(SYNTAX)?;
            let text = || String::from_utf8_lossy(value).into_owned();
            let word = word.to_ascii_lowercase();
            let (name, negated) = match word.strip_prefix(b"not-") {
                Some(name) => (name, true),
                None => (&word[..], false),
            };
            next += 2;
            let attribute = match (name, negated) {
                (b"addr", _) => Attribute::Address(text()),
                (b"capa", _) => {
                    Attribute::Capabilities(letters("capa", text(), CAPABILITIES, negated)?)
                }
                (b"db", _) => Attribute::Db(db(canonical_integer(value), databases, negated)?),
                (b"flags", _) => Attribute::Flags(letters("flags", text(), FLAGS, negated)?),
                (b"id", _) => {
                    let ids = ids(args, next - 1, kills)?;
                    next += ids.len() - 1;
                    Attribute::Ids(ids)
                }
                (b"idle", false) => Attribute::Idle(seconds("idle", canonical_integer(value))?),
                (b"ip", _) => Attribute::Ip(text()),
                (b"laddr", _) => Attribute::LocalAddress(text()),
                (b"lib-name", _) => Attribute::LibName(value.to_vec()),
                (b"lib-ver", _) => Attribute::LibVersion(value.to_vec()),
                (b"maxage", false) => Attribute::Age(seconds("maxage", canonical_integer(value))?),
                (b"name", _) => Attribute::Name(value.to_vec()),
                (b"skipme", false) if is_word(value, "yes") || is_word(value, "no") => {
                    filter.skips_caller = is_word(value, "yes");
                    continue;
                }
                (b"type", _) => {
                    let kind = ClientType::parse(value);
                    let unknown = || format!("ERR Unknown client type '{}'", text());
                    Attribute::Type(kind.ok_or_else(unknown)?)
                }
                (b"user", _) if is_user(value) => Attribute::User(value.to_vec()),
                (b"user", _) => return Err(format!("ERR No such user '{}'", text())),
                _ => return Err(SYNTAX.to_owned()),
            };
            filter.add(attribute, negated);
        }
        Ok(filter)
    }

    /// Adds a condition, replacing any of the same kind. Lists of IDs are merged instead.
    fn add(&mut self, attribute: Attribute, negated: bool) {
        let kind = discriminant(&attribute);
        let mut known = self.conditions.iter_mut();
        let known = known.find(|it| it.negated == negated && discriminant(&it.attribute) == kind);
        match (known.map(|known| &mut known.attribute), attribute) {
            (Some(Attribute::Ids(known)), Attribute::Ids(more)) => known.extend(more),
            (Some(known), attribute) => *known = attribute,
            (None, attribute) => self.conditions.push(Condition { attribute, negated }),
        }
    }

    /// Returns whether the command is `CLIENT KILL address`, which has other replies.
    #[must_use]
    pub const fn is_old_form(&self) -> bool {
        self.is_old_form
    }

    /// Returns whether the filter selects `client`. `is_caller` is whether it has sent the command.
    #[must_use]
    pub fn includes(&self, client: &ClientInfo<'_>, is_caller: bool) -> bool {
        let holds =
            |condition: &Condition| condition.attribute.matches(client) != condition.negated;
        !(is_caller && self.skips_caller) && self.conditions.iter().all(holds)
    }

    /// Returns whether the filter has a condition on this peer address.
    #[must_use]
    pub fn has_address(&self, wanted: &str) -> bool {
        let mut conditions = self.conditions.iter();
        conditions
            .any(|it| matches!(&it.attribute, Attribute::Address(address) if address == wanted))
    }
}

/// Parses one or more client IDs, starting at argument `first`.
fn ids(args: Args<'_>, first: usize, kills: bool) -> Result<Vec<u64>, String> {
    let numbers = (first..).map_while(|at| canonical_integer(args.get(at)?));
    let ids = numbers.map(|number| u64::try_from(number).ok().filter(|id| *id > 0));
    match ids.collect::<Option<Vec<u64>>>() {
        Some(ids) if !ids.is_empty() => Ok(ids),
        // For a non-numeric ID in `CLIENT LIST`, use the error text of Redis. Valkey replies
        // "syntax error" instead.
        Some(_) if !kills => Err("ERR Invalid client ID".to_owned()),
        _ => Err("ERR client-id should be greater than 0".to_owned()),
    }
}

fn seconds(name: &str, value: Option<i64>) -> Result<u64, String> {
    let value = value.ok_or_else(|| format!("ERR {name} is not an integer or out of range"))?;
    let seconds = u64::try_from(value).ok().filter(|seconds| *seconds > 0);
    seconds.ok_or_else(|| format!("ERR {name} should be greater than 0"))
}

fn db(value: Option<i64>, databases: usize, negated: bool) -> Result<usize, String> {
    let name = if negated { "NOT-DB" } else { "DB" };
    let value = value.ok_or_else(|| format!("ERR {name} is not an integer or out of range"))?;
    let db = usize::try_from(value).ok().filter(|db| *db < databases);
    let last = databases - 1;
    db.ok_or_else(|| format!("ERR {name} number should be between 0 and {last}"))
}

/// Returns `letters` if all of them are in `known`, or else the error reply.
fn letters(name: &str, letters: String, known: &str, negated: bool) -> Result<String, String> {
    if letters.chars().all(|letter| known.contains(letter)) {
        return Ok(letters);
    }
    let location = if negated {
        format!("the NOT-{} filter", name.to_ascii_uppercase())
    } else {
        "the provided filter".to_owned()
    };
    Err(format!("ERR Unknown {name} found in {location}: {letters}"))
}

fn is_word(arg: &[u8], word: &str) -> bool {
    arg.eq_ignore_ascii_case(word.as_bytes())
}

fn without_port(address: &str) -> &str {
    let host = address.rsplit_once(':').map_or(address, |(host, _)| host);
    host.trim_start_matches('[').trim_end_matches(']')
}
