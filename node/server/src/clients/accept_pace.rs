//! `max-new-connections-per-cycle` and `max-new-tls-connections-per-cycle`.

use shoal_config::{Config, options};

use crate::data::Data;
use crate::fairness::yield_to_others;

/// Limits the connections that one listener accepts in a row, so that a burst of new clients does
/// not delay the connected ones.
#[derive(Debug, Default)]
pub(super) struct AcceptPace {
    /// The number of connections that were allowed since the last yield.
    allowed: u32,
}

impl AcceptPace {
    /// Waits until the listener may accept its next connection.
    pub(super) async fn wait(&mut self, data: &Data, uses_tls: fn(&Config) -> bool) {
        let limit = limit(data.plane.lock().config(), uses_tls);
        self.wait_with_limit(limit).await;
    }

    async fn wait_with_limit(&mut self, limit: u32) {
        if self.allowed >= limit {
            self.allowed = 0;
            yield_to_others().await;
        }
        self.allowed += 1;
    }
}

fn limit(config: &Config, uses_tls: fn(&Config) -> bool) -> u32 {
    config.read(if uses_tls(config) {
        options::MAX_NEW_TLS_CONNECTIONS_PER_CYCLE
    } else {
        options::MAX_NEW_CONNECTIONS_PER_CYCLE
    })
}

#[cfg(test)]
mod tests {
    use std::cell::Cell;
    use std::pin::pin;
    use std::task::{Context, Waker};

    use super::*;

    /// Returns the connections accepted after each of three polls, while more are always waiting.
    fn accepted_per_poll(limit: u32) -> [u32; 3] {
        let accepted = Cell::new(0);
        let mut task = pin!(async {
            let mut pace = AcceptPace::default();
            for _ in 0..1000 {
                pace.wait_with_limit(limit).await;
                accepted.update(|count| count + 1);
            }
        });
        [(); 3].map(|()| {
            let _ = task.as_mut().poll(&mut Context::from_waker(Waker::noop()));
            accepted.take()
        })
    }

    #[test]
    fn listener_with_a_backlog_yields_after_the_configured_number_of_connections() {
        let mut config = Config::new();
        assert_eq!(accepted_per_poll(limit(&config, |_| false)), [10; 3]);
        assert_eq!(accepted_per_poll(limit(&config, |_| true)), [1; 3]);
        let pair = (&b"max-new-tls-connections-per-cycle"[..], &b"4"[..]);
        config.update(&[pair], Default::default()).unwrap();
        assert_eq!(accepted_per_poll(limit(&config, |_| true)), [4; 3]);
    }
}
