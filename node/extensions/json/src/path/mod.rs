//! JSONPath in the dialect of Redis, and legacy paths.

mod compare;
mod literals;
mod location;
mod parse;
mod pattern;
mod select;

use std::borrow::Cow;

use smallvec::SmallVec;

use crate::tree::Selector;
pub(crate) use compare::{Numbers, equal};
use literals::Literals;
pub(crate) use location::{Location, Step, follow, steps};
pub(crate) use select::{Matches, Values};

/// A parsed path.
#[derive(Debug)]
pub(crate) struct Path<'a> {
    /// A legacy path does not start with `$`. Commands reply with one result instead of an array.
    pub(crate) is_legacy: bool,
    pub(crate) segments: SmallVec<Segment<'a>, 6>,
    /// The paths from the root that occur in filters, innermost first. Their results do not depend
    /// on the filtered value, so they are evaluated once, beforehand. Every other recursion
    /// descends in the document, which bounds its depth.
    root_operands: Vec<Vec<Segment<'a>>>,
}

impl Path<'_> {
    pub(crate) fn is_legacy(text: &[u8]) -> bool {
        !matches!(text, [b'$'] | [b'$', b'.' | b'[', ..])
    }

    pub(crate) fn is_root(&self) -> bool {
        self.segments.is_empty()
    }

    /// Returns whether the path has only single names and indices, and so at most one match.
    pub(crate) fn is_definite(&self) -> bool {
        self.segments
            .iter()
            .all(|segment| segment.selector().is_some())
    }
}

/// A step that selects values from one value. Names are escaped as in canonical text.
#[derive(Debug)]
pub(crate) enum Segment<'a> {
    Name(Cow<'a, [u8]>),
    Index(i64),
    Names(Vec<Cow<'a, [u8]>>),
    Indices(Vec<i64>),
    Slice(Box<Slice>),
    Wildcard,
    /// The value itself and all values below it.
    Descendants,
    Filter(Box<Filter<'a>>),
}

impl Segment<'_> {
    fn selector(&self) -> Option<Selector<'_>> {
        match self {
            Self::Name(name) => Some(Selector::Name(name)),
            Self::Index(index) => Some(Selector::Index(*index)),
            _ => None,
        }
    }
}

#[derive(Debug)]
pub(crate) struct Slice {
    start: Option<i64>,
    end: Option<i64>,
    /// Not zero.
    step: i64,
}

#[derive(Debug)]
pub(crate) enum Filter<'a> {
    Any(Vec<Filter<'a>>),
    All(Vec<Filter<'a>>),
    Exists(Operand<'a>),
    Compare(Operand<'a>, Comparison, Operand<'a>),
    /// Several `==` joined by `||`, or several `!=` joined by `&&`.
    OneOf(Operand<'a>, Comparison, Literals),
}

#[derive(Debug)]
pub(crate) enum Operand<'a> {
    /// Canonical text.
    Literal(Vec<u8>),
    /// A path that starts with `@`.
    Relative(Vec<Segment<'a>>),
    /// An index into [`Path::root_operands`].
    Root(usize),
}

#[derive(Clone, Copy, Debug, Eq, PartialEq)]
pub(crate) enum Comparison {
    Equal,
    NotEqual,
    Less,
    LessOrEqual,
    Greater,
    GreaterOrEqual,
    Matches,
}
