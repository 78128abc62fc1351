//! Evaluates a path on a document.

use std::cmp::Ordering;

use shoal_keyspace::extension::Error;
use smallvec::SmallVec;

use super::compare::{Numbers, equal, order};
use super::pattern::Patterns;
use super::{Comparison, Filter, Location, Operand, Path, Segment, Slice};
use crate::limits::Budget;
use crate::tree::{Kind, Selector, Value, position};

pub(crate) type Matches<'v> = SmallVec<(Location, Value<'v>), 1>;
pub(crate) type Values<'v> = SmallVec<Value<'v>, 2>;
type Visit<'f, 'v> = &'f mut dyn FnMut(Value<'v>, &[usize]);

impl Path<'_> {
    /// Returns the matches in document order. A union can select a value more than once.
    pub(crate) fn values<'v>(
        &self,
        root: Value<'v>,
        budget: &mut Budget,
    ) -> Result<Values<'v>, Error> {
        let mut values = Values::new();
        self.select(root, budget, &mut |value, _| values.push(value))?;
        Ok(values)
    }

    /// Like [`values`](Self::values), but also returns the locations.
    pub(crate) fn locate<'v>(
        &self,
        root: Value<'v>,
        budget: &mut Budget,
    ) -> Result<Matches<'v>, Error> {
        let mut matches = SmallVec::new();
        self.select(root, budget, &mut |value, location| {
            matches.push((Location::from(location), value));
        })?;
        Ok(matches)
    }

    /// Like [`locate`](Self::locate), but omits repeated matches and those within another match.
    pub(crate) fn outermost<'v>(
        &self,
        root: Value<'v>,
        budget: &mut Budget,
    ) -> Result<Matches<'v>, Error> {
        Ok(self.outermost_and_repetition(root, budget)?.0)
    }

    /// Like [`outermost`](Self::outermost), and also returns whether one of those was repeated.
    pub(crate) fn outermost_and_repetition<'v>(
        &self,
        root: Value<'v>,
        budget: &mut Budget,
    ) -> Result<(Matches<'v>, bool), Error> {
        let (mut matches, mut is_repeated) = (self.locate(root, budget)?, false);
        if matches.len() > 1 {
            matches.sort_unstable_by(|(a, _), (b, _)| a.cmp(b));
            matches.dedup_by(|(inner, _), (outer, _)| {
                is_repeated |= inner == outer;
                inner.starts_with(outer)
            });
        }
        Ok((matches, is_repeated))
    }

    fn select<'v>(
        &self,
        root: Value<'v>,
        budget: &mut Budget,
        visit: Visit<'_, 'v>,
    ) -> Result<(), Error> {
        if self.is_definite() {
            budget.spend(self.segments.len() * root.lookup_steps())?;
            let mut location = Location::new();
            let selectors = self.segments.iter().filter_map(Segment::selector);
            if let Some(value) = root.descend(selectors, |position| location.push(position)) {
                visit(value, &location);
            }
            return Ok(());
        }
        let mut search = Search {
            budget,
            location: Location::new(),
            root_operands: Vec::new(),
            patterns: Patterns::default(),
        };
        for segments in &self.root_operands {
            let values = search.collect(segments, root)?;
            search.root_operands.push(values);
        }
        search.walk(&self.segments, root, visit)
    }
}

struct Search<'b, 'v> {
    budget: &'b mut Budget,
    location: Location,
    root_operands: Vec<Values<'v>>,
    patterns: Patterns,
}

