//! Keeps clients out of the databases that another node of this shard lacks.
//!
//! One write to such a database would end that node's replication of all databases. Nodes of earlier
//! releases do not announce their number of databases, so this service asks for it. It keeps the
//! connection open, because a quick restart of the other node shows only in the end of that.

use core::time::Duration;
use std::collections::BTreeMap;

use shoal_core::LogLevel;
use shoal_core::management::FromManager;
use shoal_slots::{Instant, NodeId, ViewNode};

use crate::context::Context;
use crate::links::{Call, CallError, Channel, Response};
use crate::output::{Id, Output};
use crate::service::{Input, Service};

const CALL_TIMEOUT: Duration = Duration::from_secs(2);
/// The pause after which a node is asked again if it had too few databases, or did not reply.
const RETRY_PAUSE: Duration = Duration::from_secs(2);

#[derive(Default)]
pub(crate) struct DatabaseLimit {
    /// The other nodes of this shard.
    siblings: BTreeMap<NodeId, Sibling>,
    /// The limit that the node has.
    limit: Option<usize>,
}

#[derive(Default)]
struct Sibling {
    /// The last reported number of databases.
    count: Option<usize>,
    /// Whether `count` needs no further request until the node has been down or has disconnected.
    is_settled: bool,
    call: Option<(Id, Channel)>,
    /// The open connection on which the node has reported enough databases.
    watched: Option<Channel>,
    retry_at: Option<Instant>,
}

impl Service for DatabaseLimit {
    fn handle(&mut self, cx: &mut Context, input: &Input) {
        let own = cx.config.databases() as usize;
        match input {
            _ if own == 1 => return,
            Input::Changed | Input::Timeout => {}
            Input::Response(id, response) => {
                let is_asked = |sibling: &&mut Sibling| {
                    (sibling.call.as_ref()).is_some_and(|(call, _)| call == id)
                };
                match self.siblings.values_mut().find(is_asked) {
                    Some(sibling) => sibling.handle_response(cx, response, own),
                    None => return,
                }
            }
            Input::Disconnected(channel) => {
                let mut siblings = self.siblings.values_mut();
                match siblings.find(|sibling| sibling.watched == Some(*channel)) {
                    Some(sibling) => (sibling.watched, sibling.is_settled) = (None, false),
                    None => return,
                }
            }
            _ => return,
        }
        self.ask(cx);
        self.report(cx, own);
    }

    fn timeout(&self) -> Option<Instant> {
        let siblings = self.siblings.values();
        siblings.filter_map(|sibling| sibling.retry_at).min()
    }
}

impl DatabaseLimit {
    /// Updates the list of siblings, and sends the requests that are due.
    fn ask(&mut self, cx: &mut Context) {
        let view = cx.facts.view.clone();
        let me = view.me();
        let primary_of = |node: &ViewNode| match node.primary {
            Some(index) => view.node(index).map_or(node.id, |primary| primary.id),
            None => node.id,
        };
        let nodes = view.nodes().iter();
        let shard = nodes.filter(|node| node.id != me.id && primary_of(node) == primary_of(me));
        let mut former = core::mem::take(&mut self.siblings);
        for node in shard {
            let mut sibling = former.remove(&node.id).unwrap_or_default();
            let is_down = node.failing || node.suspected;
            sibling.is_settled &= !is_down;
            if let Some(channel) = sibling.watched.take_if(|_| is_down) {
                cx.disconnect(channel);
            }
            sibling.retry_at.take_if(|at| *at <= cx.now);
            let is_idle = sibling.call.is_none() && sibling.retry_at.is_none();
            if is_idle
                && !sibling.is_settled
                && !is_down
                && let Some(target) = cx.target_of(node.id)
            {
                let purpose = "database-limit";
                let channel = Channel { purpose, target };
                let call = Call::new(CALL_TIMEOUT).with(&[b"CONFIG", b"GET", b"cluster-databases"]);
                sibling.call = Some((cx.call(channel, call), channel));
            }
            self.siblings.insert(node.id, sibling);
        }
        for channel in former.values().filter_map(|sibling| sibling.watched) {
            cx.disconnect(channel);
        }
    }

    fn report(&mut self, cx: &mut Context, own: usize) {
        let siblings = self.siblings.iter();
        let counts = siblings.filter_map(|(id, sibling)| Some((sibling.count?, *id)));
        let lowest = counts.min().filter(|(count, _)| *count < own);
        let limit = lowest.map(|(count, _)| count);
        if core::mem::replace(&mut self.limit, limit) == limit {
            return;
        }
        (cx.outbox).push(Output::Node(FromManager::LimitDatabases(limit)));
        if let Some((count, node)) = lowest {
            let text = format!(
                "Node {node} has only {count} of this node's {own} databases. Clients cannot begin \
                 to use the others"
            );
            cx.log(LogLevel::Warning, text);
        }
    }
}

impl Sibling {
    fn handle_response(&mut self, cx: &mut Context, response: &Response, own: usize) {
        let mut channel = self.call.take().map(|(_, channel)| channel);
        match response {
            Ok(replies) => {
                let pair = replies.frames.first().and_then(|frame| frame.as_items());
                let text = pair.and_then(|pair| str::from_utf8(pair.get(1)?.as_bytes()?).ok());
                self.count = text.and_then(|text| text.parse().ok()).or(self.count);
                self.is_settled = self.count >= Some(own);
                self.watched = channel.take_if(|_| self.is_settled);
            }
            // An unmanaged node has no node login.
            Err(CallError::Refused(_)) => self.is_settled = true,
            Err(_) => {}
        }
        if let Some(channel) = channel {
            cx.disconnect(channel);
        }
        self.retry_at = (!self.is_settled).then(|| cx.now + RETRY_PAUSE);
    }
}
