//! The handshake up to `PSYNC`: the exact commands for every option, and the replies that end it.

use shoal_replication::{Credentials, DisconnectReason, LineError};

use super::basics::{at, node};
use super::link::{Closed, Link, Stage};

/// The effect of an error reply to a command.
#[derive(Clone, Copy)]
enum OnError {
    Ignore,
    Refuse,
    RefuseAuth,
}

pub fn introduce(link: &mut Link<'_>) -> Result<(), Closed> {
    link.disturb()?;
    if link.draw.one_in(3) {
        link.change_identity()?;
    }
    let commands = configure(link);
    let is_pinned = link.draw.flag();
    link.replica.expect_primary(is_pinned.then(|| node(0)));
    link.replica.handle_connected(at(link.now));
    (link.stage, link.last_io) = (Stage::Replies, link.now);
    link.expect_command("PING");
    ping_reply(link)?;

    let user = link
        .config
        .credentials
        .as_ref()
        .and_then(|it| it.user.as_ref());
    let asks_id = is_pinned && user.is_none();
    commands
        .iter()
        .for_each(|(text, _)| link.expect_command(text));
    if asks_id {
        link.expect_command("CLUSTER MYID");
    }
    for (_, on_error) in commands {
        // A premature confirmation has no effect.
        link.replica.confirm_primary();
        let is_error = link.draw.one_in(12);
        let line = reply(link, if is_error { "-ERR no" } else { "+OK" })?.into();
        match on_error {
            OnError::Refuse if is_error => link.fail(Some(DisconnectReason::Refused(line)))?,
            OnError::RefuseAuth if is_error => {
                link.fail(Some(DisconnectReason::AuthRefused(line)))?
            }
            _ => {}
        }
    }
    if is_pinned && !(asks_id && id_reply(link)?) {
        link.stage = Stage::Confirmation;
        link.expect(&[]);
        link.disturb()?;
        if link.draw.one_in(12) {
            link.read(b"+");
            return link.fail(Some(DisconnectReason::Line(LineError::Unexpected)));
        }
        link.replica.confirm_primary();
    }
    Ok(())
}

/// Expects the pending output, and sends `line` unless a fault comes first.
pub fn reply(link: &mut Link<'_>, line: &str) -> Result<String, Closed> {
    link.expect(&[]);
    link.disturb()?;
    let end = link.draw.pick(&["\r\n", "\r\n", "\n"]);
    link.feed(format!("{line}{end}").as_bytes());
    Ok(line.into())
}

/// Draws the options, and returns the commands that they require after `PING`.
fn configure(link: &mut Link<'_>) -> Vec<(String, OnError)> {
    let (draw, config, replica) = (&mut *link.draw, &mut link.config, &mut link.replica);
    let mut commands = Vec::new();
    config.credentials = draw.maybe(|draw| Credentials {
        user: draw.maybe(|_| "user".into()),
        password: "secret".into(),
    });
    if let Some(Credentials { user, .. }) = &config.credentials {
        let user = if user.is_some() { " user" } else { "" };
        commands.push((format!("AUTH{user} secret"), OnError::RefuseAuth));
    }
    (config.announce_ip, config.passive) = (draw.maybe(|draw| draw.host()), draw.flag());
    config.announce_version = draw.one_in(3).then(|| "7.2.0".into());
    config.node_id = draw.maybe(|_| node(1));
    replica.config_mut().clone_from(config);

    let [no_failover, no_keys, foreign] = [(); 3].map(|()| draw.flag());
    replica.announce_no_failover(no_failover);
    replica.announce_no_keys(no_keys);
    replica.announce_foreign_data(foreign);
    // This capability cannot be withdrawn, so it must be the same for all connections.
    let coordinates = config.listening_port % 2 == 0;
    if coordinates {
        replica.announce_coordinated_failover();
    }
    let capas = |capas: &[(bool, &str)]| -> String {
        let present = capas.iter().filter(|it| it.0);
        present.map(|it| [" capa ", it.1].concat()).collect()
    };
    let node_capas = capas(&[
        (coordinates, "coordinated-failover"),
        (no_failover, "no-failover"),
        (no_keys, "no-keys"),
        (foreign, "foreign-data"),
    ]);
    let version = config
        .announce_version
        .as_deref()
        .or(link.reports_version.then_some("9.0.0"));
    let options = [
        Some(format!("listening-port {}", config.listening_port)),
        config
            .announce_ip
            .as_ref()
            .map(|ip| format!("ip-address {ip}")),
        Some(format!(
            "capa eof capa psync2{}",
            capas(&[(config.passive, "passive")])
        )),
        version.map(|it| format!("version {it}")),
        config
            .node_id
            .map(|id| format!("set-cluster-node-id {id}{node_capas}")),
    ];
    let options = options.into_iter().flatten();
    commands.extend(options.map(|it| (format!("REPLCONF {it}"), OnError::Ignore)));
    commands.extend(link.identity.map(|it| {
        let (node, epoch, incarnation) = (it.node, it.epoch.0, it.incarnation.0);
        let capa = capas(&[(it.is_eligible, "sync-replica")]);
        let options = format!("{node} epoch {epoch} incarnation {incarnation:016x}{capa}");
        (
            format!("REPLCONF set-cluster-node-id {options}"),
            OnError::Refuse,
        )
    }));
    commands
}

fn ping_reply(link: &mut Link<'_>) -> Result<(), Closed> {
    let accepted = [
        "+PONG",
        "-MISCONF x",
        "-NOAUTH x",
        "-NOPERM x",
        "-ERR operation not permitted",
    ];
    let (max, choice) = (link.config.line_len_max, link.draw.below(24));
    if choice == 0 {
        let line = link.draw.pick(&["-LOADING x", "-ERR x", "-", "", ":1"]);
        let line = reply(link, line)?;
        link.fail(Some(DisconnectReason::Refused(line.into())))
    } else if choice <= 3 {
        // The limit includes the newline.
        let mut line = vec![b'+'; max];
        let is_too_long = choice == 1;
        line.truncate(max - usize::from(!is_too_long));
        line.extend((!is_too_long || link.draw.flag()).then_some(b'\n'));
        link.expect(&[]);
        link.feed(&line);
        match is_too_long {
            true => link.fail(Some(DisconnectReason::Line(LineError::TooLong { max }))),
            false => Ok(()),
        }
    } else {
        reply(link, accepted[choice % accepted.len()]).map(drop)
    }
}

/// Answers `CLUSTER MYID`. Returns whether that has identified the primary.
fn id_reply(link: &mut Link<'_>) -> Result<bool, Closed> {
    let choice = link.draw.below(16);
    if choice == 0 {
        reply(link, "-ERR This instance has cluster support disabled")?;
        return link.fail(Some(DisconnectReason::WrongPrimary { found: None }));
    } else if choice > 10 {
        return reply(link, "-NOPERM x").map(|_| false);
    }
    reply(link, "$40")?;
    let (id, failure) = match choice {
        1 => (
            "short".into(),
            DisconnectReason::Line(LineError::Unexpected),
        ),
        2 => (
            node(3).to_string(),
            DisconnectReason::WrongPrimary {
                found: Some(node(3)),
            },
        ),
        _ => return reply(link, node(0).as_str()).map(|_| true),
    };
    reply(link, &id)?;
    link.fail(Some(failure))
}