impl<'v> Search<'_, 'v> {
    fn walk(
        &mut self,
        segments: &[Segment<'_>],
        value: Value<'v>,
        visit: Visit<'_, 'v>,
    ) -> Result<(), Error> {
        self.budget.spend(value.lookup_steps())?;
        let Some((segment, rest)) = segments.split_first() else {
            self.budget.spend(2 + self.location.len() / 2)?;
            self.budget.spend_match()?;
            visit(value, &self.location);
            return Ok(());
        };
        let is_array = value.kind() == Kind::Array;
        match segment {
            _ if !value.is_container() => Ok(()),
            Segment::Name(name) => self.member(rest, value, name, visit),
            Segment::Index(index) if is_array => self.element(rest, value, *index, visit),
            Segment::Names(names) if !is_array => names.iter().try_for_each(|name| {
                self.budget.spend(value.lookup_steps())?;
                self.member(rest, value, name, visit)
            }),
            Segment::Indices(indices) if is_array => indices.iter().try_for_each(|&index| {
                self.budget.spend(value.lookup_steps())?;
                self.element(rest, value, index, visit)
            }),
            Segment::Slice(slice) if is_array => self.slice(rest, value, slice, visit),
            Segment::Wildcard => self.children(rest, value, None, visit),
            Segment::Filter(filter) => self.children(rest, value, Some(filter), visit),
            Segment::Descendants => {
                self.walk(rest, value, visit)?;
                self.children(segments, value, None, visit)
            }
            _ => Ok(()),
        }
    }

    #[inline]
    fn descend(
        &mut self,
        segments: &[Segment<'_>],
        (position, child): (usize, Value<'v>),
        visit: Visit<'_, 'v>,
    ) -> Result<(), Error> {
        self.location.push(position);
        self.walk(segments, child, visit)?;
        self.location.pop();
        Ok(())
    }

    fn member(
        &mut self,
        segments: &[Segment<'_>],
        object: Value<'v>,
        name: &[u8],
        visit: Visit<'_, 'v>,
    ) -> Result<(), Error> {
        self.budget.spend(name.len() / 32)?;
        (object.member(name)).map_or(Ok(()), |member| self.descend(segments, member, visit))
    }

    fn element(
        &mut self,
        segments: &[Segment<'_>],
        array: Value<'v>,
        index: i64,
        visit: Visit<'_, 'v>,
    ) -> Result<(), Error> {
        (array.get(Selector::Index(index)))
            .map_or(Ok(()), |item| self.descend(segments, item, visit))
    }

    fn slice(
        &mut self,
        segments: &[Segment<'_>],
        array: Value<'v>,
        slice: &Slice,
        visit: Visit<'_, 'v>,
    ) -> Result<(), Error> {
        let len = array.len();
        let start = slice.start.map_or(0, |start| position(start, len));
        let end = slice.end.map_or(len, |end| position(end, len)).min(len);
        let step = position(slice.step.abs(), 0);
        if slice.step < 0 {
            let mut positions = (end + 1..=start.min(len)).rev().step_by(step);
            return positions.try_for_each(|at| self.element(segments, array, at as i64, visit));
        }
        let elements = array
            .items()
            .skip(start.min(len))
            .step_by(step.min(len + 1));
        ((start..end).step_by(step).zip(elements))
            .try_for_each(|(position, (_, child))| self.descend(segments, (position, child), visit))
    }

    fn children(
        &mut self,
        segments: &[Segment<'_>],
        container: Value<'v>,
        filter: Option<&Filter<'_>>,
        visit: Visit<'_, 'v>,
    ) -> Result<(), Error> {
        for (position, (name, child)) in container.items().enumerate() {
            self.budget.spend(name.len() / 64)?;
            if filter.map_or(Ok(true), |filter| self.test(filter, child))? {
                self.descend(segments, (position, child), visit)?;
            }
        }
        Ok(())
    }

    fn test(&mut self, filter: &Filter<'_>, value: Value<'v>) -> Result<bool, Error> {
        self.budget.spend(1)?;
        match filter {
            Filter::Any(filters) | Filter::All(filters) => {
                let decisive = matches!(filter, Filter::Any(_));
                for filter in filters {
                    if self.test(filter, value)? == decisive {
                        return Ok(decisive);
                    }
                }
                Ok(!decisive)
            }
            Filter::Exists(operand) => Ok(!self.operand(operand, value)?.is_empty()),
            Filter::OneOf(operand, comparison, literals) => {
                // The path is definite, so it has at most one match.
                let is_member = match self.operand(operand, value)?.first() {
                    Some(&value) => literals.contains(value, self.budget)?,
                    None => false,
                };
                Ok(is_member == (*comparison == Comparison::Equal))
            }
            Filter::Compare(left, comparison, right) => {
                let (left, right) = (self.operand(left, value)?, self.operand(right, value)?);
                // `!=` holds if no pair is equal. The other operators hold if any pair does.
                let is_negated = *comparison == Comparison::NotEqual;
                for &a in &left {
                    for &b in &right {
                        if self.compare(a, *comparison, b)? {
                            return Ok(!is_negated);
                        }
                    }
                }
                Ok(is_negated)
            }
        }
    }

    /// Compares two values. The caller negates the result for `!=`.
    fn compare(
        &mut self,
        a: Value<'_>,
        comparison: Comparison,
        b: Value<'_>,
    ) -> Result<bool, Error> {
        let holds = match comparison {
            Comparison::Equal | Comparison::NotEqual => {
                return equal(a, b, Numbers::ByValue, self.budget);
            }
            Comparison::Matches if a.kind() == Kind::String && b.kind() == Kind::String => {
                self.budget.spend(1 + (a.text_len() + b.text_len()) / 16)?;
                let [subject, pattern] = [a, b].map(|value| value.string().unwrap_or_default());
                return self.patterns.is_match(&pattern, &subject, self.budget);
            }
            Comparison::Matches => return self.budget.spend(1).map(|()| false),
            Comparison::Less => Ordering::is_lt,
            Comparison::LessOrEqual => Ordering::is_le,
            Comparison::Greater => Ordering::is_gt,
            Comparison::GreaterOrEqual => Ordering::is_ge,
        };
        Ok(order(a, b, self.budget)?.is_some_and(holds))
    }

    fn operand<'o>(
        &mut self,
        operand: &'o Operand<'_>,
        value: Value<'v>,
    ) -> Result<Values<'o>, Error>
    where
        'v: 'o,
    {
        // `SmallVec` is invariant, so the values are copied to shorten their lifetime.
        Ok(match operand {
            Operand::Literal(text) => Values::from(&[Value::Text(text)]),
            Operand::Relative(segments) => {
                let values = self.collect(segments, value)?;
                // The limit on matches bounds memory, and these are dropped after the comparison.
                self.budget.refund_matches(values.len());
                Values::from(values.as_slice())
            }
            Operand::Root(index) => {
                let values = &self.root_operands[*index];
                self.budget.spend(values.len() / 8)?;
                Values::from(values.as_slice())
            }
        })
    }

    fn collect(&mut self, segments: &[Segment<'_>], from: Value<'v>) -> Result<Values<'v>, Error> {
        let mut values = Values::new();
        self.walk(segments, from, &mut |value, _| values.push(value))?;
        Ok(values)
    }
}
