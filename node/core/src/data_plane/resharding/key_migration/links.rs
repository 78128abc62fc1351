//! A cache of idle `MIGRATE` connections, which keep their selected database.
//!
//! Permissions depend on the authenticated user, so a connection is reused only by commands with
//! the same credentials.

use core::time::Duration;
use std::collections::BTreeMap;

use shoal_slots::Instant;

use super::request::Target;
use super::{Credentials, KeyMigrationSpec};
use crate::link::DataLinkId;

/// How long an idle connection is kept.
const IDLE_TIMEOUT: Duration = Duration::from_secs(10);
/// The maximum number of idle connections.
const IDLE_LINKS_MAX: usize = 64;

#[derive(Clone, Debug)]
pub(super) struct IdleLink {
    pub(super) link: DataLinkId,
    target: Target,
    /// The credentials that the connection authenticated with.
    credentials: Option<Credentials>,
    /// The selected database on the target.
    pub(super) db: Option<i64>,
    since: Instant,
}

impl IdleLink {
    /// Creates the cache entry for a connection that has just completed the `MIGRATE` described by
    /// `spec`.
    pub(super) fn of(link: DataLinkId, spec: &KeyMigrationSpec, now: Instant) -> Self {
        Self {
            link,
            target: spec.request.target.clone(),
            credentials: spec.request.credentials.clone(),
            db: Some(spec.request.db),
            since: now,
        }
    }
}

#[derive(Debug, Default)]
pub(super) struct IdleLinks(BTreeMap<DataLinkId, IdleLink>);

impl IdleLinks {
    pub(super) fn len(&self) -> usize {
        self.0.len()
    }

    /// Takes the most recently used connection to `target` with these credentials.
    pub(super) fn take(
        &mut self,
        target: &Target,
        credentials: Option<&Credentials>,
    ) -> Option<IdleLink> {
        let matches =
            |idle: &&IdleLink| idle.target == *target && idle.credentials.as_ref() == credentials;
        let latest = self
            .0
            .values()
            .filter(matches)
            .max_by_key(|idle| idle.since)?;
        let link = latest.link;
        self.0.remove(&link)
    }

    /// Caches a connection. If the cache is full, evicts and returns the oldest one.
    pub(super) fn keep(&mut self, idle: IdleLink) -> Option<DataLinkId> {
        self.0.insert(idle.link, idle);
        if self.0.len() <= IDLE_LINKS_MAX {
            return None;
        }
        let oldest = self.0.values().min_by_key(|idle| idle.since)?.link;
        self.0.remove(&oldest).map(|idle| idle.link)
    }

    pub(super) fn forget(&mut self, link: DataLinkId) -> bool {
        self.0.remove(&link).is_some()
    }

    /// Removes and returns the connections that have been idle for too long.
    pub(super) fn take_expired(&mut self, now: Instant) -> Vec<DataLinkId> {
        let old = |idle: &&IdleLink| now.since(idle.since) > IDLE_TIMEOUT;
        let links: Vec<_> = self.0.values().filter(old).map(|idle| idle.link).collect();
        for link in &links {
            self.0.remove(link);
        }
        links
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn idle(number: u64, port: &[u8], second: u64) -> IdleLink {
        IdleLink {
            link: DataLinkId(number),
            target: Target {
                host: b"h".to_vec(),
                port: port.to_vec(),
            },
            credentials: None,
            db: Some(0),
            since: Instant::from_micros(second * 1_000_000),
        }
    }

    #[test]
    fn idle_migrate_connections_are_reused_most_recent_first() {
        let mut links = IdleLinks::default();
        for (number, port, second) in [(1, b"1", 5), (2, b"1", 7), (3, b"2", 9)] {
            assert_eq!(links.keep(idle(number, port, second)), None);
        }
        let target = idle(0, b"1", 0).target;
        let mut taken = Vec::new();
        while let Some(found) = links.take(&target, None) {
            taken.push(found.link.0);
        }
        assert_eq!((taken, links.len()), (vec![2, 1], 1));
    }

    #[test]
    fn idle_migrate_connection_is_reused_only_with_the_same_credentials() {
        let credentials = |password: &[u8]| Credentials {
            user: None,
            password: password.to_vec(),
        };
        let (alice, bob) = (credentials(b"a"), credentials(b"b"));
        let mut links = IdleLinks::default();
        let target = idle(0, b"1", 0).target;
        links.keep(IdleLink {
            credentials: Some(alice.clone()),
            ..idle(1, b"1", 1)
        });
        assert!(links.take(&target, None).is_none());
        assert!(links.take(&target, Some(&bob)).is_none());
        assert!(links.take(&target, Some(&alice)).is_some());
    }

    #[test]
    fn idle_migrate_connections_are_evicted_when_too_old_or_too_many() {
        let mut links = IdleLinks::default();
        for number in 0..IDLE_LINKS_MAX as u64 {
            assert_eq!(links.keep(idle(number, b"1", number)), None);
        }
        assert_eq!(links.keep(idle(99, b"1", 99)), Some(DataLinkId(0)));
        let old = links.take_expired(Instant::from_micros(20_000_000));
        assert_eq!(old, (1..10).map(DataLinkId).collect::<Vec<_>>());
        assert!(!links.forget(DataLinkId(1)) && links.forget(DataLinkId(10)));
    }
}
