//! Finds the databases of a server that have keys.
//!
//! A proxy or a managed service can omit the Keyspace section of `INFO`, or report only a part of
//! the data there. A database therefore counts as empty only if `SCAN` returns no key for it.

use std::collections::BTreeMap;
use std::collections::btree_map::Entry::Vacant;

use bytes::Bytes;
use shoal_observer::Info;
use shoal_resp::Frame;

use super::scan::parse_scan_reply;
use crate::remote::{Client, Failure, encode};

/// The maximum number of databases that are searched. `INFO` can name higher ones.
const DATABASES_MAX: u32 = 1 << 16;
/// The number of databases at which a pipeline of the search stops growing.
const ROUND_MAX: u32 = 256;
/// A database index that no server has.
const NO_DATABASE: &str = "2147483647";

/// The databases of one server that have keys.
#[derive(Debug)]
pub(super) struct Keyspace {
    /// The number of keys by database index.
    pub(super) counts: BTreeMap<u32, u64>,
    /// The reason why databases other than 0 may be missing from `counts`.
    pub(super) gap: Option<String>,
}

impl Keyspace {
    /// Searches every database that `client` can select. `reported` is the result of [`reported`].
    pub(super) async fn search(
        mut client: Client,
        reported: Option<&[(u32, u64)]>,
    ) -> Result<Self, Failure> {
        let mut counts = BTreeMap::from_iter(reported.unwrap_or_default().iter().copied());
        if let Vacant(count) = counts.entry(0) {
            count.insert(count_keys(&mut client).await?);
        }
        let (candidates, denial) = other_databases(&mut client).await?;
        for database in candidates {
            if let Vacant(count) = counts.entry(database) {
                client.query(&["SELECT", &database.to_string()]).await?;
                count.insert(count_keys(&mut client).await?);
            }
        }
        counts.retain(|_, keys| *keys > 0);
        let gap = denial.filter(|_| reported.is_none());
        let gap = gap.map(|why| format!("INFO has no Keyspace section, and SELECT fails ({why})"));
        Ok(Self { counts, gap })
    }
}

/// Returns the index and key count of each database with keys in a reply to `INFO`. Returns `None`
/// if the Keyspace section is missing or unreadable. An empty server still sends its heading.
pub(super) fn reported(text: &str) -> Option<Vec<(u32, u64)>> {
    (text.lines()).find(|line| line.trim_end().eq_ignore_ascii_case("# Keyspace"))?;
    let info = Info::new(text);
    let is_database = |name: &str| {
        name.strip_prefix("db")
            .is_some_and(|it| it.parse::<u32>().is_ok())
    };
    let lines = info.fields().filter(|(name, _)| is_database(name));
    let mut databases = Vec::from_iter(info.databases());
    let is_readable = lines.count() == databases.len();
    databases.retain(|(_, keys)| *keys > 0);
    is_readable.then_some(databases)
}

/// Returns the databases other than 0 that `SCAN` does not show to be empty. Also returns the error
/// reply that ended the search before the server's last database, if there was one.
async fn other_databases(client: &mut Client) -> Result<(Vec<u32>, Option<String>), Failure> {
    let mut found = Vec::new();
    // A server with a single keyspace may accept and ignore every `SELECT`.
    match client.query(&["SELECT", NO_DATABASE]).await {
        Ok(_) => return Ok((found, None)),
        Err(Failure::Refused(_)) => {}
        Err(failure) => return Err(failure),
    }
    let mut next = 1;
    while next < DATABASES_MAX {
        // Rounds end at the usual numbers of databases, 1 and 16, and then grow. Few commands thus
        // fail and appear in the server's error statistics.
        let databases = next..=if next == 1 {
            1
        } else {
            (2 * next).clamp(16, next + ROUND_MAX)
        };
        next = databases.end() + 1;
        let mut request = Vec::new();
        for database in databases.clone() {
            request.extend(encode(&["SELECT", &database.to_string()]));
            request.extend(encode(&["SCAN", "0", "COUNT", "1"]));
        }
        let replies = client
            .exchange(&request, 2 * databases.clone().count())
            .await?;
        for (database, replies) in databases.zip(replies.chunks(2)) {
            match Failure::check(&replies[0]).map_err(|failure| failure.to_string()) {
                Ok(()) if is_empty_scan(&replies[1]) => {}
                Ok(()) => found.push(database),
                Err(why) => {
                    return Ok((found, Some(why).filter(|it| !is_beyond_last_database(it))));
                }
            }
        }
    }
    Ok((found, Some("the server has too many databases".into())))
}

fn is_beyond_last_database(error: &str) -> bool {
    error.contains("out of range") || error.contains("not allowed in cluster mode")
}

fn is_empty_scan(reply: &Frame) -> bool {
    parse_scan_reply(reply.clone()).is_some_and(|(cursor, keys)| cursor == "0" && keys.is_empty())
}

/// Counts the keys of the selected database. Only `SCAN` can establish a count of 0.
async fn count_keys(client: &mut Client) -> Result<u64, Failure> {
    match client.query_frame(&["DBSIZE"]).await {
        Ok(Frame::Integer(keys @ 1..)) => return Ok(keys.unsigned_abs()),
        Ok(_) | Err(Failure::Refused(_)) => {}
        Err(failure) => return Err(failure),
    }
    let (mut cursor, mut count) = (Bytes::from("0"), 0);
    loop {
        let request = encode(&[&b"SCAN"[..], &cursor, b"COUNT", b"100"]);
        let mut replies = client.exchange(&request, 1).await?;
        replies.iter().try_for_each(Failure::check)?;
        let reply = replies.pop().and_then(parse_scan_reply);
        let (next, keys) =
            reply.ok_or_else(|| Failure::Refused("unexpected reply to SCAN".into()))?;
        (cursor, count) = (next, count + keys.len() as u64);
        if cursor == "0" {
            return Ok(count);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn missing_or_unreadable_keyspace_section_differs_from_an_empty_one() {
        assert_eq!(reported("# Keyspace\r\n"), Some(Vec::new()));
        let text = "# Keyspace\r\ndb0:keys=0\r\ndb3:keys=2,expires=0\r\n";
        assert_eq!(reported(text), Some(vec![(3, 2)]));
        assert_eq!(reported("# Server\r\nrole:master\r\n"), None);
        assert_eq!(reported("# Keyspace\r\ndb0:unknown\r\n"), None);
    }
}
