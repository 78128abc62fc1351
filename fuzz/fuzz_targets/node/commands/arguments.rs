//! Generates commands from the argument specifications in the command table, with keys that usually
//! hold the right type and with boundary values.

use std::sync::LazyLock;

use libfuzzer_sys::arbitrary::{Result, Unstructured};
use shoal_keyspace::command::{ArgFlags, ArgKind, ArgSpec, CommandSpec, Group, Handler, commands};

use super::values;

/// A command and the tokens of its name, including any subcommand.
type Named = (&'static CommandSpec, Vec<Vec<u8>>);

static COMMANDS: LazyLock<Vec<Named>> = LazyLock::new(|| {
    let all = commands().flat_map(|spec| core::iter::once(spec).chain(spec.subcommands));
    // PFSELFTEST is about 1,000 times slower than other commands and accesses no keys.
    let supported = all
        .filter(|spec| matches!(spec.handler, Handler::Keyspace(_)))
        .filter(|spec| spec.name != "pfselftest");
    supported
        .map(|spec| {
            let words = spec.name.split('|');
            (spec, words.map(|word| word.as_bytes().to_vec()).collect())
        })
        .collect()
});

const ARGS_MAX: usize = 40;
const REPEATS_MAX: usize = 5;

/// A command generator, with state collected from earlier replies.
pub(crate) struct Generator {
    cluster: bool,
    /// DUMP payloads to pass to RESTORE.
    dumps: Vec<Vec<u8>>,
}

/// A command under construction.
struct Draft<'m> {
    generator: &'m Generator,
    group: Group,
    args: Vec<Vec<u8>>,
    /// Index of the `numkeys` argument, which is filled in after the keys are generated.
    numkeys_at: Option<usize>,
    /// How many times the last repeatable argument was repeated. Reusing the count gives parallel
    /// lists, such as the keys and IDs of XREAD, the same length.
    repeats: Option<usize>,
}

impl Generator {
    pub(crate) fn new(cluster: bool) -> Self {
        Self {
            cluster,
            dumps: Vec::new(),
        }
    }

    /// Saves the payload of a DUMP reply for later RESTORE commands.
    pub(crate) fn learn(&mut self, args: &[Vec<u8>], reply: &[u8]) {
        let is_dump = args[0].eq_ignore_ascii_case(b"DUMP");
        if !is_dump || !reply.starts_with(b"$") || self.dumps.len() >= 8 {
            return;
        }
        if let Some(end) = reply.iter().position(|&byte| byte == b'\n') {
            let payload = reply[end + 1..].strip_suffix(b"\r\n");
            self.dumps.extend(payload.map(<[u8]>::to_vec));
        }
    }

    /// Generates a command that is usually well-formed.
    pub(crate) fn command(&self, input: &mut Unstructured<'_>) -> Result<Vec<Vec<u8>>> {
        let (spec, name) = input.choose(&COMMANDS)?;
        let mut draft = Draft {
            generator: self,
            group: spec.group,
            args: name.clone(),
            numkeys_at: None,
            repeats: None,
        };
        if input.ratio(1, 16)? {
            draft.anything(input)?;
        } else {
            draft.push_specs(spec.arguments, input)?;
        }
        let mut args = draft.args;
        if input.ratio(1, 16)? {
            mutate(&mut args, name.len(), input)?;
        }
        Ok(args)
    }
}

/// Removes, duplicates, swaps or replaces an argument at index `from` or later.
fn mutate(args: &mut Vec<Vec<u8>>, from: usize, input: &mut Unstructured<'_>) -> Result<()> {
    let count = args.len();
    if count <= from {
        return Ok(());
    }
    let (a, b) = (
        input.int_in_range(from..=count - 1)?,
        input.int_in_range(from..=count - 1)?,
    );
    match input.int_in_range(0..=3u8)? {
        0 => drop(args.remove(a)),
        1 => args.insert(a, args[b].clone()),
        2 => args.swap(a, b),
        _ => args[a] = values::anything(input)?,
    }
    Ok(())
}

