//! The commands, transactions and scripts of a lane's writer.

use core::slice;

use shoal_commands::{Catalog, Command, CommandFlags};
use shoal_resp::Frame;
use shoal_simworld::{Draw, SimError};

use super::model::Model;
use crate::harness::generator::{Effect, Generator, Reply, Request, Scope, Target};
use crate::harness::workloads::{Args, describe, split, transaction, words};

const BATCH: &str = include_str!("batch.lua");

/// Commands that take effect atomically.
pub(super) struct Operation {
    /// The commands to send. The last reply has the result.
    pub(super) commands: Vec<Args>,
    /// The number of round trips to the control plane.
    pub(super) waits: u32,
    form: Form,
    steps: Vec<Step>,
}

type Step = (Args, Reply);

#[derive(Clone, Copy, Debug, Eq, PartialEq)]
enum Form {
    Command,
    Transaction,
    Script,
    Function,
}

impl Operation {
    /// Describes the first difference between two results, other than those that Redis allows.
    pub(super) fn mismatch(&self, found: &Frame, expected: &Frame) -> Option<String> {
        let (found, expected) = match (found.as_items(), expected.as_items()) {
            (Some(found), Some(expected)) if self.form != Form::Command => (found, expected),
            _ => (slice::from_ref(found), slice::from_ref(expected)),
        };
        if found.len() != expected.len() {
            return Some(format!("{found:?} instead of {expected:?}"));
        }
        let mut replies = self.steps.iter().zip(found.iter().zip(expected));
        replies.find_map(|((args, kind), (found, expected))| {
            let is_allowed = match kind {
                Reply::Deterministic => found == expected,
                Reply::Unordered => found == expected || is_permutation(found, expected),
                Reply::Random | Reply::TimeDependent => found.as_error() == expected.as_error(),
                Reply::NodeLocal => true,
            };
            (!is_allowed)
                .then(|| format!("{found:?} instead of {expected:?} to {}", describe(args)))
        })
    }

    pub(super) fn describe(&self) -> String {
        let steps: Vec<String> = self.steps.iter().map(|(args, _)| describe(args)).collect();
        format!("{:?} {}", self.form, steps.join("; "))
    }
}

fn is_permutation(one: &Frame, other: &Frame) -> bool {
    let (Some(one), Some(other)) = (one.as_items(), other.as_items()) else {
        return false;
    };
    let count = |items: &[Frame], item| items.iter().filter(|it| *it == item).count();
    one.len() == other.len() && one.iter().all(|it| count(one, it) == count(other, it))
}

/// Returns the library whose function executes a batch of commands.
pub(super) fn library() -> String {
    format!("#!lua name=lane\nredis.register_function('batch', function(KEYS, ARGV)\n{BATCH}end)")
}

/// Draws the operations of one lane, from a random subset of their features.
pub(super) struct Operations {
    generator: Generator,
    target: Target<'static>,
    has_long_scripts: bool,
    has_waiting_transactions: bool,
    has_large_values: bool,
    pub(super) has_functions: bool,
    /// Whether operations are suspended at their start, in the middle, or at their end, as 0 to 2.
    pause_position: usize,
}

impl Operations {
    pub(super) fn new(target: Target<'static>, catalog: Catalog, draw: &mut Draw) -> Self {
        Self {
            generator: Generator::new(catalog),
            target,
            has_long_scripts: draw.one_in(2),
            has_waiting_transactions: draw.one_in(4),
            has_large_values: draw.one_in(8),
            has_functions: draw.one_in(5),
            pause_position: draw.pick(&[0, 1, 1, 2]),
        }
    }

    pub(super) fn draw(&self, draw: &mut Draw, number: u64) -> Operation {
        let creations = match number {
            1 => self.generator.draw_creations(draw, &self.target),
            _ => Vec::new(),
        };
        let form = match draw.below(8) {
            _ if !creations.is_empty() => Form::Transaction,
            0..3 => Form::Command,
            3..6 => Form::Transaction,
            6 if self.has_functions => Form::Function,
            _ => Form::Script,
        };
        let (mut steps, mut waits) = (Vec::new(), 0);
        if form == Form::Command {
            steps.extend(self.command(draw, form));
        } else {
            // The two strings make it visible if the operation is applied partly or twice. The element
            // in `transient` is visible only to a client that runs in the middle of the operation.
            let tag = self.target.tag;
            let exact = |command: String| (split(&command), Reply::Deterministic);
            steps.push(exact(format!("APPEND {{{tag}}}begun {number},")));
            steps.push(exact(format!("RPUSH {{{tag}}}transient {number}")));
            steps.extend(creations.into_iter().map(|it| (it.args, it.class.reply)));
            steps.extend((0..draw.below(4)).filter_map(|_| self.command(draw, form)));
            if draw.one_in(3) {
                let publish = split(&format!("PUBLISH lane-{tag} {number}"));
                steps.push((publish, Reply::NodeLocal));
            }
            let middle = steps.len();
            steps.extend((0..draw.below(4)).filter_map(|_| self.command(draw, form)));
            if self.has_large_values {
                steps.push(exact(large_write(draw, tag, number)));
            }
            steps.push(exact(format!("LPOP {{{tag}}}transient")));
            steps.push(exact(format!("APPEND {{{tag}}}was-ended {number},")));
            if draw.one_in(2) {
                // A script starts with a write, for which the node checks its state.
                let start = usize::from(form != Form::Transaction);
                let rest = steps.split_off([start, middle, steps.len()][self.pause_position]);
                waits = self.add_pause(draw, form, &mut steps);
                steps.extend(rest);
            }
        }
        let plain = steps.iter().map(|(args, _)| args.clone());
        let commands = match form {
            Form::Command => plain.collect(),
            Form::Transaction => transaction(plain),
            Form::Script => {
                let script = [draw.pick(&["", "#!lua\n"]), BATCH].concat();
                vec![self.batch(["EVAL", &script], plain)]
            }
            Form::Function => vec![self.batch(["FCALL", "batch"], plain)],
        };
        Operation {
            commands,
            waits,
            form,
            steps,
        }
    }

