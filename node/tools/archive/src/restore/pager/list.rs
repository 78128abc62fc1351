//! A list of which only the ends are in memory.

use std::collections::VecDeque;
use std::rc::Rc;

use bytes::Bytes;
use shoal_resp::Args;

use super::resident::index_range;
use super::shelf::{Page, Shelf};
use crate::command::{is, number};
use crate::error::Result;
use crate::piece::{Cutter, Element, Elements, Kind};

/// The number of nodes at each end that can stay in memory.
const NEAR: usize = 2;

#[derive(Clone, Default)]
pub(super) struct List {
    /// No node is empty.
    nodes: VecDeque<Node>,
}

#[derive(Clone, Default)]
struct Node {
    /// The page and its number of elements, in place of `loaded`.
    stored: Option<(Rc<Page>, usize)>,
    loaded: VecDeque<Bytes>,
    /// The size of all elements that the node has had.
    filled: usize,
}

impl List {
    pub(super) fn is_empty(&self) -> bool {
        self.nodes.is_empty()
    }

    pub(super) async fn receive(&mut self, body: &[u8], shelf: &Shelf) -> Result<()> {
        self.nodes.push_back(Node {
            stored: Some((shelf.put(body).await?, Elements(body).count())),
            loaded: VecDeque::new(),
            filled: usize::MAX,
        });
        Ok(())
    }

    /// Moves the next page to `cutter`. Returns `false` at the end.
    pub(super) async fn drain(&mut self, cutter: &mut Cutter, shelf: &Shelf) -> Result<bool> {
        if let Some(mut node) = self.nodes.pop_front() {
            for element in node.load(shelf).await? {
                cutter.add(Kind::List, element, b"");
            }
        }
        Ok(!self.is_empty())
    }

    /// Executes a command, or returns `false` if it needs the whole value.
    pub(super) async fn apply(
        &mut self,
        name: &str,
        args: Args<'_>,
        shelf: &Shelf,
    ) -> Result<bool> {
        let (is_left, last) = (name.starts_with('l'), args.last().unwrap_or_default());
        match (name, number::<i64>(args, 2)) {
            ("lpush" | "lpushx" | "rpush" | "rpushx", _) => {
                for element in args.iter().skip(2) {
                    self.push(is_left, element, shelf).await?;
                }
            }
            ("lpop" | "rpop", count) => {
                self.discard(is_left, count.unwrap_or(1) as usize, shelf)
                    .await?
            }
            ("ltrim", _) => {
                let len = self.len();
                let Some(kept) = index_range(args, len) else {
                    return Ok(false);
                };
                self.discard(true, kept.start, shelf).await?;
                self.discard(false, len - kept.end, shelf).await?;
            }
            ("lset", Some(index)) => return self.set(index, last, shelf).await,
            ("lrem", Some(count)) => self.remove(count, last, shelf).await?,
            ("linsert", _) => {
                let pivot = args.get(3).unwrap_or_default();
                for at in 0..self.nodes.len() {
                    if let Some(index) = self.nodes[at].find(pivot, shelf).await? {
                        let index = index + usize::from(is(args, 2, "AFTER"));
                        self.nodes[at]
                            .load(shelf)
                            .await?
                            .insert(index, Bytes::copy_from_slice(last));
                        self.settle(at, shelf).await?;
                        break;
                    }
                }
            }
            _ => return Ok(false),
        }
        Ok(true)
    }

    pub(super) async fn pop(&mut self, is_left: bool, shelf: &Shelf) -> Result<Option<Bytes>> {
        let Some(at) = self.index(is_left, 0) else {
            return Ok(None);
        };
        let elements = self.nodes[at].load(shelf).await?;
        let element = elements.remove(if is_left {
            0
        } else {
            elements.len().saturating_sub(1)
        });
        self.settle(at, shelf).await?;
        Ok(element)
    }

