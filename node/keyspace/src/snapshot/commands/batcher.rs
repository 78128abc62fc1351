//! Splits the elements of a collection into commands of bounded size.

use shoal_rdb::listpack::Element;
use shoal_resp::{ReplyWriter, push_shortest_double};

/// Maximum number of elements per command.
const ITEMS_MAX: usize = 64;

/// The progress of writing one collection as a series of commands. The fields count command
/// arguments, not elements. An element takes one or two arguments.
#[derive(Clone, Copy, Debug)]
pub(crate) struct BatchState {
    /// Maximum number of arguments per command, not counting the command name and the key.
    args_max: usize,
    /// Number of arguments that remain to be written for the current command.
    args_pending: usize,
    /// Number of the collection's arguments that will be written in later commands, after the
    /// current command is complete.
    left: usize,
}

/// Writes the elements of a collection as a series of commands of bounded size.
pub(super) struct Batcher<'w> {
    out: ReplyWriter<'w>,
    name: &'w [u8],
    key: &'w [u8],
    state: BatchState,
}

impl BatchState {
    /// Creates the state for `items` elements of `args_per_item` arguments each.
    pub(super) const fn new(items: usize, args_per_item: usize) -> Self {
        Self {
            args_max: ITEMS_MAX * args_per_item,
            args_pending: 0,
            left: items.saturating_mul(args_per_item),
        }
    }
}

impl<'w> Batcher<'w> {
    /// Creates a writer that emits a collection's elements as commands of the form
    /// `name key element...`. Pass the `state` of an earlier `Batcher` to resume a partly written
    /// collection.
    pub(super) const fn new(
        out: ReplyWriter<'w>,
        name: &'w [u8],
        key: &'w [u8],
        state: BatchState,
    ) -> Self {
        Self {
            out,
            name,
            key,
            state,
        }
    }

    pub(super) const fn state(&self) -> BatchState {
        self.state
    }

    /// Writes the next argument, starting a new command if necessary.
    pub(super) fn element(&mut self, element: Element<'_>) {
        if self.state.args_pending == 0 {
            self.begin_command();
        }
        self.state.args_pending = self.state.args_pending.saturating_sub(1);
        match element {
            Element::Str(text) => self.out.bulk(text),
            Element::Int(value) => self.out.bulk_integer(value),
        }
    }

    /// Writes a score in its shortest decimal form.
    pub(super) fn score(&mut self, score: f64) {
        let mut text = Vec::with_capacity(24);
        push_shortest_double(&mut text, score);
        self.element(Element::Str(&text));
    }

    fn begin_command(&mut self) {
        let state = &mut self.state;
        state.args_pending = state.left.min(state.args_max);
        state.left -= state.args_pending;
        self.out.array(2 + state.args_pending);
        self.out.bulk(self.name);
        self.out.bulk(self.key);
    }
}