impl Draft<'_> {
    fn anything(&mut self, input: &mut Unstructured<'_>) -> Result<()> {
        for _ in 0..input.int_in_range(0..=6u8)? {
            let word = if input.ratio(1, 3)? {
                self.key(input)?
            } else {
                values::anything(input)?
            };
            self.args.push(word);
        }
        Ok(())
    }

    fn push_specs(&mut self, specs: &[ArgSpec], input: &mut Unstructured<'_>) -> Result<()> {
        for spec in specs {
            if spec.flags.contains(ArgFlags::OPTIONAL) && input.ratio(1, 2)? {
                continue;
            }
            let times = self.times(spec, input)?;
            for repetition in 0..times {
                if self.args.len() >= ARGS_MAX {
                    return Ok(());
                }
                self.push_spec(spec, repetition == 0, input)?;
            }
            if let (ArgKind::Key, Some(at)) = (spec.kind, self.numkeys_at) {
                self.args[at] = times.to_string().into();
                self.numkeys_at = None;
            }
        }
        Ok(())
    }

    fn times(&mut self, spec: &ArgSpec, input: &mut Unstructured<'_>) -> Result<usize> {
        if !spec.flags.contains(ArgFlags::MULTIPLE) {
            return Ok(1);
        }
        match self.repeats {
            Some(times) if input.ratio(3, 4)? => Ok(times),
            _ => {
                let times = input.int_in_range(1..=REPEATS_MAX)?;
                self.repeats = Some(times);
                Ok(times)
            }
        }
    }

    fn push_spec(
        &mut self,
        spec: &ArgSpec,
        first: bool,
        input: &mut Unstructured<'_>,
    ) -> Result<()> {
        if let Some(token) = spec.token
            && (first || spec.flags.contains(ArgFlags::MULTIPLE_TOKEN))
        {
            self.args.push(token.as_bytes().to_vec());
        }
        let word = match spec.kind {
            ArgKind::PureToken => return Ok(()),
            ArgKind::Block => return self.push_specs(spec.arguments, input),
            ArgKind::OneOf => {
                let chosen = input.choose(spec.arguments)?;
                return self.push_specs(core::slice::from_ref(chosen), input);
            }
            ArgKind::Key => self.key(input)?,
            ArgKind::Integer if spec.name == "numkeys" => {
                self.numkeys_at = Some(self.args.len());
                b"1".to_vec()
            }
            ArgKind::String if spec.name == "serialized-value" => {
                let dumps = &self.generator.dumps;
                if dumps.is_empty() {
                    values::anything(input)?
                } else {
                    input.choose(dumps)?.clone()
                }
            }
            kind => values::of(kind, spec.name, input)?,
        };
        self.args.push(word);
        Ok(())
    }

    /// Generates a key name. The name usually contains the command's group (such as `hash` or
    /// `list`), so that commands mostly find a value of their own type.
    fn key(&self, input: &mut Unstructured<'_>) -> Result<Vec<u8>> {
        const GROUPS: [&str; 8] = [
            "string", "hash", "list", "set", "sorted", "stream", "bitmap", "hyper",
        ];
        let own = self.group.as_str();
        let group = match own {
            _ if input.ratio(1, 12)? => *input.choose(&GROUPS)?,
            "geo" => "sorted",
            own => GROUPS
                .into_iter()
                .find(|group| own.starts_with(group))
                .map_or_else(|| input.choose(&GROUPS).copied(), Ok)?,
        };
        let number = input.int_in_range(0..=2u8)?;
        // In cluster mode, a hash tag keeps all keys in one slot.
        let tag = if self.generator.cluster { "{t}" } else { "" };
        Ok(format!("{tag}{group}{number}").into_bytes())
    }
}
