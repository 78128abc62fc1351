//! Containers for the children of aggregate frames.
//!
//! Drop, clone, comparison and `Debug` are implemented without recursion. The peer controls the
//! nesting depth, so recursion could overflow the call stack.

use alloc::vec::Vec;
use core::fmt;
use core::ops::Deref;

use crate::Frame;
use crate::build::{Builder, Kind};

/// The elements of an array, set or push, in wire order.
#[derive(Default)]
pub struct Items(pub(crate) Vec<Frame>);

/// The key-value pairs of a map, stored flat in wire order. Keys may repeat.
#[derive(Clone, Debug, Default, Eq, PartialEq)]
pub struct Pairs(pub(crate) Items);

/// A frame and its attributes. Stored as the attribute pairs followed by the value.
#[derive(Clone, Debug, Eq, PartialEq)]
pub struct Attributed(pub(crate) Items);

impl Items {
    /// Converts the elements into a `Vec`.
    #[must_use]
    pub fn into_vec(mut self) -> Vec<Frame> {
        core::mem::take(&mut self.0)
    }
}

impl From<Vec<Frame>> for Items {
    fn from(frames: Vec<Frame>) -> Self {
        Self(frames)
    }
}

impl FromIterator<Frame> for Items {
    fn from_iter<I: IntoIterator<Item = Frame>>(frames: I) -> Self {
        Self(frames.into_iter().collect())
    }
}

impl IntoIterator for Items {
    type Item = Frame;
    type IntoIter = alloc::vec::IntoIter<Frame>;

    fn into_iter(self) -> Self::IntoIter {
        self.into_vec().into_iter()
    }
}

impl<'a> IntoIterator for &'a Items {
    type Item = &'a Frame;
    type IntoIter = core::slice::Iter<'a, Frame>;

    fn into_iter(self) -> Self::IntoIter {
        self.0.iter()
    }
}

impl Deref for Items {
    type Target = [Frame];

    fn deref(&self) -> &[Frame] {
        &self.0
    }
}

impl Drop for Items {
    fn drop(&mut self) {
        if !self
            .0
            .iter()
            .any(|frame| frame.children().is_some_and(|items| !items.is_empty()))
        {
            return;
        }
        let mut pending: Vec<Vec<Frame>> = Vec::from([core::mem::take(&mut self.0)]);
        while let Some(mut frames) = pending.pop() {
            let children = frames.iter_mut().filter_map(Frame::children_mut);
            pending.extend(
                children
                    .filter(|items| !items.is_empty())
                    .map(|items| core::mem::take(&mut items.0)),
            );
            // `frames` is dropped here. The drop does not recurse, because every nested list in
            // `frames` was just moved to `pending`.
        }
    }
}

impl Clone for Items {
    fn clone(&self) -> Self {
        if self.is_empty() {
            return Self::default();
        }
        let mut builder = Builder::default();
        builder.open(Kind::Array, self.len(), usize::MAX);
        for frame in Walk::new(self) {
            let finished = match frame.children() {
                Some(items) if !items.is_empty() => {
                    builder.open(Kind::of(frame), items.len(), usize::MAX);
                    None
                }
                // `frame` has no children here, so cloning it does not recurse.
                _ => builder.push(frame.clone()).ok().flatten(),
            };
            if let Some(Frame::Array(copy)) = finished {
                return copy;
            }
        }
        Self::default()
    }
}

impl PartialEq for Items {
    fn eq(&self, other: &Self) -> bool {
        same(self, other)
    }
}

impl Eq for Items {}

impl fmt::Debug for Items {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let mut open = Vec::from([self.iter()]);
        f.write_str("[")?;
        let mut separator = "";
        while let Some(level) = open.last_mut() {
            let Some(frame) = level.next() else {
                open.pop();
                f.write_str("]")?;
                separator = ", ";
                continue;
            };
            f.write_str(separator)?;
            frame.fmt_head(f)?;
            separator = ", ";
            if let Some(items) = frame.children() {
                f.write_str("[")?;
                open.push(items.iter());
                separator = "";
            }
        }
        Ok(())
    }
}

