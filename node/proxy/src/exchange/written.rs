//! The links on which `WAIT` finds a session's writes.

use crate::cluster::NodeIndex;
use crate::id::LinkId;
use crate::link::Links;

/// The links that have carried the session's writes.
#[derive(Default)]
pub(crate) struct Written {
    /// The last link for each node.
    links: Vec<(NodeIndex, LinkId)>,
    pub(crate) has_lost_link: bool,
    /// Whether the next write starts a new list.
    pub(crate) has_waited: bool,
    /// Whether a link may be logged in as another user than the session is now.
    pub(crate) has_former_user: bool,
}

impl Written {
    #[inline]
    pub(crate) fn note(&mut self, links: &Links, id: LinkId) {
        if self.has_waited {
            self.links.clear();
            (self.has_waited, self.has_lost_link, self.has_former_user) = (false, false, false);
        }
        if self.links.iter().any(|it| it.1 == id) {
            return;
        }
        let Some(node) = links.get(id).map(|it| it.node) else {
            self.has_lost_link = true;
            return;
        };
        self.has_lost_link |= self.links.iter().any(|it| links.get(it.1).is_none());
        self.links
            .retain(|it| it.0 != node && links.get(it.1).is_some());
        self.links.push((node, id));
    }

    pub(crate) const fn note_new_profile(&mut self) {
        self.has_former_user |= !self.links.is_empty();
    }

    pub(crate) fn links(&self) -> impl ExactSizeIterator<Item = LinkId> {
        self.links.iter().map(|it| it.1)
    }
}
