//! `RESTORE` of large values. To unpack a million elements takes as long as a thousand commands: it is done in steps, while the
//! client that wants it waits and others go on.

use core::time::Duration;

use shoal_keyspace::{Keyspace, Unpacking};
use shoal_resp::Args;
use shoal_slots::{Instant, Now};

use super::ClientId;
use super::call::is_word;

/// A payload as long as this, in bytes, is unpacked in steps.
pub(crate) const LARGE: usize = 1024 * 1024;
/// How far the beginnings of two steps, a thousand elements each, are apart at least. Other clients have a turn in between.
const BETWEEN: Duration = Duration::from_micros(100);
/// How long an unpacked value is kept for its client.
const KEPT: Duration = Duration::from_secs(1);

/// A payload on its way.
#[derive(Debug)]
struct Job {
    client: ClientId,
    unpacking: Unpacking,
    stage: Stage,
}

#[derive(Clone, Copy, Debug)]
enum Stage {
    /// It goes on at this time.
    Unpacking(Instant),
    /// Its client may come for it until then. One that is held back for longer, or may not do it any more, does not.
    Ready(Instant),
}

/// The large value that is being unpacked, if there is one.
#[derive(Debug, Default)]
pub(crate) struct Unpacker(Option<Box<Job>>);

impl Unpacker {
    /// Whether `RESTORE` has to wait until its payload is unpacked, or another one. If this one is, the keyspace gets it.
    pub(crate) fn holds_back(
        &mut self,
        client: ClientId,
        db: usize,
        args: Args<'_>,
        keyspace: &mut Keyspace,
        now: Now,
    ) -> bool {
        if let Some(job) = &self.0 {
            let ready = job.client == client && matches!(job.stage, Stage::Ready(_));
            if let Some(job) = self.0.take_if(|_| ready) {
                keyspace.offer_unpacked(Some(job.unpacking));
            }
            return !ready;
        }
        let mut options = args.iter().skip(4);
        let key = args.get(1).unwrap_or_default();
        if keyspace.contains(db, key, now.unix())
            && !options.any(|option| is_word(option, "REPLACE"))
        {
            // It will be refused.
            return false;
        }
        let payload = args.get(3).unwrap_or_default();
        self.0 = keyspace.begin_unpacking(payload).map(|unpacking| {
            Box::new(Job {
                client,
                unpacking,
                stage: Stage::Unpacking(now.instant),
            })
        });
        self.0.is_some()
    }

    /// When the payload at hand goes on.
    pub(crate) fn due(&self) -> Option<Instant> {
        let (Stage::Unpacking(due) | Stage::Ready(due)) = self.0.as_ref()?.stage;
        Some(due)
    }

    /// Unpacks some more, if it is time. Returns whether held commands may go on.
    pub(crate) fn advance(&mut self, keyspace: &mut Keyspace, now: Instant) -> bool {
        let Some(job) = self.0.as_mut() else {
            return false;
        };
        match job.stage {
            Stage::Unpacking(due) | Stage::Ready(due) if due > now => false,
            Stage::Ready(_) => self.forget(None, keyspace),
            Stage::Unpacking(_) => {
                let more = keyspace.unpack_some(&mut job.unpacking);
                job.stage = match more {
                    true => Stage::Unpacking(now + BETWEEN),
                    false => Stage::Ready(now + KEPT),
                };
                !more
            }
        }
    }

    /// Forgets what was unpacked for a client, or for any with `None`: the client is gone, or the data is another. Returns
    /// whether held commands may go on.
    pub(crate) fn forget(&mut self, client: Option<ClientId>, keyspace: &mut Keyspace) -> bool {
        let job = self
            .0
            .take_if(|job| client.is_none_or(|client| client == job.client));
        let Some(job) = job else {
            return false;
        };
        // Large values are freed elsewhere.
        keyspace.offer_unpacked(Some(job.unpacking));
        keyspace.offer_unpacked(None);
        true
    }
}
