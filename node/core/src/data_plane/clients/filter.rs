//! The filters of `CLIENT LIST` and `CLIENT KILL`, in the syntax of Valkey 9.

use core::mem::discriminant;

use shoal_acl::{NodeLogin, Users};
use shoal_slots::Instant;

use super::line::{ClientType, flag_letters};
use super::{Flags, Session};
use crate::data_plane::base::{Call, SYNTAX, is_word};

/// The valid client flag letters, in Shoal or in Valkey.
const FLAGS: &str = "ABEIMNOPRSTUbcdeirtux";
/// The valid `CLIENT CAPA` letters: `r` for `redirect`.
const CAPABILITIES: &str = "r";

/// The filter of a `CLIENT LIST` or `CLIENT KILL`. A client must match all of its conditions.
#[derive(Debug, Default)]
pub(crate) struct ClientFilter {
    conditions: Vec<Condition>,
    skip_me: Option<bool>,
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

impl Attribute {
    fn matches(&self, session: &Session, now: Instant) -> bool {
        let info = &session.info;
        // A client without a name never matches, even if the filter asks for the empty string.
        let has_name = |name: &[u8], wanted: &[u8]| !name.is_empty() && name == wanted;
        match self {
            Self::Address(address) => *address == info.peer.addr,
            Self::Age(seconds) => now.since(info.created).as_secs() >= *seconds,
            Self::Capabilities(letters) => {
                letters.is_empty() || session.flags.contains(Flags::CAPA_REDIRECT)
            }
            Self::Db(db) => session.db == *db,
            Self::Flags(letters) => {
                let has = flag_letters(session);
                letters.chars().all(|letter| has.contains(letter))
            }
            Self::Ids(ids) => ids.contains(&session.number),
            Self::Idle(seconds) => now.since(session.last_active).as_secs() >= *seconds,
            Self::Ip(ip) => ip == info.peer.ip(),
            Self::LibName(name) => has_name(&info.lib_name, name),
            Self::LibVersion(version) => has_name(&info.lib_version, version),
            Self::LocalAddress(address) => *address == info.peer.local_addr,
            Self::Name(name) => has_name(&info.name, name),
            Self::Type(kind) => ClientType::of(session) == *kind,
            Self::User(name) => name == session.user.name(),
        }
    }
}

impl ClientFilter {
    /// Returns the filter for the legacy form `CLIENT KILL address`.
    pub(crate) fn of_address(address: &[u8]) -> Self {
        let mut filter = Self::default();
        let address = String::from_utf8_lossy(address).into_owned();
        filter.add(Attribute::Address(address), false);
        filter
    }

    /// Parses the arguments of `CLIENT KILL` or `CLIENT LIST`, or returns the error reply.
    pub(crate) fn parse(call: &Call<'_>, users: &Users, databases: usize) -> Result<Self, String> {
        let mut filter = Self::default();
        let mut next = 2;
        while let Some(word) = call.arg(next) {
            let value = call.arg(next + 1).ok_or(SYNTAX)?;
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
                (b"db", _) => Attribute::Db(db(call.arg_i64(next - 1), databases, negated)?),
                (b"flags", _) => Attribute::Flags(letters("flags", text(), FLAGS, negated)?),
                (b"id", _) => {
                    let ids = ids(call, next - 1)?;
                    next += ids.len() - 1;
                    Attribute::Ids(ids)
                }
                (b"idle", false) => Attribute::Idle(seconds("idle", call.arg_i64(next - 1))?),
                (b"ip", _) => Attribute::Ip(text()),
                (b"laddr", _) => Attribute::LocalAddress(text()),
                (b"lib-name", _) => Attribute::LibName(value.to_vec()),
                (b"lib-ver", _) => Attribute::LibVersion(value.to_vec()),
                (b"maxage", false) => Attribute::Age(seconds("maxage", call.arg_i64(next - 1))?),
                (b"name", _) => Attribute::Name(value.to_vec()),
                (b"skipme", false) if is_word(value, "yes") || is_word(value, "no") => {
                    filter.skip_me = Some(is_word(value, "yes"));
                    continue;
                }
                (b"type", _) => {
                    let kind = ClientType::parse(value);
                    let unknown = || format!("ERR Unknown client type '{}'", text());
                    Attribute::Type(kind.ok_or_else(unknown)?)
                }
                (b"user", _) if value == NodeLogin::USER.as_bytes() => {
                    Attribute::User(value.to_vec())
                }
                (b"user", _) => {
                    let user = users.get(value).map(|user| user.name().to_vec());
                    Attribute::User(user.ok_or_else(|| format!("ERR No such user '{}'", text()))?)
                }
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

    /// Returns whether the calling client is excluded, or `default` if `SKIPME` was not given.
    pub(crate) fn skips_me(&self, default: bool) -> bool {
        self.skip_me.unwrap_or(default)
    }

    pub(crate) fn includes(&self, session: &Session, now: Instant) -> bool {
        let mut conditions = self.conditions.iter();
        conditions.all(|condition| condition.attribute.matches(session, now) != condition.negated)
    }

    /// Returns whether the filter has a condition on this peer address.
    pub(crate) fn has_address(&self, wanted: &str) -> bool {
        let mut conditions = self.conditions.iter();
        conditions
            .any(|it| matches!(&it.attribute, Attribute::Address(address) if address == wanted))
    }
}

/// Parses one or more client IDs, starting at argument `first`.
fn ids(call: &Call<'_>, first: usize) -> Result<Vec<u64>, String> {
    let numbers = (first..).map_while(|at| call.arg_i64(at));
    let ids = numbers.map(|number| u64::try_from(number).ok().filter(|id| *id > 0));
    match ids.collect::<Option<Vec<u64>>>() {
        Some(ids) if !ids.is_empty() => Ok(ids),
        // For a non-numeric ID in `CLIENT LIST`, use the error text of Redis. Valkey replies
        // "syntax error" instead.
        Some(_) if call.arg_is(1, "list") => Err("ERR Invalid client ID".to_owned()),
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
