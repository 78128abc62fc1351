//! Options with their own syntax, such as `save`, `bind` and `client-output-buffer-limit`.

use shoal_slots::UnresolvedAddress;

use crate::number::{lenient, memory};
use crate::value::{BufferLimit, Value};

/// Maximum number of `bind` addresses, as in Redis.
const BIND_MAX: usize = 16;

/// The letters of the keyspace notification classes, in the order in which CONFIG GET shows them.
/// The index of a letter is the number of its bit in [`Value::Events`].
const EVENT_CLASSES: &[u8] = b"g$lshzxetdnKEm";
/// The bits of the notification classes that the letter `A` enables: `g$lshzxetd`. New-key (`n`)
/// and key-miss (`m`) events are excluded.
const ALL_EVENTS: u32 = (1 << 10) - 1;
/// The bit of the keyspace notification class `n` (new keys).
///
/// CONFIG GET hides this class whenever it shows `A`. That matches Redis, even though `A` does not
/// enable `n`.
const NEW_EVENTS: u32 = 1 << 10;

/// Names of the client classes with output limits; `replica` is accepted for `slave`.
const CLASSES: [&str; 3] = ["normal", "slave", "pubsub"];

type Parsed = Result<Value, String>;

/// Parses `bind 127.0.0.1 -::1`. A single empty argument means no addresses.
pub(crate) fn bind(args: &[&[u8]]) -> Parsed {
    if args.len() > BIND_MAX {
        return Err("Too many bind addresses specified.".into());
    }
    if matches!(args, [b""]) {
        return Ok(Value::List(Vec::new()));
    }
    Ok(Value::List(args.iter().map(|arg| arg.to_vec()).collect()))
}

/// Parses `cluster-seeds db1 db2:7000`. A single empty argument means no seeds.
pub(crate) fn seeds(args: &[&[u8]]) -> Parsed {
    let args = if matches!(args, [b""]) { &[] } else { args };
    let invalid = args
        .iter()
        .find(|arg| UnresolvedAddress::parse(arg).is_none());
    match invalid {
        // A URL may have a password.
        Some(arg) if arg.contains(&b'/') => {
            Err("a URL is not a valid seed; use host, host:port or host:port@bus-port".into())
        }
        Some(arg) => Err(format!(
            "'{}' is not a valid seed; use host, host:port or host:port@bus-port",
            String::from_utf8_lossy(arg)
        )),
        None => Ok(Value::List(args.iter().map(|arg| arg.to_vec()).collect())),
    }
}

/// Parses the arguments of `save`, such as `900 1 300 10`, and appends these snapshot conditions to
/// those in `old`. `save ""` removes all conditions.
pub(crate) fn save(args: &[&[u8]], old: Option<&Value>) -> Parsed {
    if matches!(args, [b""]) {
        return Ok(Value::SavePoints(Vec::new()));
    }
    let mut points = match old {
        Some(Value::SavePoints(points)) => points.clone(),
        _ => Vec::new(),
    };
    for pair in args.chunks(2) {
        let number = |arg: &[u8], min: i64| {
            lenient(arg)
                .filter(|number| *number >= min)
                .and_then(|number| u64::try_from(number).ok())
        };
        let point = match pair {
            [seconds, changes] => number(seconds, 1).zip(number(changes, 0)),
            _ => None,
        };
        points.push(point.ok_or("Invalid save parameters")?);
    }
    Ok(Value::SavePoints(points))
}

/// Parses the arguments of `client-output-buffer-limit`, such as `replica 256mb 64mb 60`. Client
/// classes that the arguments omit keep their limits from `old`.
pub(crate) fn buffer_limits(args: &[&[u8]], old: Option<&Value>) -> Parsed {
    let mut limits = match old {
        Some(Value::BufferLimits(limits)) => *limits,
        _ => [BufferLimit::default(); 3],
    };
    if !args.len().is_multiple_of(4) {
        return Err("Wrong number of arguments in buffer limit configuration.".into());
    }
    for group in args.chunks(4) {
        let [class, hard, soft, seconds] = group else {
            continue;
        };
        let limit = client_class(class)
            .and_then(|index| limits.get_mut(index))
            .ok_or("Invalid client class specified in buffer limit configuration.")?;
        let seconds = lenient(seconds).and_then(|seconds| u64::try_from(seconds).ok());
        *limit = memory(hard)
            .zip(memory(soft))
            .zip(seconds)
            .map(|((hard, soft), soft_seconds)| BufferLimit {
                hard,
                soft,
                soft_seconds,
            })
            .ok_or("Error in hard, soft or soft_seconds setting in buffer limit configuration.")?;
    }
    Ok(Value::BufferLimits(limits))
}

fn client_class(name: &[u8]) -> Option<usize> {
    if name.eq_ignore_ascii_case(b"replica") {
        return Some(1);
    }
    CLASSES
        .iter()
        .position(|class| class.as_bytes().eq_ignore_ascii_case(name))
}

pub(crate) fn oom_values(args: &[&[u8]]) -> Parsed {
    let [first, second, third] = args else {
        return Err("wrong number of arguments".into());
    };
    let read = |arg: &[u8]| {
        let number = lenient(arg).filter(|number| (-2000..=2000).contains(number));
        number
            .and_then(|number| i32::try_from(number).ok())
            .ok_or("Invalid oom-score-adj-values, elements must be between -2000 and 2000.")
    };
    Ok(Value::OomValues([
        read(first)?,
        read(second)?,
        read(third)?,
    ]))
}

