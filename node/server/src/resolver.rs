//! DNS lookups for the control plane. Each blocks a thread, for up to 30 seconds if no DNS server
//! responds, so their concurrency is limited.

use std::cell::RefCell;
use std::collections::BTreeSet;
use std::net::IpAddr;
use std::rc::Rc;

use shoal_core::Lookup;
use shoal_platform::system_text;
use tokio::net::lookup_host;
use tokio::sync::Semaphore;

use crate::context::spawn_local;
use crate::control::Control;

/// Maximum number of concurrent lookups. Saves of nodes.conf share the blocking pool.
const PARALLEL: usize = 4;

#[derive(Debug)]
pub(crate) struct Names {
    permits: Semaphore,
    /// Hostnames with a background lookup in progress, to avoid duplicates.
    pending: RefCell<BTreeSet<String>>,
}

impl Default for Names {
    fn default() -> Self {
        Self {
            permits: Semaphore::new(PARALLEL),
            pending: RefCell::default(),
        }
    }
}

impl Names {
    pub(crate) fn look_up(&self, control: Rc<Control>, lookup: Lookup) {
        let mut pending = self.pending.borrow_mut();
        if lookup.is_awaited() || pending.insert(lookup.host().to_owned()) {
            spawn_local(find(control, lookup));
        }
    }
}

async fn find(control: Rc<Control>, lookup: Lookup) {
    let names = &control.io.names;
    // The semaphore is never closed.
    let permit = names.permits.acquire().await;
    let found = lookup_host((lookup.host(), 0)).await;
    drop(permit);
    if !lookup.is_awaited() {
        names.pending.borrow_mut().remove(lookup.host());
    }
    let found = found.map(|addresses| {
        let ips = addresses.map(|address| address.ip().to_canonical());
        ips.collect::<BTreeSet<IpAddr>>()
    });
    let now = control.clock.now();
    match found {
        Ok(ips) => {
            let ips: Vec<IpAddr> = ips.into_iter().collect();
            control.call(|plane| plane.looked_up(now, &lookup, Ok(&ips)));
        }
        Err(error) => {
            let reason = system_text(&error);
            control.call(|plane| plane.looked_up(now, &lookup, Err(&reason)));
        }
    }
}
