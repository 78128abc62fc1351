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

    /// Pushes the keys and the other arguments as two new tables.
    pub(crate) fn push(&self, stack: &mut Stack) {
        let (mut bytes, (keys, argv)) = (&self.bytes[..], self.lens.split_at(self.keys));
        for lens in [keys, argv] {
            stack.push_table(lens.len(), 0);
            set_elements(stack, lens, &mut bytes);
        }
    }

    /// Sets the fields `KEYS` and `ARGV` of the table on top of the stack. Overwrites the previous
    /// arrays if they fit: unlike a function, a script cannot keep a reference beyond its run.
    pub(crate) fn set_fields(&self, stack: &mut Stack) {
        let (mut bytes, (keys, argv)) = (&self.bytes[..], self.lens.split_at(self.keys));
        for (name, lens) in &[("KEYS", keys), ("ARGV", argv)] {
            stack.push_array_field(name, lens.len());
            set_elements(stack, lens, &mut bytes);
            stack.pop();
        }
    }

    /// Empties the buffer, and frees it if it is large.
    pub(crate) fn clear(&mut self) {
        self.keys = 0;
        self.bytes.clear();
        self.bytes.shrink_to(RETAINED_CAPACITY);
        self.lens.clear();
        self.lens.shrink_to(RETAINED_CAPACITY / size_of::<usize>());
    }
}

/// Moves strings of the lengths `lens` from `bytes` to the table on top of the stack.
#[inline]
fn set_elements(stack: &mut Stack, lens: &[usize], bytes: &mut &[u8]) {
    for (len, position) in lens.iter().zip(1..) {
        stack.push_text(bytes.split_off(..*len).unwrap_or_default());
        stack.set_element(position);
    }
}
