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
use crate::connection::Connection;
use crate::link::{Link, LinkError, encode};

/// The maximum number of databases that are searched. `INFO` can name higher ones.
const DATABASES_MAX: u32 = 1 << 16;
/// The number of databases at which a pipeline of the search stops growing.
const ROUND_MAX: u32 = 256;
/// A database index that no server has.
const NO_DATABASE: &str = "2147483647";

/// The databases of one server that have keys.
#[derive(Debug)]
pub(crate) struct Keyspace {
    /// The number of keys by database index.
    pub(crate) counts: BTreeMap<u32, u64>,
    /// The reason why databases other than 0 may be missing from `counts`.
    pub(crate) gap: Option<String>,
}

impl Keyspace {
    /// Searches every database that `link` can select. `reported` is the result of
    /// [`reported_databases`].
    pub(crate) async fn search(
        mut link: Connection,
        reported: Option<&[(u32, u64)]>,
    ) -> Result<Self, LinkError> {
        let mut counts = BTreeMap::from_iter(reported.unwrap_or_default().iter().copied());
        if let Vacant(count) = counts.entry(0) {
            count.insert(count_keys(&mut link).await?);
        }
        let (candidates, denial) = other_databases(&mut link).await?;
        for database in candidates {
            if let Vacant(count) = counts.entry(database) {
                link.request(&["SELECT", &database.to_string()]).await?;
                count.insert(count_keys(&mut link).await?);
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
pub(crate) fn reported_databases(text: &str) -> Option<Vec<(u32, u64)>> {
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
async fn other_databases(link: &mut Connection) -> Result<(Vec<u32>, Option<String>), LinkError> {
    let mut found = Vec::new();
    // A server with a single keyspace may accept and ignore every `SELECT`.
    match link.request(&["SELECT", NO_DATABASE]).await {
        Ok(_) => return Ok((found, None)),
        Err(LinkError::Refused(_)) => {}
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
        let replies = link
            .exchange(&request, 2 * databases.clone().count())
            .await?;
        for (database, replies) in databases.zip(replies.chunks(2)) {
            match LinkError::check(&replies[0]).map_err(|failure| failure.to_string()) {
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
async fn count_keys(link: &mut Connection) -> Result<u64, LinkError> {
    match link.request(&["DBSIZE"]).await {
        Ok(Frame::Integer(keys @ 1..)) => return Ok(keys.unsigned_abs()),
        Ok(_) | Err(LinkError::Refused(_)) => {}
        Err(failure) => return Err(failure),
    }
    let (mut cursor, mut count) = (Bytes::from("0"), 0);
    loop {
        let request = encode(&[&b"SCAN"[..], &cursor, b"COUNT", b"100"]);
        let mut replies = link.exchange(&request, 1).await?;
        replies.iter().try_for_each(LinkError::check)?;
        let reply = replies.pop().and_then(parse_scan_reply);
        let (next, keys) =
            reply.ok_or_else(|| LinkError::Refused("unexpected reply to SCAN".into()))?;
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
        assert_eq!(reported_databases("# Keyspace\r\n"), Some(Vec::new()));
        let text = "# Keyspace\r\ndb0:keys=0\r\ndb3:keys=2,expires=0\r\n";
        assert_eq!(reported_databases(text), Some(vec![(3, 2)]));
        assert_eq!(reported_databases("# Server\r\nrole:master\r\n"), None);
        assert_eq!(reported_databases("# Keyspace\r\ndb0:unknown\r\n"), None);
    }
}
