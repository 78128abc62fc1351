//! Sessions that clients may come back to without agreeing on keys anew (`tls-session-cache-size`).

use std::collections::BTreeMap;
use std::sync::{Mutex, MutexGuard, PoisonError};
use std::time::{Duration, Instant};

use tokio_rustls::rustls::server::StoresServerSessions;

/// The sessions of one door. It takes memory for those that there are, not for those that there may be.
#[derive(Debug)]
pub(super) struct Sessions {
    kept: Mutex<Kept>,
    /// `None`: as many as come within the time.
    max: Option<usize>,
    /// `tls-session-cache-timeout`
    lifetime: Duration,
}

#[derive(Debug, Default)]
struct Kept {
    sessions: BTreeMap<Vec<u8>, Session>,
    /// Their keys, the oldest first.
    by_age: BTreeMap<u64, Vec<u8>>,
    last: u64,
}

#[derive(Debug)]
struct Session {
    number: u64,
    began: Instant,
    secrets: Vec<u8>,
}

impl Sessions {
    /// Room for so many sessions; zero is no limit, as in OpenSSL.
    pub(super) fn new(max: u64, lifetime: Duration) -> Self {
        let max = usize::try_from(max).unwrap_or(usize::MAX);
        Self {
            kept: Mutex::default(),
            max: Some(max).filter(|max| *max > 0),
            lifetime,
        }
    }

    /// What is kept, without what is too old.
    fn kept(&self) -> MutexGuard<'_, Kept> {
        let mut kept = self.kept.lock().unwrap_or_else(PoisonError::into_inner);
        while kept
            .oldest()
            .is_some_and(|oldest| oldest.began.elapsed() > self.lifetime)
        {
            kept.forget_oldest();
        }
        kept
    }
}

impl Kept {
    fn oldest(&self) -> Option<&Session> {
        let (_, key) = self.by_age.first_key_value()?;
        self.sessions.get(key)
    }

    fn forget_oldest(&mut self) {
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
        let mut kept = self.kept();
        kept.take(&key);
        while self.max.is_some_and(|max| kept.sessions.len() >= max) {
            kept.forget_oldest();
        }
        kept.last += 1;
        let session = Session {
            number: kept.last,
            began: Instant::now(),
            secrets,
        };
        kept.by_age.insert(session.number, key.clone());
        kept.sessions.insert(key, session);
        true
    }

    fn get(&self, key: &[u8]) -> Option<Vec<u8>> {
        let kept = self.kept();
        kept.sessions
            .get(key)
            .map(|session| session.secrets.clone())
    }

    fn take(&self, key: &[u8]) -> Option<Vec<u8>> {
        self.kept().take(key).map(|session| session.secrets)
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

    #[test]
    fn the_oldest_goes_and_zero_is_no_limit() {
        let count = |sessions: &Sessions| sessions.kept().sessions.len();
        let few = filled(3, LONG);
        assert_eq!(count(&few), 3);
        assert_eq!(
            (few.get(&key(996)), few.get(&key(997))),
            (None, Some(key(997)))
        );
        let all = filled(0, LONG);
        assert_eq!(count(&all), 1000);
        assert_eq!((all.take(&key(5)), all.take(&key(5))), (Some(key(5)), None));
        assert_eq!(all.kept().by_age.len(), 999);
        // Two billion cost nothing until they come.
        assert_eq!(count(&filled(2_000_000_000, LONG)), 1000);
    }

    #[test]
    fn what_is_too_old_is_gone() {
        assert_eq!(filled(0, Duration::ZERO).get(&key(999)), None);
    }
}
