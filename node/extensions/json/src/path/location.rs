//! The addresses of matches.

use shoal_keyspace::extension::Error;
use smallvec::SmallVec;

use crate::limits::Budget;
use crate::tree::{Kind, Value};

/// The position of a value in each container from the root.
pub(crate) type Location = SmallVec<usize, 6>;

/// A part of an address that stays valid when members move.
#[derive(Debug)]
pub(crate) enum Step {
    Name(Vec<u8>),
    Index(usize),
}

/// Returns the steps from `root` to the value at `location`.
pub(crate) fn steps(
    root: Value<'_>,
    location: &[usize],
    budget: &mut Budget,
) -> Result<Vec<Step>, Error> {
    let mut steps = Vec::with_capacity(location.len());
    let mut parent = root;
    for &position in location {
        let name = parent.name(position);
        budget.spend(2 + name.map_or(0, <[u8]>::len) / 16)?;
        steps.push(name.map_or(Step::Index(position), |name| Step::Name(name.to_vec())));
        parent = parent.child(position).unwrap_or(parent);
    }
    Ok(steps)
}

/// Returns the value that `steps` lead to, with its location.
pub(crate) fn follow<'v>(root: Value<'v>, steps: &[Step]) -> Option<(Location, Value<'v>)> {
    let (mut location, mut value) = (Location::new(), root);
    for step in steps {
        let (position, child) = match *step {
            Step::Name(ref name) => value.member(name)?,
            Step::Index(index) if value.kind() == Kind::Array => (index, value.child(index)?),
            Step::Index(_) => return None,
        };
        location.push(position);
        value = child;
    }
    Some((location, value))
}
