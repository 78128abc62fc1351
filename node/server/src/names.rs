//! Looks up names of hosts for the control plane. The system needs a thread for each, and up to half a minute where no server answers, so
//! that only a few are looked up at a time.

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

/// How many names are looked up at a time. nodes.conf is written by threads of the same pool.
const PARALLEL: usize = 4;

#[derive(Debug)]
pub(crate) struct Names {
    turns: Semaphore,
    /// What is searched already: a slow answer is waited for once.
    searched: RefCell<BTreeSet<String>>,
}

impl Default for Names {
    fn default() -> Self {
        Self {
            turns: Semaphore::new(PARALLEL),
            searched: RefCell::default(),
        }
    }
}

impl Names {
    pub(crate) fn look_up(&self, control: Rc<Control>, lookup: Lookup) {
        let mut searched = self.searched.borrow_mut();
        if lookup.is_awaited() || searched.insert(lookup.host().to_owned()) {
            spawn_local(find(control, lookup));
        }
    }
}

async fn find(control: Rc<Control>, lookup: Lookup) {
    let names = &control.shell.names;
    // It is never closed.
    let turn = names.turns.acquire().await;
    let found = lookup_host((lookup.host(), 0)).await;
    drop(turn);
    if !lookup.is_awaited() {
        names.searched.borrow_mut().remove(lookup.host());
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
