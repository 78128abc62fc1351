//! `CLIENT TRACKING` and its relatives.

use super::prefixes::{Prefixes, overlap};
use super::{ClientTracking, Mode};
use crate::data_plane::clients::session::Flags;
use crate::data_plane::execution::call::{Call, Flow, is_word, parse_i64};
use crate::data_plane::{ClientId, DataPlane};

/// The options of `CLIENT TRACKING`.
#[derive(Default)]
struct Options {
    redirect: Option<(u64, ClientId)>,
    prefixes: Vec<Vec<u8>>,
    broadcast: bool,
    opt_in: bool,
    opt_out: bool,
    no_loop: bool,
}

type Refusal = String;

const SYNTAX: &str = "ERR syntax error";

/// `CLIENT TRACKING ON|OFF [REDIRECT id] [PREFIX prefix ...] [BCAST] [OPTIN] [OPTOUT] [NOLOOP]`.
pub(crate) fn tracking(plane: &mut DataPlane, call: &Call<'_>) -> Flow {
    let outcome = parse(plane, call).and_then(|options| switch(plane, call, options));
    match outcome {
        Ok(()) => plane.clients.reply(call.client).ok(),
        Err(text) => return plane.clients.error(call.client, &text),
    }
    Flow::Next
}

fn parse(plane: &DataPlane, call: &Call<'_>) -> Result<Options, Refusal> {
    let mut options = Options::default();
    let mut words = call.args.iter().skip(3);
    while let Some(word) = words.next() {
        if is_word(word, "BCAST") {
            options.broadcast = true;
        } else if is_word(word, "OPTIN") {
            options.opt_in = true;
        } else if is_word(word, "OPTOUT") {
            options.opt_out = true;
        } else if is_word(word, "NOLOOP") {
            options.no_loop = true;
        } else if is_word(word, "REDIRECT") {
            let number = words.next().ok_or(SYNTAX)?;
            options.redirect = redirect(plane, options.redirect, number)?;
        } else if is_word(word, "PREFIX") {
            options.prefixes.push(words.next().ok_or(SYNTAX)?.to_vec());
        } else {
            return Err(SYNTAX.into());
        }
    }
    Ok(options)
}

fn redirect(
    plane: &DataPlane,
    before: Option<(u64, ClientId)>,
    number: &[u8],
) -> Result<Option<(u64, ClientId)>, Refusal> {
    if before.is_some() {
        return Err("ERR A client can only redirect to a single other client".into());
    }
    let number = parse_i64(number).ok_or("ERR value is not an integer or out of range")?;
    let number = u64::try_from(number).unwrap_or_default();
    let session = plane.clients.iter().find(|it| it.number == number);
    match session {
        Some(session) => Ok(Some((number, session.id))),
        None => Err("ERR The client ID you want redirect to does not exist".into()),
    }
}

fn switch(plane: &mut DataPlane, call: &Call<'_>, options: Options) -> Result<(), Refusal> {
    if call.arg_is(2, "OFF") {
        stop(plane, call.client);
        return Ok(());
    }
    if !call.arg_is(2, "ON") {
        return Err(SYNTAX.into());
    }
    let session = plane.clients.get(call.client);
    let old = session.and_then(|session| session.tracking.as_deref());
    check(&options, old)?;
    start(plane, call.client, options);
    Ok(())
}

/// Whether the options go together, and with what the client has asked for before.
fn check(options: &Options, old: Option<&ClientTracking>) -> Result<(), Refusal> {
    if !options.broadcast && !options.prefixes.is_empty() {
        return Err("ERR PREFIX option requires BCAST mode to be enabled".into());
    }
    if old.is_some_and(|old| old.broadcasts() != options.broadcast) {
        return Err(
            "ERR You can't switch BCAST mode on/off before disabling tracking for this \
                    client, and then re-enabling it with a different mode."
                .into(),
        );
    }
    if options.broadcast && (options.opt_in || options.opt_out) {
        return Err("ERR OPTIN and OPTOUT are not compatible with BCAST".into());
    }
    if options.opt_in && options.opt_out {
        return Err("ERR You can't specify both OPTIN mode and OPTOUT mode".into());
    }
    let switches = old.is_some_and(|old| match old.mode {
        Mode::OptIn => options.opt_out,
        Mode::OptOut => options.opt_in,
        _ => false,
    });
    if switches {
        return Err(
            "ERR You can't switch OPTIN/OPTOUT mode before disabling tracking for this \
                    client, and then re-enabling it with a different mode."
                .into(),
        );
    }
    check_prefixes(&options.prefixes, old)
}

/// No key may begin with two prefixes of one client: it would be told twice.
fn check_prefixes(prefixes: &[Vec<u8>], old: Option<&ClientTracking>) -> Result<(), Refusal> {
    let refuse = |prefix: &[u8], other: &[u8], whose: &str| {
        let (prefix, other) = (
            String::from_utf8_lossy(prefix),
            String::from_utf8_lossy(other),
        );
        Err(format!(
            "ERR Prefix '{prefix}' overlaps with {whose} prefix '{other}'. Prefixes for a single \
             client must not overlap."
        ))
    };
    let known = match old.map(|old| &old.mode) {
        Some(Mode::Broadcast(known)) => Some(known),
        _ => None,
    };
    for (index, prefix) in prefixes.iter().enumerate() {
        if let Some(other) = known.and_then(|known| known.overlapping(prefix)) {
            return refuse(prefix, other, "an existing");
        }
        let mut rest = prefixes.iter().skip(index + 1);
        if let Some(other) = rest.find(|other| overlap(other, prefix)) {
            return refuse(prefix, other, "another provided");
        }
    }
    Ok(())
}

