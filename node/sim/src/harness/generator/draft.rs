//! Builds the arguments of one request from the command's syntax or from a template.

use shoal_commands::{ArgFlags, ArgKind, ArgSpec, Catalog, Command};
use shoal_script::sha1_hex;
use shoal_simworld::Draw;

use super::key_kind::KeyKind;
use super::scripts::{self, Script};
use super::{Learned, Target, templates, values};

/// The `DUMP` payload of the string `10`: type, value, RDB version and checksum.
const STRING_DUMP: &[u8] = b"\x00\xc0\x0a\x09\x00\xbe\x6d\x06\x89\x5a\x28\x00\x0a";

pub(super) struct Draft<'a> {
    spec: &'static Command,
    draw: &'a mut Draw,
    target: &'a Target<'a>,
    learned: &'a Learned,
    kind: KeyKind,
    script: Script,
    /// The length of every list in the request, which makes counts and parallel lists agree.
    repeats: u32,
    args: Vec<Vec<u8>>,
}

impl<'a> Draft<'a> {
    pub(super) fn new(
        spec: &'static Command,
        catalog: &Catalog,
        draw: &'a mut Draw,
        target: &'a Target<'a>,
        learned: &'a Learned,
    ) -> Self {
        let mut kind = KeyKind::for_command(spec, catalog, draw);
        if spec.name.starts_with("restore") && !learned.dumps.contains_key(&kind) {
            kind = KeyKind::STRING;
        }
        let script = if spec.name.ends_with("_ro") {
            scripts::READ_ONLY
        } else {
            draw.pick(&scripts::ALL)
        };
        let name = spec.name.to_ascii_uppercase();
        Self {
            spec,
            repeats: 1 + draw.below(3),
            draw,
            target,
            learned,
            kind,
            script,
            args: name.split('|').map(Vec::from).collect(),
        }
    }

    pub(super) fn finish(mut self) -> Vec<Vec<u8>> {
        let template = self.draw.pick(templates::of(self.spec.name));
        match (template, self.spec.arguments) {
            (_, [first, _, ..]) if matches!(first.name, "script" | "sha1" | "function") => {
                self.push_argument(first);
                self.push_template(self.script.arguments);
            }
            (templates::SYNTAX, all) => all.iter().for_each(|it| self.push_argument(it)),
            (template, _) => self.push_template(template),
        }
        self.args
    }

    fn push_template(&mut self, template: &str) {
        for word in template.split_whitespace() {
            let Some(name) = word.strip_prefix('<').and_then(|it| it.strip_suffix('>')) else {
                self.args.push(word.into());
                continue;
            };
            match KeyKind::named(name) {
                Some(kind) => self.args.push(kind.draw_key(self.target.tag, self.draw)),
                None => self.push_value(name, ArgKind::String),
            }
        }
    }

    fn push_argument(&mut self, argument: &ArgSpec) {
        let (is, parts) = (|flag| argument.flags.contains(flag), argument.arguments);
        // Options often exclude each other, so most are left out.
        let (odds, times) = match is(ArgFlags::MULTIPLE) {
            true => (2, self.repeats),
            false => (3, 1),
        };
        if is(ArgFlags::OPTIONAL) && !self.draw.one_in(odds) {
            return;
        }
        for time in 0..times {
            if time == 0 || is(ArgFlags::MULTIPLE_TOKEN) {
                self.args.extend(argument.token.map(Vec::from));
            }
            match argument.kind {
                ArgKind::PureToken => {}
                ArgKind::Block => parts.iter().for_each(|it| self.push_argument(it)),
                ArgKind::OneOf => {
                    let chosen = self.draw.pick(parts);
                    self.push_argument(&chosen);
                }
                kind => self.push_value(argument.name, kind),
            }
        }
    }

    fn push_value(&mut self, name: &str, kind: ArgKind) {
        let learned = self.learned;
        let value = match name {
            _ if kind == ArgKind::Key || name == "key" => {
                self.kind.draw_key(self.target.tag, self.draw)
            }
            "numkeys" | "numfields" | "numids" | "num-vertices" => self.repeats.to_string().into(),
            "script" => self.script.body.into(),
            "sha1" => sha1_hex(self.script.body.as_bytes()).into(),
            "function" => self.script.function.into(),
            "dump" => (learned.dumps.get(&self.kind)).map_or(STRING_DUMP.into(), Vec::clone),
            "functions" => learned.functions.clone(),
            "node-id" => learned.node_id.clone(),
            _ => values::of(self.spec, name, kind, self.target, self.draw),
        };
        self.args.push(value);
    }
}