    /// Draws a command whose effect the model can predict.
    fn command(&self, draw: &mut Draw, form: Form) -> Option<Step> {
        let is_scripted = matches!(form, Form::Script | Form::Function);
        let mut requests = (0..16).map(|_| self.generator.draw(draw, &self.target));
        let request = requests.find(|request| {
            let is_denied = is_scripted && request.spec.flags.contains(CommandFlags::NOSCRIPT);
            // A cluster with one database has an error of its own for `MOVE`.
            let lacks_database = self.target.databases == 1 && request.spec.name == "move";
            is_predictable(request) && !is_denied && !lacks_database
        })?;
        Some((request.args, request.class.reply))
    }

    /// Dumps a key of the model, as a payload for later `RESTORE` commands.
    pub(super) fn learn_dump(
        &mut self,
        draw: &mut Draw,
        model: &mut Model,
    ) -> Result<(), SimError> {
        let is_dump = |spec: &Command, _: &_| spec.name == "dump";
        if let Some(dump) = self.generator.draw_where(draw, &self.target, is_dump)
            && let Some(reply) = model.execute(0, slice::from_ref(&dump.args))?.pop()
        {
            self.generator.learn(&dump, &reply);
        }
        Ok(())
    }

    /// Adds steps that suspend the operation. Returns their round trips to the control plane.
    fn add_pause(&self, draw: &mut Draw, form: Form, steps: &mut Vec<Step>) -> u32 {
        let waits = draw.pick(&[1, 3, 10, 30]);
        let pause = match draw.one_in(60) {
            true => split("spin"),
            false => split(&format!("pause {waits}")),
        };
        if form == Form::Transaction && self.has_waiting_transactions {
            steps.extend((0..waits).map(|_| (split("CLUSTER INFO"), Reply::NodeLocal)));
        } else if !self.has_long_scripts {
            return 0;
        } else if form == Form::Transaction {
            // `SCRIPT KILL` can end this script, and the transaction then continues.
            steps.push((self.batch(["EVAL", BATCH], [pause]), Reply::NodeLocal));
        } else {
            steps.push((pause, Reply::Deterministic));
            steps.push((split("TIME"), Reply::TimeDependent));
        }
        waits
    }

    /// Returns the call of a script or function that executes `commands`, with all keys declared.
    fn batch(&self, call: [&str; 2], commands: impl IntoIterator<Item = Args>) -> Args {
        let tag = self.target.tag;
        let mut keys = self.generator.keys(tag);
        let own = "begun transient was-ended large-list large-string".split(' ');
        keys.extend(own.map(|name| format!("{{{tag}}}{name}")));
        let mut args = words(call);
        args.push(keys.len().to_string().into());
        args.extend(words(keys));
        for command in commands {
            args.push(command.len().to_string().into());
            args.extend(command);
        }
        args
    }
}

/// Returns whether a request affects only the lane's keys, and has the same effect at any time.
fn is_predictable(Request { spec, args, class }: &Request) -> bool {
    let has = |word: &str| args.iter().any(|arg| arg == word.as_bytes());
    let has_fixed_effect = match (class.effect, spec.name) {
        // These need scripts that a node may lack.
        (_, "evalsha" | "evalsha_ro" | "fcall" | "fcall_ro") | (Effect::Random, _) => false,
        (Effect::None | Effect::Deterministic, _) => true,
        // Delivery times are not part of a lane's state.
        (_, "xreadgroup") => !has("CLAIM"),
        (_, "restore") => args[2] == b"0" || has("ABSTTL"),
        (_, name) => name.ends_with("expireat") || has("EXAT") || has("PXAT"),
    };
    has_fixed_effect && class.scope == Scope::Keys && !class.changes_connection
}

/// Draws a write to a value that is large enough to be shared with replies and migrated in parts.
fn large_write(draw: &mut Draw, tag: &str, number: u64) -> String {
    match draw.below(8) {
        0 | 1 => format!(
            "LPUSH {{{tag}}}large-list pivot{}",
            format!(" {number:04000}").repeat(10)
        ),
        2 | 3 => format!("LTRIM {{{tag}}}large-list 0 20"),
        4 => format!(
            "SETRANGE {{{tag}}}large-string {} {number}",
            draw.below(40_000)
        ),
        5 => format!("GETDEL {{{tag}}}large-string"),
        _ => format!("LINSERT {{{tag}}}large-list AFTER pivot {number}"),
    }
}
