//! The server-side cache for TLS session resumption (`tls-session-cache-size`).

use std::collections::BTreeMap;
use std::fmt;
use std::sync::{Mutex, MutexGuard, PoisonError};
use std::time::{Duration, Instant};

use tokio_rustls::rustls::server::StoresServerSessions;

/// The session cache of one acceptor. Memory is allocated on demand, not for the maximum size.
pub(super) struct Sessions {
    cache: Mutex<Cache>,
    /// The maximum number of sessions; `None` for no limit.
    max: Option<usize>,
    /// The value of `tls-session-cache-timeout`.
    lifetime: Duration,
}

impl fmt::Debug for Sessions {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        // The cache is omitted, because it holds the session keys.
        f.debug_struct("Sessions")
            .field("max", &self.max)
            .field("lifetime", &self.lifetime)
            .finish_non_exhaustive()
    }
}

#[derive(Default)]
struct Cache {
    sessions: BTreeMap<Vec<u8>, Session>,
    /// The session keys by insertion number, oldest first.
    by_age: BTreeMap<u64, Vec<u8>>,
    last: u64,
}

struct Session {
    number: u64,
    created_at: Instant,
    secrets: Vec<u8>,
}

impl Sessions {
    /// Creates a cache for up to `max` sessions. As in OpenSSL, zero means no limit.
    pub(super) fn new(max: u64, lifetime: Duration) -> Self {
        let max = usize::try_from(max).unwrap_or(usize::MAX);
        Self {
            cache: Mutex::default(),
            max: Some(max).filter(|max| *max > 0),
            lifetime,
        }
    }

    /// Locks the cache and removes expired sessions.
    fn cache(&self) -> MutexGuard<'_, Cache> {
        let mut cache = self.cache.lock().unwrap_or_else(PoisonError::into_inner);
        while cache
            .oldest()
            .is_some_and(|oldest| oldest.created_at.elapsed() > self.lifetime)
        {
            cache.evict_oldest();
        }
        cache
    }
}

impl Cache {
    fn oldest(&self) -> Option<&Session> {
        let (_, key) = self.by_age.first_key_value()?;
        self.sessions.get(key)
    }

    fn evict_oldest(&mut self) {
        if let Some((_, key)) = self.by_age.pop_first() {
            self.sessions.remove(&key);
        }
    }

    fn take(&mut self, key: &[u8]) -> Option<Session> {
        let session = self.sessions.remove(key)?;
        self.by_age.remove(&session.number);
        Some(session)
    }
}

impl StoresServerSessions for Sessions {
    fn put(&self, key: Vec<u8>, secrets: Vec<u8>) -> bool {
        let mut cache = self.cache();
        cache.take(&key);
        while self.max.is_some_and(|max| cache.sessions.len() >= max) {
            cache.evict_oldest();
        }
        cache.last += 1;
        let session = Session {
            number: cache.last,
            created_at: Instant::now(),
            secrets,
        };
        cache.by_age.insert(session.number, key.clone());
        cache.sessions.insert(key, session);
        true
    }

    fn get(&self, key: &[u8]) -> Option<Vec<u8>> {
        let cache = self.cache();
        cache
            .sessions
            .get(key)
            .map(|session| session.secrets.clone())
    }

    /// Redeems a TLS 1.3 ticket, which stays valid as in OpenSSL, so that a pool can open all its
    /// connections with one saved session. Single use only prevents the replay of early data, which
    /// the server does not accept.
    fn take(&self, key: &[u8]) -> Option<Vec<u8>> {
        self.get(key)
    }

    fn can_cache(&self) -> bool {
        true
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const LONG: Duration = Duration::from_secs(300);

    fn key(number: u32) -> Vec<u8> {
        number.to_be_bytes().to_vec()
    }

    fn filled(max: u64, lifetime: Duration) -> Sessions {
        let sessions = Sessions::new(max, lifetime);
        for number in 0..1000 {
            assert!(sessions.put(key(number), key(number)));
        }
        sessions
    }

    /// A limit of zero means that the cache is unbounded.
    #[test]
    fn full_tls_session_cache_evicts_the_oldest_session() {
        let count = |sessions: &Sessions| sessions.cache().sessions.len();
        let few = filled(3, LONG);
        assert_eq!(count(&few), 3);
        assert_eq!(
            (few.get(&key(996)), few.get(&key(997))),
            (None, Some(key(997)))
        );
        let all = filled(0, LONG);
        assert_eq!(count(&all), 1000);
        assert_eq!(
            (all.take(&key(5)), all.take(&key(5))),
            (Some(key(5)), Some(key(5)))
        );
        assert_eq!(all.cache().by_age.len(), 1000);
        // A huge limit must not preallocate memory.
        assert_eq!(count(&filled(2_000_000_000, LONG)), 1000);
    }

    #[test]
    fn expired_session_is_not_returned() {
        assert_eq!(filled(0, Duration::ZERO).get(&key(999)), None);
    }
}
