//! Generated commands on the keys of one connection, whose replies a standalone server predicts.

use shoal_commands::{Command, Group};
use shoal_core::Extensions;
use shoal_simworld::Draw;

use super::request::Request;
use super::{Phase, Rules, SimError, TAGS};
use crate::harness::generator::{Class, Effect, Generator, Reply, Scope, Target};
use crate::harness::workloads::{Args, Model};

pub(super) struct Mirror {
    generator: Generator,
    model: Model,
    /// Whether there are extensions. Only their commands are sent then.
    has_extensions: bool,
    /// The connection of the last pipeline. Connections are numbered from 1.
    connection: u64,
}

impl Mirror {
    pub(super) fn new(extensions: &Extensions) -> Result<Self, SimError> {
        Ok(Self {
            generator: Generator::new(extensions.catalog()),
            model: Model::new("", 1, 0, extensions.clone())?,
            has_extensions: extensions.iter().len() > 0,
            connection: 0,
        })
    }

    /// Draws a pipeline for the connection with the given number, and executes it on the model.
    pub(super) fn draw(
        &mut self,
        connection: u64,
        rules: Rules,
        draw: &mut Draw,
    ) -> Result<Vec<(Request, Args)>, SimError> {
        let target = Target {
            tag: TAGS[connection as usize % TAGS.len()],
            unix_millis: 0,
            databases: 1,
        };
        let keys = self.generator.keys(target.tag);
        let own = |arg: Vec<u8>| match keys.iter().any(|key| key.as_bytes() == arg) {
            true => [format!("{connection}-").into(), arg].concat(),
            false => arg,
        };
        let mut requests = Vec::new();
        if core::mem::replace(&mut self.connection, connection) != connection {
            requests = self.generator.draw_creations(draw, &target);
        }
        for _ in 0..draw.pick(&[1, 3, 8]) {
            requests.extend(self.generator.draw_where(draw, &target, |spec, class| {
                match self.has_extensions {
                    true => spec.group == Group::Module,
                    false => is_predictable(spec, class),
                }
            }));
        }
        // Each command, and whether its reply must equal the model's.
        let mut commands = Vec::from_iter(requests.into_iter().map(|it| {
            // Without synchronous replication, a former primary can serve a stale read.
            let is_current = rules.is_synchronous || it.class.effect != Effect::None;
            let is_predicted = is_current && it.class.reply == Reply::Deterministic;
            (Args::from_iter(it.args.into_iter().map(own)), is_predicted)
        }));
        // The payloads of built-in types depend on their encodings.
        if rules.phase == Phase::Faultless && self.has_extensions {
            let dump = |key: &String| (vec!["DUMP".into(), own(key.clone().into())], true);
            commands.extend(keys.iter().map(dump));
        }
        let pipeline = commands.into_iter().map(|(args, is_predicted)| {
            let reply = self.model.execute(0, core::slice::from_ref(&args))?.pop();
            Ok((Request::Mirrored(reply.filter(|_| is_predicted)), args))
        });
        pipeline.collect()
    }
}

/// Returns whether a built-in command depends only on its keys, and replies at once.
fn is_predictable(spec: &Command, class: &Class) -> bool {
    class.scope == Scope::Keys
        && matches!(class.effect, Effect::None | Effect::Deterministic)
        && !(class.blocks || class.changes_connection)
        && spec.group != Group::Scripting
        && !matches!(spec.name, "move" | "copy")
}
