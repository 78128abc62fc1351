//! The parser of `INFO sharding`.

use crate::Info;

/// One node's count of one kind of request that needs several slots on one node.
#[derive(Clone, Debug, Eq, PartialEq)]
#[non_exhaustive]
pub struct CountedUse {
    /// The database.
    pub db: usize,
    /// The end of the field's name, such as `transactions`.
    pub kind: String,
    /// The number of requests.
    pub count: u64,
    /// The seconds since the last one.
    pub idle_seconds: u64,
    /// Commands and their keys, as the node has sent them.
    pub examples: Vec<String>,
}

impl CountedUse {
    /// Returns the counts in a reply.
    #[must_use]
    pub fn parse_all(info: &Info) -> Vec<Self> {
        let mut all = Vec::<Self>::new();
        for (name, value) in info.fields() {
            match name.strip_prefix("sharding_db") {
                // The examples follow their count. Their keys can look like subfields.
                Some(name) if name.contains("_example") => {
                    if let Some(last) = all.last_mut() {
                        last.examples.push(value.into());
                    }
                }
                Some(name) => all.extend(Self::parse(name, value)),
                None => {}
            }
        }
        all
    }

    fn parse(name: &str, value: &str) -> Option<Self> {
        let (db, kind) = name.split_once('_')?;
        Some(Self {
            db: db.parse().ok()?,
            kind: kind.into(),
            count: Info::subfield(value, "count")?.parse().ok()?,
            idle_seconds: Info::subfield(value, "idle_seconds")?.parse().ok()?,
            examples: Vec::new(),
        })
    }
}
