//! Draws requests from the whole command table, and from the commands of extensions.
//!
//! A new command needs no change here: its arguments follow from its syntax, and its class from its
//! flags and tips. If it never succeeds that way, a test asks for a template or an exclusion.

mod class;
mod draft;
mod exclusions;
mod extensions;
mod key_kind;
mod scripts;
mod templates;
#[cfg(test)]
mod tests;
mod values;

use std::collections::BTreeMap;

use shoal_commands::{Catalog, Command, Group, TABLE};
use shoal_resp::Frame;
use shoal_simworld::Draw;

pub(crate) use class::{Class, Effect, Reply, Scope};
pub(crate) use exclusions::exclusion;

use draft::Draft;
use key_kind::KeyKind;

/// The number of requests that [`Generator::draw_where`] generates before it gives up.
const ATTEMPTS: usize = 32;

/// A source of requests, most of which succeed.
pub(crate) struct Generator {
    /// The commands that are not excluded, with their class when they have no options. Each is
    /// repeated according to its [`weight`].
    commands: Vec<(&'static Command, Class)>,
    catalog: Catalog,
    learned: Learned,
}

/// The keys, time and databases that a request is for.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Target<'a> {
    /// The hash tag of all keys and channels, without braces.
    pub(crate) tag: &'a str,
    pub(crate) unix_millis: u64,
    pub(crate) databases: u32,
}

#[derive(Clone, Debug)]
pub(crate) struct Request {
    pub(crate) spec: &'static Command,
    /// The words of the request, starting with the command name.
    pub(crate) args: Vec<Vec<u8>>,
    pub(crate) class: Class,
}

/// Arguments that only a node can provide.
#[derive(Default)]
struct Learned {
    dumps: BTreeMap<KeyKind, Vec<u8>>,
    functions: Vec<u8>,
    node_id: Vec<u8>,
}

impl Generator {
    pub(crate) fn new(catalog: Catalog) -> Self {
        let drawn = commands(&catalog).filter(|spec| exclusion(spec.name).is_none());
        let weighted = drawn.flat_map(|spec| {
            let class = Class::of(spec, &[]);
            core::iter::repeat_n((spec, class), weight(spec, class))
        });
        Self {
            commands: weighted.collect(),
            catalog,
            learned: Learned::default(),
        }
    }

    /// Returns every key that requests for `tag` can name.
    pub(crate) fn keys(&self, tag: &str) -> Vec<String> {
        let kinds = KeyKind::all(&self.catalog);
        kinds.flat_map(|kind| kind.keys(tag)).collect()
    }

    /// Returns the requests that load the scripts for `EVALSHA` and the library for `FCALL`.
    pub(crate) fn setup() -> Vec<Vec<Vec<u8>>> {
        let scripts =
            scripts::ALL.map(|script| vec!["SCRIPT".into(), "LOAD".into(), script.body.into()]);
        let library = ["FUNCTION", "LOAD", "REPLACE", &scripts::library()].map(Vec::from);
        scripts.into_iter().chain([library.into()]).collect()
    }

    pub(crate) fn draw(&self, draw: &mut Draw, target: &Target<'_>) -> Request {
        let (spec, _) = draw.pick(&self.commands);
        self.request(spec, draw, target)
    }

    /// Draws a request that `accepts` allows both with and without its options.
    pub(crate) fn draw_where(
        &self,
        draw: &mut Draw,
        target: &Target<'_>,
        mut accepts: impl FnMut(&'static Command, &Class) -> bool,
    ) -> Option<Request> {
        let allowed = self.commands.iter().filter(|it| accepts(it.0, &it.1));
        let allowed: Vec<_> = allowed.map(|(spec, _)| *spec).collect();
        if allowed.is_empty() {
            return None;
        }
        (0..ATTEMPTS)
            .map(|_| self.request(draw.pick(&allowed), draw, target))
            .find(|request| accepts(request.spec, &request.class))
    }

    /// Draws writes that create most keys of the extensions, which most of their commands need.
    pub(crate) fn draw_creations(&self, draw: &mut Draw, target: &Target<'_>) -> Vec<Request> {
        let creators = extensions::CREATORS.iter();
        let known = creators.filter_map(|name| self.catalog.lookup(name.as_bytes()));
        let repeated = known.flat_map(|spec| [spec; 6]);
        (repeated.map(|spec| self.request(spec, draw, target))).collect()
    }

    /// Keeps the payloads and node IDs in replies, as arguments for later requests.
    pub(crate) fn learn(&mut self, request: &Request, reply: &Frame) {
        let Frame::Bulk(bytes) = reply else { return };
        match request.spec.name {
            "dump" => {
                let key = request.args.last();
                if let Some(kind) = key.and_then(|key| KeyKind::of_key(key, &self.catalog)) {
                    self.learned.dumps.insert(kind, bytes.to_vec());
                }
            }
            "function|dump" => self.learned.functions = bytes.to_vec(),
            "cluster|myid" => self.learned.node_id = bytes.to_vec(),
            _ => {}
        }
    }

    fn request(&self, spec: &'static Command, draw: &mut Draw, target: &Target<'_>) -> Request {
        let args = Draft::new(spec, &self.catalog, draw, target, &self.learned).finish();
        let class = Class::of(spec, &args);
        Request { spec, args, class }
    }
}

/// Returns every command and subcommand, except containers that need a subcommand.
pub(crate) fn commands(catalog: &Catalog) -> impl Iterator<Item = &'static Command> {
    let added = catalog.sets().iter().flat_map(|set| set.commands());
    let all = TABLE.all().iter().chain(added);
    all.filter(|spec| spec.subcommands.is_empty() || spec.accepts_arg_count(1))
}

/// Returns the relative frequency of a command. Far more commands remove elements than add them, so
/// equal weights would leave most keys empty.
fn weight(spec: &Command, class: Class) -> usize {
    match (spec.name, class.scope) {
        ("set" | "hset" | "rpush" | "sadd" | "zadd" | "geoadd" | "xadd" | "xgroup|create", _) => 20,
        (name, _) if extensions::CREATORS.contains(&name) => 50,
        _ if spec.group == Group::Module => 12,
        (_, Scope::Keys) => 4,
        _ => 1,
    }
}