pub(crate) fn events(arg: &[u8]) -> Parsed {
    let bit = |class: &u8| {
        EVENT_CLASSES
            .iter()
            .position(|known| known == class)
            .map(|index| 1 << index)
    };
    let mut bits = 0;
    for class in arg {
        bits |= match class {
            b'A' => ALL_EVENTS,
            other => bit(other).ok_or("Invalid event class character. Use 'Ag$lshzxeKEtmdn'.")?,
        };
    }
    Ok(Value::Events(bits))
}

/// Returns one letter for each keyspace notification class in `bits`. Never uses the alias `A`.
pub(crate) fn event_letters(bits: u32) -> Vec<u8> {
    let letters = EVENT_CLASSES.iter().enumerate();
    let set = letters.filter(|(index, _)| bits & (1 << index) != 0);
    set.map(|(_, letter)| *letter).collect()
}

pub(crate) fn replica_of(args: &[&[u8]]) -> Parsed {
    let [host, port] = args else {
        return Err("wrong number of arguments".into());
    };
    if host.eq_ignore_ascii_case(b"no") && port.eq_ignore_ascii_case(b"one") {
        return Ok(Value::Primary(None));
    }
    let port = lenient(port)
        .and_then(|port| u16::try_from(port).ok())
        .ok_or("Invalid master port")?;
    Ok(Value::Primary(Some((host.to_vec(), port))))
}

/// Parses `latency-tracking-info-percentiles 50 99 99.9`. A single empty argument means none.
pub(crate) fn percentiles(args: &[&[u8]]) -> Parsed {
    if matches!(args, [b""]) {
        return Ok(Value::Percentiles(Vec::new()));
    }
    let read = |arg: &&[u8]| {
        let number = core::str::from_utf8(arg)
            .ok()
            .and_then(|text| text.parse::<f64>().ok());
        let number = number.ok_or("Invalid latency-tracking-info-percentiles parameters")?;
        if (0.0..=100.0).contains(&number) {
            return Ok(number);
        }
        Err("latency-tracking-info-percentiles parameters should sit between [0.0,100.0]")
    };
    Ok(Value::Percentiles(
        args.iter().map(read).collect::<Result<_, &str>>()?,
    ))
}

/// Formats a value parsed by this module, as CONFIG GET does.
pub(crate) fn show(value: &Value) -> Vec<u8> {
    let text = match value {
        Value::List(args) => return args.join(&b' '),
        Value::Primary(Some((host, port))) => {
            let mut text = host.clone();
            text.extend_from_slice(format!(" {port}").as_bytes());
            return text;
        }
        Value::SavePoints(points) => join(
            points
                .iter()
                .map(|(seconds, changes)| format!("{seconds} {changes}")),
        ),
        Value::BufferLimits(limits) => join(CLASSES.iter().zip(limits).map(|(class, limit)| {
            format!(
                "{class} {} {} {}",
                limit.hard, limit.soft, limit.soft_seconds
            )
        })),
        Value::OomValues(values) => join(values.iter().map(ToString::to_string)),
        Value::Events(bits) => show_events(*bits),
        Value::Percentiles(values) => join(values.iter().map(ToString::to_string)),
        _ => String::new(),
    };
    text.into_bytes()
}

fn join(parts: impl Iterator<Item = String>) -> String {
    parts.collect::<Vec<_>>().join(" ")
}

fn show_events(bits: u32) -> String {
    let all = bits & ALL_EVENTS == ALL_EVENTS;
    let hidden = if all { ALL_EVENTS | NEW_EVENTS } else { 0 };
    let shown = EVENT_CLASSES
        .iter()
        .enumerate()
        .filter(|(index, _)| bits & !hidden & (1 << index) != 0);
    let classes = shown.map(|(_, class)| char::from(*class));
    all.then_some('A').into_iter().chain(classes).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    fn args(line: &str) -> Vec<&[u8]> {
        line.split(' ').map(str::as_bytes).collect()
    }

    #[test]
    fn save_option_accepts_only_pairs_of_seconds_and_changes() {
        assert_eq!(
            save(&args("900 1 300 10"), None),
            Ok(Value::SavePoints(vec![(900, 1), (300, 10)]))
        );
        assert_eq!(save(&args(""), None), Ok(Value::SavePoints(vec![])));
        for bad in ["900", "0 1", "1 -1", "a 1", "900 1 300"] {
            assert_eq!(
                save(&args(bad), None),
                Err("Invalid save parameters".into()),
                "{bad}"
            );
        }
    }

    #[test]
    fn setting_output_buffer_limit_of_one_class_keeps_other_classes() {
        let first = buffer_limits(&args("replica 256mb 64mb 60"), None).unwrap();
        let second = buffer_limits(&args("normal 1 2 3"), Some(&first)).unwrap();
        assert_eq!(
            show(&second),
            b"normal 1 2 3 slave 268435456 67108864 60 pubsub 0 0 0"
        );
    }

    #[test]
    fn keyspace_event_classes_are_formatted_in_same_order_as_redis() {
        for (given, shown) in [
            ("KEA", "AKE"),
            ("KEAmn", "AKEm"),
            ("Eg$n", "g$nE"),
            ("", ""),
        ] {
            assert_eq!(
                String::from_utf8(show(&events(given.as_bytes()).unwrap())).unwrap(),
                shown
            );
        }
        assert!(events(b"q").is_err());
    }

    #[test]
    fn percentiles_are_shown_without_trailing_zeros() {
        assert_eq!(
            show(&percentiles(&args("50 99.0 99.90")).unwrap()),
            b"50 99 99.9"
        );
        assert!(percentiles(&args("101")).is_err());
        assert!(percentiles(&args("nan")).is_err());
    }
}
