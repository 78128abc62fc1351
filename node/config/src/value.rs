//! Parsing and formatting of option values.

use crate::check::check_text;
use crate::error::lossy;
use crate::kind::{Flags, Kind};
use crate::number::{integer, memory, octal};
use crate::options::Definition;
use crate::special;

/// The untyped value of an option.
#[derive(Clone, Debug, PartialEq)]
pub enum Value {
    /// `yes` or `no`.
    Bool(bool),
    /// An integer, a size in bytes, a file mode or a percentage. A percentage is stored as a
    /// negative number.
    Number(i128),
    /// The number that [`Kind::Enum`] assigns to the chosen keyword. For an option with several
    /// keywords, the bitwise OR of their numbers.
    Enum(u32),
    /// A string, or `None` if the option is unset.
    Text(Option<Vec<u8>>),
    /// A list of addresses.
    List(Vec<Vec<u8>>),
    /// The conditions of the `save` option: pairs of elapsed seconds and a number of changes.
    SavePoints(Vec<(u64, u64)>),
    /// The output buffer limits of normal clients, replicas and subscribers, in this order.
    BufferLimits([BufferLimit; 3]),
    /// The three values of `oom-score-adj-values`: the Linux `oom_score_adj` for a primary, a
    /// replica and a child process.
    OomValues([i32; 3]),
    /// The enabled classes of `notify-keyspace-events`, as a bit set. Bit `i` stands for the letter
    /// at index `i` of `g$lshzxetdnKEm`.
    Events(u32),
    /// The host and port of this node's primary (`replicaof`), or `None` if the node is not a
    /// replica.
    Primary(Option<(Vec<u8>, u16)>),
    /// A list of percentiles, each from 0 to 100.
    Percentiles(Vec<f64>),
}

impl Value {
    pub(crate) const fn number(&self) -> i128 {
        match self {
            Self::Number(number) => *number,
            _ => 0,
        }
    }

    pub(crate) const fn keyword(&self) -> u32 {
        match self {
            Self::Enum(number) => *number,
            _ => 0,
        }
    }

    pub(crate) fn bytes(&self) -> Option<&[u8]> {
        match self {
            Self::Text(Some(text)) if !text.is_empty() => Some(text),
            _ => None,
        }
    }

    /// Returns a non-empty text value as a string, with invalid UTF-8 replaced.
    pub(crate) fn string(&self) -> Option<String> {
        self.bytes().map(lossy)
    }
}

/// The output buffer limits beyond which a client is disconnected.
#[derive(Clone, Copy, Debug, Default, Eq, PartialEq)]
pub struct BufferLimit {
    /// The size in bytes that disconnects the client immediately. Zero means no limit.
    pub hard: u64,
    /// The size in bytes that disconnects the client after `soft_seconds`. Zero means no limit.
    pub soft: u64,
    /// The number of seconds for which the client may exceed `soft`.
    pub soft_seconds: u64,
}

/// Parses the arguments of an option into its new value.
///
/// Two options also depend on `old`, the option's previous value:
///
/// - `client-output-buffer-limit` keeps the old limits of client classes that `args` omits.
/// - `save` appends to the old snapshot conditions if `replaces_old` is `false`. This lets the
///   `save` lines of a file accumulate.
pub(crate) fn parse(
    spec: &Definition,
    args: &[&[u8]],
    old: Option<&Value>,
    replaces_old: bool,
) -> Result<Value, String> {
    let value = match spec.kind {
        Kind::Enum(names) => parse_enum(spec, names, args),
        Kind::Bind => special::bind(args),
        Kind::Seeds => special::seeds(args),
        Kind::Save => special::save(args, if replaces_old { None } else { old }),
        Kind::BufferLimits => special::buffer_limits(args, old),
        Kind::OomValues => special::oom_values(args),
        Kind::ReplicaOf => special::replica_of(args),
        Kind::Percentiles => special::percentiles(args),
        kind => match args {
            [arg] if spec.flags.contains(Flags::AUTO) && arg.eq_ignore_ascii_case(b"auto") => {
                Ok(Value::Number(0))
            }
            [arg] => parse_single(kind, arg),
            _ => Err("wrong number of arguments".into()),
        },
    }?;
    (spec.validate)(&value)?;
    Ok(value)
}

