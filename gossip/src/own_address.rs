//! This node's own address and names. They come from the configuration or, if no IP address is
//! announced, from inbound connections.

use alloc::string::String;

use crate::context::Context;
use crate::event::LinkId;
use crate::links::LinkTable;
use crate::nodes::NodeTable;
use crate::peer::{Address, is_same_name};
use crate::wire::kind;

/// Records how this node obtained its own IP address: from the configuration or from a connection.
#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct OwnAddress {
    /// Whether the address was learned from a connection since startup.
    is_learned: bool,
    /// Whether the address comes from `cluster-announce-ip`.
    is_announced: bool,
}

impl OwnAddress {
    /// Sets this node's own IP address to the local address of `link`, on which a MEET or PING
    /// arrived. Every MEET updates the address. The first PING after startup does too, because the
    /// node may have moved while it was down.
    pub(crate) fn learn(
        &mut self,
        nodes: &mut NodeTable,
        links: &LinkTable,
        cx: &mut Context,
        kind: u16,
        link: LinkId,
    ) {
        if cx.config.announce.ip.is_some() || (kind != kind::MEET && self.is_learned) {
            return;
        }
        let Some(ip) = links.own_address_on(link) else {
            return;
        };
        self.is_learned = true;
        if ip != nodes.me().address.ip {
            nodes.me_mut().address.ip = String::from(ip);
            cx.out.save();
            cx.out.view();
        }
    }

    /// Updates this node's address and names from the configuration. If `cluster-announce-ip` has
    /// just been cleared, the IP address is learned from the connections again.
    pub(crate) fn refresh(&mut self, nodes: &mut NodeTable, links: &LinkTable, cx: &mut Context) {
        let announce = &cx.config.announce;
        let announces = announce.ip.is_some();
        if core::mem::replace(&mut self.is_announced, announces) && !announces {
            self.is_learned = false;
            nodes.me_mut().address.ip = links.own_ip();
        }
        let (port, other_port) = if cx.config.tls_cluster {
            (announce.tls_port, announce.port)
        } else {
            (announce.port, announce.tls_port)
        };
        let nofailover = cx.config.replica_no_failover;
        let client_info = cx.config.client_info.validated();
        let me = nodes.me();
        let ip = announce.ip.as_deref().unwrap_or(&me.address.ip);
        let address = &me.address;
        let is_same = (!announces || address.ip == ip)
            && (address.port, address.other_port) == (port, other_port)
            && address.bus_port == announce.bus_port
            && is_same_name(&me.hostname, &announce.hostname)
            && is_same_name(&me.human_name, &announce.human_name)
            && client_info.is_stored_in(me)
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
        client_info.store_in(me);
        me.nofailover = nofailover;
        cx.out.save();
        cx.out.view();
    }
}
