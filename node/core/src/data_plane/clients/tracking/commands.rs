//! `CLIENT TRACKING`, `CACHING`, `GETREDIR` and `TRACKINGINFO`.

use shoal_keyspace::Keyspace;

use super::prefixes::{Prefixes, overlap};
use super::{ClientTracking, Mode, Tracking};
use crate::data_plane::base::{
    Call, ClientId, Flow, NOT_AN_INTEGER, Outcome, Reply, ReplyWriterExt, SYNTAX, is_word,
    parse_i64,
};
use crate::data_plane::clients::{Clients, Flags, Session};

/// The state that `CLIENT TRACKING` changes.
pub(crate) struct TrackingContext<'a> {
    pub(crate) clients: &'a mut Clients,
    pub(crate) tracking: &'a mut Tracking,
    pub(crate) keyspace: &'a mut Keyspace,
}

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

/// Handles `CLIENT TRACKING ON|OFF [REDIRECT id] [PREFIX prefix ...] [BCAST] [OPTIN] [OPTOUT]
/// [NOLOOP]`.
pub(crate) fn tracking(cx: TrackingContext<'_>, call: &Call<'_>) -> Outcome {
    let options = parse(cx.clients, call)?;
    let on = call.arg_choice(2, &[("ON", true), ("OFF", false)]);
    let session = cx.clients.get_mut(call.client);
    if on.ok_or(SYNTAX)? {
        let old = session.as_ref().and_then(|it| it.tracking.as_deref());
        check(&options, old)?;
        if let Some(session) = session {
            start(session, options, cx.tracking, cx.keyspace);
        }
    } else if let Some(session) = session
        && let Some(old) = session.tracking.take()
    {
        session.flags.remove(Flags::TRACKING | Flags::TRACKS_READS);
        cx.tracking.forget(call.client, &old, cx.keyspace);
    }
    Ok(Reply::Ok)
}

fn parse(clients: &Clients, call: &Call<'_>) -> Result<Options, String> {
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
            if options.redirect.is_some() {
                return Err("ERR A client can only redirect to a single other client".into());
            }
            let number = parse_i64(number).ok_or(NOT_AN_INTEGER)?;
            let number = u64::try_from(number).unwrap_or_default();
            let port = clients.flags_of(call.client) & Flags::SENTINEL;
            let mut on_port = clients
                .iter()
                .filter(|it| it.flags & Flags::SENTINEL == port);
            let target = on_port.find(|it| it.number == number);
            let target = target.ok_or("ERR The client ID you want redirect to does not exist")?;
            options.redirect = Some((number, target.id));
        } else if is_word(word, "PREFIX") {
            options.prefixes.push(words.next().ok_or(SYNTAX)?.to_vec());
        } else {
            return Err(SYNTAX.into());
        }
    }
    Ok(options)
}

/// Checks that the options are compatible with each other and with the client's current mode.
fn check(options: &Options, old: Option<&ClientTracking>) -> Result<(), String> {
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

/// Rejects overlapping `BCAST` prefixes, which would send a client two invalidations for one key.
fn check_prefixes(prefixes: &[Vec<u8>], old: Option<&ClientTracking>) -> Result<(), String> {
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

fn start(
    session: &mut Session,
    options: Options,
    tracking: &mut Tracking,
    keyspace: &mut Keyspace,
) {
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
    tracking.start(session, wanted, prefixes, keyspace);
}

/// Handles `CLIENT CACHING YES|NO`.
pub(crate) fn caching(clients: &mut Clients, call: &Call<'_>) -> Outcome {
    let session = clients.get_mut(call.client);
    let tracking = session.and_then(|it| it.tracking.as_deref_mut()).ok_or(
        "ERR CLIENT CACHING can be called only when the client is in tracking mode with OPTIN or \
         OPTOUT mode enabled",
    )?;
    let yes = call.arg_choice(2, &[("YES", true), ("NO", false)]);
    let (answer, mode) = match (yes.ok_or(SYNTAX)?, &tracking.mode) {
        (true, Mode::OptIn) | (false, Mode::OptOut) => {
            tracking.caching = true;
            return Ok(Reply::Ok);
        }
        (true, _) => ("YES", "OPTIN"),
        (false, _) => ("NO", "OPTOUT"),
    };
    Err(format!(
        "ERR CLIENT CACHING {answer} is only valid when tracking is enabled in {mode} mode."
    ))
}

/// Handles `CLIENT GETREDIR`.
pub(crate) fn getredir(clients: &mut Clients, call: &Call<'_>) -> Outcome {
    let session = clients.get(call.client);
    let tracking = session.and_then(|session| session.tracking.as_deref());
    let redirect = tracking.map_or(-1, ClientTracking::redirect_number);
    Ok(Reply::Integer(redirect))
}

/// Handles `CLIENT TRACKINGINFO`.
pub(crate) fn trackinginfo(clients: &mut Clients, call: &Call<'_>) -> Flow {
    let session = clients.get(call.client);
    let tracking = session.and_then(|session| session.tracking.as_deref());
    let flags = tracking.map_or(vec!["off"], flags);
    let redirect = tracking.map_or(-1, ClientTracking::redirect_number);
    let prefixes: Vec<Vec<u8>> = match tracking.map(|tracking| &tracking.mode) {
        Some(Mode::Broadcast(prefixes)) => prefixes.iter().map(<[u8]>::to_vec).collect(),
        _ => Vec::new(),
    };
    let mut reply = clients.reply(call.client);
    reply.map(3);
    reply.field("flags").set(flags.len());
    for flag in flags {
        reply.bulk(flag.as_bytes());
    }
    reply.field("redirect").integer(redirect);
    reply.field("prefixes").bulks(&prefixes);
    Flow::Next
}

/// Returns the `flags` field of `CLIENT TRACKINGINFO`.
fn flags(tracking: &ClientTracking) -> Vec<&'static str> {
    let opt_in = matches!(tracking.mode, Mode::OptIn);
    let opt_out = matches!(tracking.mode, Mode::OptOut);
    let flags = [
        (true, "on"),
        (tracking.broadcasts(), "bcast"),
        (opt_in, "optin"),
        (opt_in && tracking.caching, "caching-yes"),
        (opt_out, "optout"),
        (opt_out && tracking.caching, "caching-no"),
        (tracking.no_loop, "noloop"),
        (tracking.broken, "broken_redirect"),
    ];
    let set = flags.into_iter().filter(|(set, _)| *set);
    set.map(|(_, flag)| flag).collect()
}