fn parse_single(kind: Kind, arg: &[u8]) -> Result<Value, String> {
    match kind {
        Kind::Bool if arg.eq_ignore_ascii_case(b"yes") => Ok(Value::Bool(true)),
        Kind::Bool if arg.eq_ignore_ascii_case(b"no") => Ok(Value::Bool(false)),
        Kind::Bool => Err("argument must be 'yes' or 'no'".into()),
        Kind::Int(min, max) => {
            let number = integer(arg).ok_or("argument couldn't be parsed into an integer")?;
            bounded(number.into(), min, max)
        }
        Kind::Memory(-1, _) if arg == b"-1" => Ok(Value::Number(-1)),
        Kind::Memory(min, max) => bounded(
            memory(arg).ok_or("argument must be a memory value")?.into(),
            min,
            max,
        ),
        Kind::MemoryOrPercent(max_percent) => memory_or_percent(arg, max_percent),
        Kind::Octal(max) => {
            let number = octal(arg).ok_or("argument couldn't be parsed as an octal number")?;
            if (0..=max).contains(&i128::from(number)) {
                return Ok(Value::Number(number.into()));
            }
            Err(format!("argument must be between 0 and {max:o} inclusive"))
        }
        Kind::OptionalText(check) => {
            check_text(check, arg)?;
            Ok(Value::Text((!arg.is_empty()).then(|| arg.to_vec())))
        }
        Kind::Text(check) => {
            check_text(check, arg)?;
            Ok(Value::Text(Some(arg.to_vec())))
        }
        Kind::Events => special::events(arg),
        _ => Ok(Value::Text(Some(arg.to_vec()))),
    }
}

fn bounded(number: i128, min: i128, max: i128) -> Result<Value, String> {
    if (min..=max).contains(&number) {
        return Ok(Value::Number(number));
    }
    Err(format!(
        "argument must be between {min} and {max} inclusive"
    ))
}

fn memory_or_percent(arg: &[u8], max_percent: i128) -> Result<Value, String> {
    if let Some(bytes) = memory(arg) {
        return bounded(bytes.into(), 0, i64::MAX.into());
    }
    let percent = arg
        .strip_suffix(b"%")
        .and_then(integer)
        .filter(|percent| *percent >= 0);
    match percent {
        None => Err("argument must be a memory or percent value".into()),
        Some(percent) if i128::from(percent) > max_percent => Err(format!(
            "percentage argument must be less or equal to {max_percent}"
        )),
        Some(percent) => Ok(Value::Number(-i128::from(percent))),
    }
}

fn parse_enum(spec: &Definition, names: &[(&str, u32)], args: &[&[u8]]) -> Result<Value, String> {
    let multi = spec.flags.contains(Flags::MULTI);
    let find = |arg: &&[u8]| {
        names
            .iter()
            .find(|(name, _)| name.as_bytes().eq_ignore_ascii_case(arg))
    };
    let found: Option<Vec<u32>> = args
        .iter()
        .map(|arg| find(arg).map(|(_, number)| *number))
        .collect();
    match found {
        Some(numbers) if numbers.len() == 1 || (multi && !numbers.is_empty()) => {
            let bits = numbers.into_iter().fold(0, |all, bits| all | bits);
            if multi && bits & 3 == 3 {
                return Err("shutdown options SAVE and NOSAVE can't be used simultaneously".into());
            }
            Ok(Value::Enum(bits))
        }
        _ => {
            let all: Vec<&str> = names.iter().map(|(name, _)| *name).collect();
            Err(format!(
                "argument(s) must be one of the following: {}",
                all.join(", ")
            ))
        }
    }
}

/// Converts the stored number of an enumerated option back to its keyword. If `value` combines
/// several flags, returns their keywords separated by spaces.
pub(crate) fn enum_name(names: &[(&'static str, u32)], value: u32) -> String {
    if let Some((name, _)) = names.iter().find(|(_, number)| *number == value) {
        return (*name).into();
    }
    let bits = names
        .iter()
        .filter(|(_, bit)| *bit != 0 && value & bit == *bit);
    bits.map(|(name, _)| *name).collect::<Vec<_>>().join(" ")
}

/// Formats a value as CONFIG GET does.
pub(crate) fn show(spec: &Definition, value: &Value) -> Vec<u8> {
    match (value, spec.kind) {
        (Value::Bool(yes), _) => if *yes { "yes" } else { "no" }.into(),
        (Value::Number(0), _) if spec.flags.contains(Flags::AUTO) => "auto".into(),
        (Value::Number(number), Kind::Octal(_)) => format!("{number:o}").into_bytes(),
        (Value::Number(number), Kind::MemoryOrPercent(_)) if *number < 0 => {
            format!("{}%", -number).into_bytes()
        }
        (Value::Number(number), _) => number.to_string().into_bytes(),
        (Value::Enum(number), Kind::Enum(names)) => enum_name(names, *number).into_bytes(),
        (Value::Text(text), _) => text.clone().unwrap_or_default(),
        _ => special::show(value),
    }
}