impl Pairs {
    /// Returns the number of pairs.
    #[must_use]
    pub fn len(&self) -> usize {
        self.0.len() / 2
    }

    /// Returns whether there are no pairs.
    #[must_use]
    pub fn is_empty(&self) -> bool {
        self.0.is_empty()
    }

    /// Returns an iterator over the key-value pairs.
    pub fn iter(&self) -> impl ExactSizeIterator<Item = (&Frame, &Frame)> {
        pairs_of(&self.0)
    }

    /// Returns the keys and values as one alternating list.
    #[must_use]
    pub fn flat(&self) -> &Items {
        &self.0
    }

    /// Converts the pairs into one alternating list of keys and values.
    #[must_use]
    pub fn into_flat(self) -> Items {
        self.0
    }
}

impl FromIterator<(Frame, Frame)> for Pairs {
    fn from_iter<I: IntoIterator<Item = (Frame, Frame)>>(pairs: I) -> Self {
        Self(
            pairs
                .into_iter()
                .flat_map(|(key, value)| [key, value])
                .collect(),
        )
    }
}

impl Attributed {
    /// Attaches `attributes` to `value`.
    #[must_use]
    pub fn new(attributes: Pairs, value: Frame) -> Self {
        let mut frames = attributes.into_flat().into_vec();
        frames.push(value);
        Self(Items(frames))
    }

    /// Returns an iterator over the attribute pairs.
    pub fn attributes(&self) -> impl ExactSizeIterator<Item = (&Frame, &Frame)> {
        pairs_of(
            self.0
                .split_last()
                .map(|(_, pairs)| pairs)
                .unwrap_or_default(),
        )
    }

    /// Returns the frame that the attributes describe.
    #[must_use]
    pub fn value(&self) -> &Frame {
        // An `Attributed` always stores its value last, so the `Null` fallback is unreachable.
        self.0.last().unwrap_or(&Frame::Null)
    }

    /// Returns the frame and discards its attributes.
    #[must_use]
    pub fn into_value(self) -> Frame {
        self.0.into_vec().pop().unwrap_or(Frame::Null)
    }
}

/// Groups a flat list into pairs, ignoring an unpaired last element.
pub(crate) fn pairs_of(flat: &[Frame]) -> impl ExactSizeIterator<Item = (&Frame, &Frame)> {
    flat.as_chunks().0.iter().map(|[key, value]| (key, value))
}

/// Compares two lists of frames deeply.
pub(crate) fn same(left: &[Frame], right: &[Frame]) -> bool {
    // Compare the two trees frame by frame in pre-order. Trees with different shapes cannot match,
    // because `same_head` also compares each frame's number of children.
    left.len() == right.len()
        && Walk::new(left)
            .zip(Walk::new(right))
            .all(|(a, b)| a.same_head(b))
}

/// A pre-order iterator over frames and all their descendants.
pub(crate) struct Walk<'a> {
    current: core::slice::Iter<'a, Frame>,
    outer: Vec<core::slice::Iter<'a, Frame>>,
}

impl<'a> Walk<'a> {
    pub(crate) fn new(frames: &'a [Frame]) -> Self {
        Self {
            current: frames.iter(),
            outer: Vec::new(),
        }
    }
}

impl<'a> Iterator for Walk<'a> {
    type Item = &'a Frame;

    fn next(&mut self) -> Option<&'a Frame> {
        loop {
            if let Some(frame) = self.current.next() {
                if let Some(items) = frame.children() {
                    self.outer
                        .push(core::mem::replace(&mut self.current, items.iter()));
                }
                return Some(frame);
            }
            self.current = self.outer.pop()?;
        }
    }
}
