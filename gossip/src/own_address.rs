//! Where this node is, and what else it says about itself: from the options or, if they name no address, from the
//! connections of others.

use alloc::string::String;

use crate::context::Context;
use crate::event::LinkId;
use crate::links::LinkTable;
use crate::nodes::NodeTable;
use crate::peer::{Address, is_same_name};
use crate::wire::kind;

/// Where our address in the table comes from.
#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct OwnAddress {
    /// Another node has shown it to us since the start.
    is_learnt: bool,
    /// It is that of `cluster-announce-ip`.
    is_announced: bool,
}

impl OwnAddress {
    /// Our own address is where others reach us: learnt from every MEET, and from the first PING after a
    /// start. (What nodes.conf remembers may be outdated: the node may have moved while it was down.)
    pub(crate) fn learn(
        &mut self,
        nodes: &mut NodeTable,
        links: &LinkTable,
        cx: &mut Context,
        kind: u16,
        link: LinkId,
    ) {
        if cx.config.announce.ip.is_some() || (kind != kind::MEET && self.is_learnt) {
            return;
        }
        let Some(ip) = links.own_address_on(link) else {
            return;
        };
        self.is_learnt = true;
        if ip != nodes.me().address.ip {
            nodes.me_mut().address.ip = String::from(ip);
            cx.out.save();
            cx.out.view();
        }
    }

    /// Takes over what the options say about us. An address that is not announced any more is found anew.
    pub(crate) fn refresh(&mut self, nodes: &mut NodeTable, links: &LinkTable, cx: &mut Context) {
        let announce = &cx.config.announce;
        let announces = announce.ip.is_some();
        if core::mem::replace(&mut self.is_announced, announces) && !announces {
            self.is_learnt = false;
            nodes.me_mut().address.ip = links.own_ip();
        }
        let (port, other_port) = match cx.config.tls_cluster {
            true => (announce.tls_port, announce.port),
            false => (announce.port, announce.tls_port),
        };
        let nofailover = cx.config.replica_no_failover;
        let me = nodes.me();
        let ip = announce.ip.as_deref().unwrap_or(&me.address.ip);
        let address = &me.address;
        let is_same = (!announces || address.ip == ip)
            && (address.port, address.other_port) == (port, other_port)
            && address.bus_port == announce.bus_port
            && is_same_name(&me.hostname, &announce.hostname)
            && is_same_name(&me.human_name, &announce.human_name)
            && me.nofailover == nofailover;
        if is_same {
            return;
        }
        let address = Address {
            ip: String::from(ip),
            port,
            other_port,
            bus_port: announce.bus_port,
        };
        let me = nodes.me_mut();
        me.address = address;
        me.hostname.clone_from(&announce.hostname);
        me.human_name.clone_from(&announce.human_name);
        me.nofailover = nofailover;
        cx.out.save();
        cx.out.view();
    }
}
