//! The parser of `INFO` and `CLUSTER INFO` replies.

use core::fmt;
use core::ops::Range;
use core::str::FromStr;

use memchr::memchr;
use shoal_config::info_fields::MAXMEMORY_EFFECTIVE;
use shoal_resp::Frame;

/// A reply to `INFO` or `CLUSTER INFO`: one `name:value` field per line.
///
/// Section headings and other lines without a colon are skipped.
///
/// ```
/// use shoal_observer::Info;
///
/// let info = Info::new("# Server\r\nrole:master\r\nhz:10\r\ndb3:keys=12,expires=1\r\n");
/// assert_eq!(info.get("role"), Some("master"));
/// assert_eq!(info.number("hz"), Some(10));
/// assert_eq!(info.get("db3").and_then(|db| Info::subfield(db, "expires")), Some("1"));
/// assert_eq!(Vec::from_iter(info.databases()), [(3, 12)]);
/// ```
#[derive(Clone, Default, Eq, PartialEq)]
pub struct Info {
    text: String,
    /// The positions of each field's name and value in `text`.
    fields: Vec<(Range<usize>, Range<usize>)>,
}

impl Info {
    /// Parses the text of a reply.
    pub fn new(text: impl Into<String>) -> Self {
        let (text, mut fields, mut start) = (text.into(), Vec::new(), 0);
        // Managed nodes parse these replies all the time, and this crate is built without optimization.
        while start < text.len() {
            let rest = &text.as_bytes()[start..];
            let line = &rest[..memchr(b'\n', rest).unwrap_or(rest.len())];
            if let Some(colon) = memchr(b':', line) {
                let (colon, end) = (start + colon, start + line.trim_ascii_end().len());
                fields.push((start..colon, colon + 1..end));
            }
            start += line.len() + 1;
        }
        Self { text, fields }
    }

    /// Returns the name and value of each field, in the order of the reply.
    pub fn fields(&self) -> impl Iterator<Item = (&str, &str)> {
        let fields = self.fields.iter().cloned();
        fields.map(|(name, value)| (&self.text[name], &self.text[value]))
    }

    /// Returns the value of a field.
    #[must_use]
    pub fn get(&self, name: &str) -> Option<&str> {
        let mut candidates = self.fields.iter().filter(|it| it.0.len() == name.len());
        let (_, value) = candidates.find(|it| self.text[it.0.clone()] == *name)?;
        Some(&self.text[value.clone()])
    }

    /// Returns the value of a field, or `None` if it is missing or not a valid `T`.
    #[must_use]
    pub fn number<T: FromStr>(&self, name: &str) -> Option<T> {
        self.get(name)?.parse().ok()
    }

    /// Returns the bytes above which the server evicts keys or refuses writes, or 0 if it has no
    /// limit. On Shoal, this includes the effect of `maxmemory-rss`.
    #[must_use]
    pub fn memory_limit(&self) -> Option<u64> {
        (self.number(MAXMEMORY_EFFECTIVE)).or_else(|| self.number("maxmemory"))
    }

    /// Returns the index and key count of each non-empty database.
    pub fn databases(&self) -> impl Iterator<Item = (u32, u64)> {
        self.fields().filter_map(|(name, value)| {
            let index = name.strip_prefix("db")?.parse().ok()?;
            Some((index, Self::subfield(value, "keys")?.parse().ok()?))
        })
    }

    /// Returns the number of keys in all databases.
    #[must_use]
    pub fn key_count(&self) -> u64 {
        (self.databases()).fold(0, |sum, (_, keys)| keys.saturating_add(sum))
    }

    /// Returns the value of each field such as `slave0:ip=10.0.0.1,port=7000,state=online`.
    pub fn replicas(&self) -> impl Iterator<Item = &str> {
        self.fields().filter_map(|(name, value)| {
            name.strip_prefix("slave")?.parse::<u32>().ok()?;
            Some(value)
        })
    }

    /// Returns the number of commands that the server has executed, without those for which
    /// [`is_monitoring_command`] is `true`.
    ///
    /// If the reply has no `commandstats` section, returns `total_commands_processed`.
    #[must_use]
    pub fn application_commands(&self) -> Option<u64> {
        let counts = self.fields().filter_map(|(name, value)| {
            let is_monitoring = is_monitoring_command(name.strip_prefix("cmdstat_")?);
            let calls: u64 = Self::subfield(value, "calls")?.parse().ok()?;
            Some(if is_monitoring { 0 } else { calls })
        });
        let sum = counts.reduce(u64::saturating_add);
        sum.or_else(|| self.number("total_commands_processed"))
    }

    /// Returns one part of a compound value such as `keys=3,expires=0`.
    #[must_use]
    pub fn subfield<'a>(value: &'a str, name: &str) -> Option<&'a str> {
        let mut parts = value.split(',');
        parts.find_map(|part| part.strip_prefix(name)?.strip_prefix('='))
    }
}

/// Returns `true` for a command that monitors or administers a server, or sets up a connection.
/// `name` is lowercase, as in `INFO commandstats`: `info` or `cluster|nodes`.
#[must_use]
pub fn is_monitoring_command(name: &str) -> bool {
    const COMMANDS: [&str; 14] = [
        "acl",
        "auth",
        "client",
        "cluster",
        "commandlog",
        "config",
        "function",
        "hotkeys",
        "info",
        "latency",
        "module",
        "psync",
        "replconf",
        "slowlog",
    ];
    COMMANDS.contains(&name.split_once('|').map_or(name, |(command, _)| command))
}

impl From<&Frame> for Info {
    /// Reads a string reply. Any other reply, including an error, has no fields.
    fn from(reply: &Frame) -> Self {
        Self::new(String::from_utf8_lossy(
            reply.as_bytes().unwrap_or_default(),
        ))
    }
}

impl fmt::Debug for Info {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_tuple("Info").field(&self.text).finish()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn field_ends_at_the_line_end_and_its_name_at_the_first_colon() {
        let info = Info::new("# Café\r\n\r\nempty: \r\né:[::1]:7000\nempty:again\r\n:\nlast:1");
        let fields = Vec::from_iter(info.fields());
        assert_eq!(fields[..2], [("empty", ""), ("é", "[::1]:7000")]);
        assert_eq!(fields[2..], [("empty", "again"), ("", ""), ("last", "1")]);
        assert_eq!((info.get("empty"), info.get("emptx")), (Some(""), None));
    }

    #[test]
    fn application_commands_omit_monitoring_if_command_statistics_are_present() {
        let total = "total_commands_processed:12\r\n";
        assert_eq!(Info::new(total).application_commands(), Some(12));
        let stats = "cmdstat_get:calls=3\r\ncmdstat_info:calls=4\r\ncmdstat_cluster|nodes:calls=5";
        let info = Info::new(format!("{total}{stats}"));
        assert_eq!(info.application_commands(), Some(3));
    }

    #[test]
    fn key_count_of_each_database_is_parsed_from_the_keyspace_section_of_info() {
        let info = Info::new("# Keyspace\r\ndb0:keys=12,expires=1\r\ndb13:keys=1\r\ndbx:keys=9");
        assert_eq!(Vec::from_iter(info.databases()), [(0, 12), (13, 1)]);
        assert_eq!(Info::new("# Keyspace").databases().count(), 0);
    }
}
