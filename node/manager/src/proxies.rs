//! Passes `CLIENT LIST` and `CLIENT KILL` to the proxies of the other members.
//!
//! While the cluster is one server, the primary answers these commands for all of `proxy-port`, but
//! has no session for a client that has moved to a proxy.

use core::time::Duration;
use std::collections::BTreeMap;

use bytes::Bytes;
use shoal_core::Ticket;
use shoal_core::management::FromManager;
use shoal_resp::Frame;
use shoal_slots::{Instant, NodeId};

use crate::context::Context;
use crate::links::{Call, Channel, Response};
use crate::output::{Id, Output};
use crate::service::{Input, Service};

const CALL_TIMEOUT: Duration = Duration::from_secs(2);
/// The reply of a release without `CLUSTER MANAGER CLIENTS`.
const UNSUPPORTED: &[u8] = b"ERR syntax error";

/// The running queries. Each blocks one client of the node.
#[derive(Default)]
pub(crate) struct Proxies {
    queries: BTreeMap<Ticket, Query>,
}

#[derive(Default)]
struct Query {
    awaited: BTreeMap<Id, NodeId>,
    lines: Vec<String>,
    silent: Vec<NodeId>,
}

impl Service for Proxies {
    fn handle(&mut self, cx: &mut Context, input: &Input) {
        match input {
            Input::QueryProxies(ticket, args) => {
                self.queries.insert(*ticket, Query::start(cx, args));
            }
            Input::Response(id, response) => {
                for query in self.queries.values_mut() {
                    query.handle_response(*id, response);
                }
            }
            _ => return,
        }
        let ended = (self.queries).extract_if(.., |_, query| query.awaited.is_empty());
        for (ticket, Query { lines, silent, .. }) in ended {
            cx.outbox.push(Output::Node(FromManager::ProxyClients {
                ticket,
                lines,
                silent,
            }));
        }
    }

    fn timeout(&self) -> Option<Instant> {
        None
    }
}

impl Query {
    fn start(cx: &mut Context, args: &[Bytes]) -> Self {
        let mut words = vec![&b"CLUSTER"[..], b"MANAGER", b"CLIENTS"];
        words.extend(args.iter().map(|arg| &arg[..]));
        let (mut query, facts) = (Self::default(), cx.facts.clone());
        for node in facts.view.nodes() {
            let Some(target) = cx.target_of(node.id).filter(|_| node.id != cx.my_id()) else {
                continue;
            };
            let purpose = "proxies";
            let call = Call::new(CALL_TIMEOUT).with(&words);
            let id = cx.call(Channel { purpose, target }, call);
            // A flagged member may only be quarantined, so it gets the command too.
            if !node.failing && !node.suspected {
                query.awaited.insert(id, node.id);
            }
        }
        query
    }

    fn handle_response(&mut self, id: Id, response: &Response) {
        let Some(node) = self.awaited.remove(&id) else {
            return;
        };
        match (response.as_ref().ok()).and_then(|replies| replies.frames.first()) {
            Some(Frame::Array(lines)) => {
                let lines = lines.iter().filter_map(Frame::as_bytes);
                (self.lines).extend(lines.map(|line| String::from_utf8_lossy(line).into_owned()));
            }
            Some(reply) if reply.as_error() == Some(UNSUPPORTED) => {}
            _ => self.silent.push(node),
        }
    }
}