    async fn push(&mut self, is_left: bool, element: &[u8], shelf: &Shelf) -> Result<()> {
        let end = self.index(is_left, 0);
        if end.is_none_or(|at| self.nodes[at].filled >= shelf.page_len) {
            let at = if is_left { 0 } else { self.nodes.len() };
            self.nodes.insert(at, Node::default());
            if let Some(inner) = self.index(is_left, NEAR) {
                self.settle(inner, shelf).await?;
            }
        }
        let at = self.index(is_left, 0).unwrap_or(0);
        self.nodes[at].filled += element.len() + Element::OVERHEAD;
        let elements = self.nodes[at].load(shelf).await?;
        let index = if is_left { 0 } else { elements.len() };
        elements.insert(index, Bytes::copy_from_slice(element));
        Ok(())
    }

    async fn discard(&mut self, is_left: bool, mut count: usize, shelf: &Shelf) -> Result<()> {
        while count > 0
            && let Some(at) = self.index(is_left, 0)
        {
            if let Some(rest) = count.checked_sub(self.nodes[at].len()) {
                self.nodes.remove(at);
                count = rest;
            } else {
                self.pop(is_left, shelf).await?;
                count -= 1;
            }
        }
        Ok(())
    }

    async fn set(&mut self, index: i64, element: &[u8], shelf: &Shelf) -> Result<bool> {
        let mut index = (index + if index < 0 { self.len() as i64 } else { 0 }) as usize;
        for (at, node) in self.nodes.iter_mut().enumerate() {
            if index < node.len() {
                node.load(shelf).await?[index] = Bytes::copy_from_slice(element);
                return self.settle(at, shelf).await.map(|()| true);
            }
            index -= node.len();
        }
        Ok(false)
    }

    async fn remove(&mut self, count: i64, element: &[u8], shelf: &Shelf) -> Result<()> {
        let (is_left, mut distance) = (count >= 0, 0);
        let mut wanted = if count == 0 {
            usize::MAX
        } else {
            count.unsigned_abs() as usize
        };
        while wanted > 0
            && let Some(at) = self.index(is_left, distance)
        {
            if self.nodes[at].find(element, shelf).await?.is_some() {
                let elements = self.nodes[at].load(shelf).await?;
                let found = elements.iter().filter(|it| *it == element).count();
                let (removed, mut numbers) = (found.min(wanted), 0..);
                let range = if is_left {
                    0..removed
                } else {
                    found - removed..found
                };
                elements.retain(|it| {
                    it != element || numbers.next().is_none_or(|it| !range.contains(&it))
                });
                wanted -= removed;
            }
            distance += usize::from(self.nodes[at].len() > 0);
            self.settle(at, shelf).await?;
        }
        Ok(())
    }

    /// Removes a node if it is empty, and stores it if it is far from both ends.
    async fn settle(&mut self, at: usize, shelf: &Shelf) -> Result<()> {
        let is_inner = at >= NEAR && at + NEAR < self.nodes.len();
        let node = &mut self.nodes[at];
        if node.len() == 0 {
            self.nodes.remove(at);
        } else if is_inner && node.stored.is_none() {
            let (mut body, elements) = (Vec::new(), core::mem::take(&mut node.loaded));
            for name in &elements {
                Element { name, data: b"" }.write(&mut body);
            }
            node.stored = Some((shelf.put(&body).await?, elements.len()));
        }
        Ok(())
    }

    /// Returns the index of the node at a distance from one end.
    fn index(&self, is_left: bool, distance: usize) -> Option<usize> {
        let mirrored = self.nodes.len().checked_sub(distance + 1)?;
        Some(if is_left { distance } else { mirrored })
    }

    fn len(&self) -> usize {
        self.nodes.iter().map(Node::len).sum()
    }
}

impl Node {
    fn len(&self) -> usize {
        self.stored.as_ref().map_or(self.loaded.len(), |it| it.1)
    }

    async fn load(&mut self, shelf: &Shelf) -> Result<&mut VecDeque<Bytes>> {
        if let Some((page, _)) = self.stored.take() {
            let body = shelf.get(&page).await?;
            self.loaded = Elements(&body).map(|it| body.slice_ref(it.name)).collect();
        }
        Ok(&mut self.loaded)
    }

    async fn find(&self, element: &[u8], shelf: &Shelf) -> Result<Option<usize>> {
        Ok(match &self.stored {
            Some((page, _)) => Elements(&shelf.get(page).await?).position(|it| it.name == element),
            None => self.loaded.iter().position(|it| it == element),
        })
    }
}
