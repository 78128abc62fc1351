//! DNS lookups for the control plane.
//!
//! The number of concurrent lookups is limited, because each one blocks a thread. A lookup takes up
//! to 30 seconds if no DNS server responds.

use std::cell::RefCell;
use std::collections::BTreeSet;
use std::net::IpAddr;
use std::rc::Rc;

use shoal_core::Lookup;
use shoal_platform::error_text;
use tokio::net::lookup_host;
use tokio::sync::Semaphore;

use crate::context::spawn_local;
use crate::control::Control;

/// Maximum number of concurrent DNS lookups. They run on tokio's blocking pool, which must also
/// have threads available for saving nodes.conf.
const PARALLEL: usize = 4;

#[derive(Debug)]
pub(crate) struct Resolver {
    permits: Semaphore,
    /// Hostnames with a background lookup in progress, to avoid duplicates.
    pending: RefCell<BTreeSet<String>>,
}

impl Default for Resolver {
    fn default() -> Self {
        Self {
            permits: Semaphore::new(PARALLEL),
            pending: RefCell::default(),
        }
    }
}

impl Resolver {
    pub(crate) fn look_up(&self, control: Rc<Control>, lookup: Lookup) {
        let mut pending = self.pending.borrow_mut();
        if lookup.is_awaited() || pending.insert(lookup.host().to_owned()) {
            spawn_local(resolve(control, lookup));
        }
    }
}

async fn resolve(control: Rc<Control>, lookup: Lookup) {
    let resolver = &control.io.resolver;
    // `acquire` cannot fail, because the semaphore is never closed.
    let permit = resolver.permits.acquire().await;
    let found = lookup_host((lookup.host(), 0)).await;
    drop(permit);
    if !lookup.is_awaited() {
        resolver.pending.borrow_mut().remove(lookup.host());
    }
    let found = found.map(|addresses| {
        let ips = addresses.map(|address| address.ip().to_canonical());
        ips.collect::<BTreeSet<IpAddr>>()
    });
    let now = control.clock.now();
    match found {
        Ok(ips) => {
            let ips: Vec<IpAddr> = ips.into_iter().collect();
            control.call(|plane| plane.handle_lookup_result(now, &lookup, Ok(&ips)));
        }
        Err(error) => {
            let reason = error_text(&error);
            control.call(|plane| plane.handle_lookup_result(now, &lookup, Err(&reason)));
        }
    }
}