fn start(plane: &mut DataPlane, client: ClientId, options: Options) {
    let Some(session) = plane.clients.get_mut(client) else {
        return;
    };
    let mut prefixes = options.prefixes;
    if options.broadcast && prefixes.is_empty() {
        prefixes.push(Vec::new());
    }
    let mode = match (options.broadcast, options.opt_in, options.opt_out) {
        (true, ..) => {
            let mut all = match session.tracking.take().map(|old| old.mode) {
                Some(Mode::Broadcast(known)) => known,
                _ => Prefixes::default(),
            };
            prefixes.iter().for_each(|prefix| all.insert(prefix));
            Mode::Broadcast(all)
        }
        (_, true, _) => Mode::OptIn,
        (_, _, true) => Mode::OptOut,
        _ => Mode::Read,
    };
    let wanted = ClientTracking {
        mode,
        redirect: options.redirect,
        no_loop: options.no_loop,
        caching: false,
        broken: false,
    };
    plane
        .tracking
        .start(session, wanted, prefixes, &mut plane.keyspace);
}

fn stop(plane: &mut DataPlane, client: ClientId) {
    if let Some(session) = plane.clients.get_mut(client)
        && let Some(tracking) = session.tracking.take()
    {
        session.flags.remove(Flags::TRACKING | Flags::REMEMBERED);
        plane
            .tracking
            .forget(client, &tracking, &mut plane.keyspace);
    }
}

/// `CLIENT CACHING YES|NO`.
pub(crate) fn caching(plane: &mut DataPlane, call: &Call<'_>) -> Flow {
    let session = plane.clients.get_mut(call.client);
    let Some(tracking) = session.and_then(|session| session.tracking.as_deref_mut()) else {
        let text = "ERR CLIENT CACHING can be called only when the client is in tracking mode with \
                    OPTIN or OPTOUT mode enabled";
        return plane.clients.error(call.client, text);
    };
    let refusal = if call.arg_is(2, "YES") {
        (!matches!(tracking.mode, Mode::OptIn)).then_some(
            "ERR CLIENT CACHING YES is only valid when tracking is enabled in OPTIN mode.",
        )
    } else if call.arg_is(2, "NO") {
        (!matches!(tracking.mode, Mode::OptOut)).then_some(
            "ERR CLIENT CACHING NO is only valid when tracking is enabled in OPTOUT mode.",
        )
    } else {
        Some(SYNTAX)
    };
    if let Some(text) = refusal {
        return plane.clients.error(call.client, text);
    }
    tracking.caching = true;
    plane.clients.ok(call.client)
}

/// `CLIENT GETREDIR`.
pub(crate) fn getredir(plane: &mut DataPlane, call: &Call<'_>) -> Flow {
    let session = plane.clients.get(call.client);
    let tracking = session.and_then(|session| session.tracking.as_deref());
    let number = tracking.map_or(-1, ClientTracking::redirect_number);
    plane.clients.reply(call.client).integer(number);
    Flow::Next
}

/// `CLIENT TRACKINGINFO`.
pub(crate) fn trackinginfo(plane: &mut DataPlane, call: &Call<'_>) -> Flow {
    let session = plane.clients.get(call.client);
    let tracking = session.and_then(|session| session.tracking.as_deref());
    let (words, number) = (
        words(tracking),
        tracking.map_or(-1, ClientTracking::redirect_number),
    );
    let prefixes: Vec<Vec<u8>> = match tracking.map(|tracking| &tracking.mode) {
        Some(Mode::Broadcast(prefixes)) => prefixes.iter().map(<[u8]>::to_vec).collect(),
        _ => Vec::new(),
    };
    let mut reply = plane.clients.reply(call.client);
    reply.map(3);
    reply.bulk(b"flags");
    reply.set(words.len());
    for word in words {
        reply.bulk(word.as_bytes());
    }
    reply.bulk(b"redirect");
    reply.integer(number);
    reply.bulk(b"prefixes");
    reply.array(prefixes.len());
    for prefix in prefixes {
        reply.bulk(&prefix);
    }
    Flow::Next
}

/// The state in the words of `CLIENT TRACKINGINFO`.
fn words(tracking: Option<&ClientTracking>) -> Vec<&'static str> {
    let Some(tracking) = tracking else {
        return vec!["off"];
    };
    let caching = tracking.caching;
    let words = [
        (true, "on"),
        (tracking.broadcasts(), "bcast"),
        (matches!(tracking.mode, Mode::OptIn), "optin"),
        (
            matches!(tracking.mode, Mode::OptIn) && caching,
            "caching-yes",
        ),
        (matches!(tracking.mode, Mode::OptOut), "optout"),
        (
            matches!(tracking.mode, Mode::OptOut) && caching,
            "caching-no",
        ),
        (tracking.no_loop, "noloop"),
        (tracking.broken, "broken_redirect"),
    ];
    let set = words.into_iter().filter(|(set, _)| *set);
    set.map(|(_, word)| word).collect()
}
