//! Loads a script for a transaction that is being uploaded. The link of the upload would only queue
//! `SCRIPT LOAD`, so the session's control link sends it.

use core::task::Poll;

use super::Traits;
use super::router::{Obstacle, Router};
use crate::context::Context;
use crate::id::LinkId;
use crate::link::Owner;
use crate::scripts::Sha;

/// The most round trips for one script, including those of handshakes.
const ROUNDS_MAX: u8 = 8;

#[derive(Default)]
pub(crate) struct Loader {
    /// The link whose replies are awaited. The session runs after the last, or after its loss.
    link: Option<LinkId>,
    rounds: u8,
}

impl Loader {
    /// Loads `script` on the node of the link `upload`, if the proxy has it. The result is `false` if
    /// the node is unavailable.
    pub(crate) fn poll(
        &mut self,
        cx: &mut Context,
        router: &mut Router,
        upload: LinkId,
        script: Option<Sha>,
    ) -> Poll<bool> {
        if let Some(sha) = script.filter(|it| cx.scripts.load_command(it).is_some()) {
            if self.is_waiting(cx, router) {
                return Poll::Pending;
            }
            let Some(node) = cx
                .links
                .get(upload)
                .map(|it| it.node)
                .filter(|_| self.rounds < ROUNDS_MAX)
            else {
                return Poll::Ready(false);
            };
            self.rounds += 1;
            let id = match router.route_to(cx, node, Traits::CONTROL) {
                Ok(id) => id,
                Err(Obstacle::Handshake(id)) => {
                    // A screening uses a link that does not belong to the session.
                    if let Some(link) = cx.links.get_mut(id) {
                        link.handshake.waiters.push(router.client);
                    }
                    self.link = Some(id);
                    return Poll::Pending;
                }
                Err(_) => return Poll::Ready(false),
            };
            if let Some(link) = cx.links.get_mut(id) {
                link.load_script(&sha, &cx.scripts);
            }
            cx.links.flush(id, &mut cx.outbox);
            self.link = Some(id);
            if self.is_waiting(cx, router) {
                return Poll::Pending;
            }
        }
        *self = Self::default();
        Poll::Ready(true)
    }

    fn is_waiting(&self, cx: &Context, router: &Router) -> bool {
        let link = self.link.and_then(|id| cx.links.get(id));
        link.is_some_and(|it| match it.owner {
            Owner::Session(_) => !it.is_idle(),
            _ => it.handshake.waiters.contains(&router.client),
        })
    }
}
