//! Ensures that only one process writes to a standby.

use shoal_observer::Info;

use crate::connection::Connection;
use crate::error::{Error, Result};
use crate::io::Io;
use crate::target::{Primary, Target};

const NAME_PREFIX: &str = "shoal-standby-";
const PROMOTE: &str = "promote";
const PROMOTING: &str = "a promotion is running";

/// The client name of a process. The greatest name wins: a promotion, or else the newest follower.
pub(super) struct Fence(String);

impl Fence {
    pub(super) fn new(io: &Io, is_promotion: bool) -> Self {
        let kind = if is_promotion { PROMOTE } else { "follow" };
        Self(format!(
            "{NAME_PREFIX}{kind}-{:016}-{:x}",
            io.unix().0,
            io.random()
        ))
    }

    /// Closes the connections of all earlier writers, so that none of their commands arrives later.
    ///
    /// Each process sets its name before it lists the others, so one of any two sees the other.
    pub(super) async fn raise(&self, target: &mut Target) -> Result<()> {
        for Primary { connection, .. } in &mut target.primaries {
            connection
                .query(&format!("CLIENT SETNAME {}", self.0))
                .await?;
            let own_id = connection.query("CLIENT ID").await?.as_integer();
            for Client { id, name } in writers(connection).await? {
                if id.parse().ok() == own_id {
                    continue;
                } else if name > self.0 {
                    // The promotion may still fail, and the follower must then continue.
                    return Err(match name.contains(PROMOTE) && !self.0.contains(PROMOTE) {
                        true => connection.unavailable(PROMOTING),
                        false => Error::Superseded,
                    });
                }
                connection.query(&format!("CLIENT KILL ID {id}")).await?;
            }
        }
        Ok(())
    }
}

/// Returns whether [`Fence::raise`] has failed because a promotion is running.
pub(super) fn is_promotion(error: &Error) -> bool {
    matches!(error, Error::Unavailable(_, text) if text == PROMOTING)
}

/// Returns whether a follower is connected to any primary.
pub(super) async fn has_follower(target: &mut Target) -> Result<bool> {
    for Primary { connection, .. } in &mut target.primaries {
        let clients = writers(connection).await?;
        if clients.iter().any(|client| !client.name.contains(PROMOTE)) {
            return Ok(true);
        }
    }
    Ok(false)
}

struct Client {
    id: String,
    name: String,
}

/// Returns the followers and the promotions among a node's clients.
async fn writers(connection: &mut Connection) -> Result<Vec<Client>> {
    let list = connection.query("CLIENT LIST TYPE normal").await?;
    let list = String::from_utf8_lossy(list.as_bytes().unwrap_or_default());
    let clients = list.lines().filter_map(|line| {
        let field = |name| line.split(' ').find_map(|word| word.strip_prefix(name));
        let name = field("name=").filter(|name| name.starts_with(NAME_PREFIX))?;
        Some(Client {
            id: field("id=")?.into(),
            name: name.into(),
        })
    });
    Ok(clients.collect())
}

/// Permits the connections to write for as long as their nodes are standbys.
pub(super) async fn become_writer(target: &mut Target) -> Result<()> {
    for Primary { connection, .. } in &mut target.primaries {
        let permitted = connection.query("CLIENT IMPORT-SOURCE ON").await;
        if let Err(error @ Error::Unavailable(..)) = permitted {
            return Err(error);
        }
        if Info::from(&connection.query("INFO replication").await?).get("standby") != Some("1") {
            return Err(Error::NotStandby(connection.address.clone()));
        }
        permitted?;
        // Like a replica's link, the connection must outlast memory pressure.
        connection
            .final_call(&[b"CLIENT", b"NO-EVICT", b"ON"])
            .await?;
    }
    Ok(())
}
