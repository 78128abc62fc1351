//! The commands of extensions on the keys of one connection, whose replies a standalone server
//! predicts.

use shoal_commands::Group;
use shoal_core::Extensions;

use super::request::Request;
use super::{Phase, Rules, SimError, TAGS};
use crate::draw::Draw;
use crate::harness::generator::{Effect, Generator, Reply, Target};
use crate::harness::workloads::{Args, Model};

pub(super) struct Mirror {
    generator: Generator,
    model: Model,
    /// The connection of the last pipeline. Connections are numbered from 1.
    connection: u64,
}

impl Mirror {
    pub(super) fn new(extensions: &Extensions) -> Result<Self, SimError> {
        Ok(Self {
            generator: Generator::new(extensions.catalog()),
            model: Model::new("", 1, 0, extensions.clone())?,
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
            true => [arg, format!("-{connection}").into()].concat(),
            false => arg,
        };
        let mut requests = Vec::new();
        if core::mem::replace(&mut self.connection, connection) != connection {
            requests = self.generator.draw_creations(draw, &target);
        }
        for _ in 0..draw.pick(&[1, 3, 8]) {
            let generator = &self.generator;
            requests.extend(generator.draw_where(draw, &target, |it, _| it.group == Group::Module));
        }
        // Each command, and whether its reply must equal the model's.
        let mut commands = Vec::from_iter(requests.into_iter().map(|it| {
            // Without synchronous replication, a former primary can serve a stale read.
            let is_current = rules.is_synchronous || it.class.effect != Effect::None;
            let is_predicted = is_current && it.class.reply == Reply::Deterministic;
            (Args::from_iter(it.args.into_iter().map(own)), is_predicted)
        }));
        if rules.phase == Phase::Faultless {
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
