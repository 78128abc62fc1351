//! A buffer that holds a script's keys and arguments until the script begins to run.

use crate::engine::stack::Stack;
use crate::run::Run;

/// Maximum buffer capacity that is retained between scripts, in bytes.
const RETAINED_CAPACITY: usize = 16 * 1024;

/// A reusable copy of `KEYS` and `ARGV`, concatenated in one buffer.
#[derive(Debug, Default)]
pub(crate) struct ScriptArgs {
    bytes: Vec<u8>,
    lens: Vec<usize>,
    /// The number of leading entries of `lens` that are keys.
    keys: usize,
}

impl ScriptArgs {
    pub(crate) fn fill(&mut self, run: &Run<'_>) {
        self.keys = run.keys.len();
        for arg in run.keys.iter().chain(run.argv) {
            self.bytes.extend_from_slice(arg);
            self.lens.push(arg.len());
        }
    }

    /// Builds the Lua tables `KEYS` and `ARGV`, in that order, and empties this buffer.
    ///
    /// Each table is pushed onto the Lua stack. `store` is then called with the name of that table.
    pub(crate) fn move_to(&mut self, stack: &mut Stack, mut store: impl FnMut(&mut Stack, &str)) {
        let mut rest = self.bytes.as_slice();
        let (keys, argv) = self.lens.split_at(self.keys);
        for (name, lens) in [("KEYS", keys), ("ARGV", argv)] {
            stack.push_table(lens.len(), 0);
            for (len, position) in lens.iter().zip(1..) {
                stack.push_text(rest.split_off(..*len).unwrap_or_default());
                stack.set_element(position);
            }
            store(stack, name);
        }
        self.keys = 0;
        self.bytes.clear();
        self.bytes.shrink_to(RETAINED_CAPACITY);
        self.lens.clear();
        self.lens.shrink_to(RETAINED_CAPACITY / size_of::<usize>());
    }
}
