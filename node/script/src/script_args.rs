//! The keys and other arguments of a script, from its start until it runs.

use crate::run::Run;
use crate::stack::Stack;

/// How much memory is kept for the next script.
const KEPT_MAX: usize = 16 * 1024;

/// A copy of them. Its memory is used again.
#[derive(Debug, Default)]
pub(crate) struct Words {
    bytes: Vec<u8>,
    lens: Vec<usize>,
    /// How many of them are keys.
    keys: usize,
}

impl Words {
    pub(crate) fn fill(&mut self, run: &Run<'_>) {
        self.keys = run.keys.len();
        for word in run.keys.iter().chain(run.argv) {
            self.bytes.extend_from_slice(word);
            self.lens.push(word.len());
        }
    }

    /// Moves them to the stack, as two tables. `place` is called after each, with the name that scripts know it by.
    pub(crate) fn move_to(&mut self, stack: &mut Stack, mut place: impl FnMut(&mut Stack, &str)) {
        let mut rest = self.bytes.as_slice();
        let (keys, argv) = self.lens.split_at(self.keys);
        for (name, lens) in [("KEYS", keys), ("ARGV", argv)] {
            stack.push_table(lens.len(), 0);
            for (len, position) in lens.iter().zip(1..) {
                stack.push_text(rest.split_off(..*len).unwrap_or_default());
                stack.set_element(position);
            }
            place(stack, name);
        }
        self.keys = 0;
        self.bytes.clear();
        self.bytes.shrink_to(KEPT_MAX);
        self.lens.clear();
        self.lens.shrink_to(KEPT_MAX / size_of::<usize>());
    }
}
