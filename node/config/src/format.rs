//! Option formats. A format defines the syntax of an option in redis.conf, and converts the parsed
//! value to the option's Rust type. In the option table, a format that does not match the declared
//! type is a compile error.
//!
//! A new format must reuse existing variants of [`Kind`] and [`Value`], with its own `validate` and
//! `decode` functions. Both enums are public and exhaustive, so adding a variant would be a
//! breaking change.

use core::net::{Ipv4Addr, Ipv6Addr};
use core::str::FromStr;
use core::time::Duration;

use shoal_slots::{ClusterAuth, DatabaseSet, EndpointType, SyncMode, UnresolvedAddress};

use crate::error::lossy;
use crate::special::event_letters;
use crate::{Allowed, AppendFsync, BufferLimit, Check, DisklessLoad, Kind, LogLevel};
use crate::{ShutdownFlags, Supervised, TlsAuthClients, Value};

/// The syntax of an option, and the conversion of its stored value to `T`.
pub(crate) struct Format<T> {
    pub(crate) kind: Kind,
    pub(crate) validate: Validate,
    pub(crate) decode: fn(&Value) -> T,
}

/// A function that applies additional checks to an option value after it was parsed. The error is
/// the reason for rejecting the value.
pub(crate) type Validate = fn(&Value) -> Result<(), &'static str>;

const fn format<T>(kind: Kind, decode: fn(&Value) -> T) -> Format<T> {
    Format {
        kind,
        validate: |_| Ok(()),
        decode,
    }
}

/// A Rust type that can hold the value of an integer option. For `Option<T>`, a value of zero
/// becomes `None`.
pub(crate) trait Integer {
    /// The smallest and largest value that an option of this type may accept.
    const RANGE: (i128, i128);

    fn decode(value: &Value) -> Self;
}

macro_rules! integers {
    ($($ty:ty: $range:ty),*) => {$(
        impl Integer for $ty {
            const RANGE: (i128, i128) = (<$range>::MIN as i128, <$range>::MAX as i128);

            fn decode(value: &Value) -> Self {
                value.number().try_into().unwrap_or(Self::MAX)
            }
        }
    )*};
}

// A `usize` option accepts the whole range of `u64` on every target. On a 32-bit target, a value
// that does not fit is read as `usize::MAX`.
integers!(u16: u16, u32: u32, u64: u64, i64: i64, usize: u64);

impl<T: Integer> Integer for Option<T> {
    const RANGE: (i128, i128) = T::RANGE;

    fn decode(value: &Value) -> Self {
        (value.number() != 0).then(|| T::decode(value))
    }
}

pub(crate) const fn int<T: Integer>(min: i128, max: i128) -> Format<T> {
    assert!(T::RANGE.0 <= min && max <= T::RANGE.1, "type is too narrow");
    format(Kind::Int(min, max), T::decode)
}

pub(crate) const fn memory<T: Integer>(min: i128, max: i128) -> Format<T> {
    format(Kind::Memory(min, max), int(min, max).decode)
}

pub(crate) const fn seconds(min: i128, max: i128) -> Format<Duration> {
    format(int::<u64>(min, max).kind, |v| {
        Duration::from_secs(u64::decode(v))
    })
}

pub(crate) const fn millis(min: i128, max: i128) -> Format<Duration> {
    format(int::<u64>(min, max).kind, |v| {
        Duration::from_millis(u64::decode(v))
    })
}

pub(crate) const fn nonzero_seconds(min: i128, max: i128) -> Format<Option<Duration>> {
    format(seconds(min, max).kind, |v| {
        Option::decode(v).map(Duration::from_secs)
    })
}

pub(crate) const fn nonzero_millis(min: i128, max: i128) -> Format<Option<Duration>> {
    format(millis(min, max).kind, |v| {
        Option::decode(v).map(Duration::from_millis)
    })
}

pub(crate) const fn text(check: Check) -> Format<String> {
    format(Kind::Text(check), |v| v.string().unwrap_or_default())
}

pub(crate) const fn optional_text(check: Check) -> Format<Option<String>> {
    format(Kind::OptionalText(check), Value::string)
}

/// The format of a text option that is read as `None` if it is empty.
///
/// This format differs from [`optional_text`] in how CONFIG REWRITE treats an empty value. It keeps
/// the option's line in the file, whereas `optional_text` removes the line.
pub(crate) const TEXT_OR_NONE: Format<Option<String>> =
    format(Kind::Text(Check::Any), Value::string);
/// A user name, password or secret. The value is read as bytes, because it need not be UTF-8, and
/// as `None` if it is empty.
pub(crate) const CREDENTIAL: Format<Option<Vec<u8>>> =
    format(Kind::OptionalText(Check::Any), |v| v.bytes().map(Vec::from));
pub(crate) const DIRECTORY: Format<String> =
    format(Kind::Dir, |v| v.string().unwrap_or_else(|| ".".into()));
pub(crate) const BOOL: Format<bool> = format(Kind::Bool, |v| matches!(v, Value::Bool(true)));
pub(crate) const MEMORY_OR_PERCENT: Format<i64> = format(Kind::MemoryOrPercent(100), i64::decode);
pub(crate) const FILE_MODE: Format<Option<u32>> = format(Kind::Octal(0o777), Option::decode);

pub(crate) const IPV4_ADDRESS: Format<Option<String>> = Format {
    validate: |value| check_syntax::<Ipv4Addr>(value, "Invalid IPv4 address"),
    ..optional_text(Check::Any)
};
pub(crate) const IPV6_ADDRESS: Format<Option<String>> = Format {
    validate: |value| check_syntax::<Ipv6Addr>(value, "Invalid IPv6 address"),
    ..optional_text(Check::Any)
};
/// A name that fits into Sentinel's events, whose fields are separated by spaces.
pub(crate) const MASTER_NAME: Format<String> = Format {
    validate: |value| match value.bytes() {
        Some(name @ [_, ..]) if name.iter().all(u8::is_ascii_graphic) => Ok(()),
        _ => Err("The name must consist of printable ASCII characters without spaces"),
    },
    ..text(Check::Any)
};
/// `auto`, which decodes to `None`, or a size. A number without its unit, such as `512`, would
/// leave no memory for any key.
pub(crate) const MEMORY_OR_AUTO: Format<Option<u64>> = Format {
    validate: |value| match value.bytes().filter(|it| !it.is_empty()) {
        Some(text) if text.eq_ignore_ascii_case(b"auto") => Ok(()),
        Some(text) if matches!(crate::number::memory(text), Some(0 | 0x10_0000..)) => Ok(()),
        _ => Err("argument must be 'auto', 0 or a memory value of at least 1mb"),
    },
    ..format(Kind::Text(Check::Any), |value| {
        crate::number::memory(value.bytes()?)
    })
};
/// A size, or `auto`, which decodes to its least size: the default of Redis.
pub(crate) const BACKLOG_SIZE: Format<u64> = format(Kind::Memory(1, i64::MAX as i128), |value| {
    Option::decode(value).unwrap_or(1 << 20)
});
/// `auto`, which decodes to `None`, or a number of seconds.
pub(crate) const SECONDS_OR_AUTO: Format<Option<Duration>> = Format {
    validate: |value| match value.string().unwrap_or_default() {
        text if text.eq_ignore_ascii_case("auto") || matches!(text.parse(), Ok(0..=i32::MAX)) => {
            Ok(())
        }
        _ => Err("argument must be 'auto' or a number between 0 and 2147483647"),
    },
    ..format(Kind::Text(Check::Any), |value| {
        let seconds: i32 = value.string()?.parse().ok()?;
        Some(Duration::from_secs(seconds.unsigned_abs().into()))
    })
};
/// `auto`, which decodes to `None`, or a number of shards.
pub(crate) const SHARD_COUNT: Format<Option<u16>> = Format {
    validate: |value| match value.string().unwrap_or_default() {
        text if text.eq_ignore_ascii_case("auto") || matches!(text.parse(), Ok(1..=1000u16)) => {
            Ok(())
        }
        _ => Err("argument must be 'auto' or a number between 1 and 1000"),
    },
    ..format(Kind::Text(Check::Any), |value| value.string()?.parse().ok())
};

pub(crate) const DATABASE_NUMBERS: Format<DatabaseSet> = Format {
    validate: |value| {
        let reason = "argument must be database numbers from 0 to 255, such as 1-7,9";
        check_syntax::<DatabaseSet>(value, reason)
    },
    ..format(Kind::Text(Check::Any), |value| {
        (value.string().and_then(|it| it.parse().ok())).unwrap_or_default()
    })
};

pub(crate) const RDMA_PORT_NUMBER: Format<u16> = Format {
    validate: |value| match value.number() {
        0 => Ok(()),
        _ => Err("Shoal does not support RDMA"),
    },
    ..int(0, 0xffff)
};

/// Returns `reason` as an error unless a text value is empty or parses as `T`.
fn check_syntax<T: FromStr>(value: &Value, reason: &'static str) -> Result<(), &'static str> {
    match value.string() {
        Some(text) if text.parse::<T>().is_err() => Err(reason),
        _ => Ok(()),
    }
}

/// Defines the formats of options with a compound value, such as `save` or `bind`. Each line gives
/// the Rust type, the [`Kind`], and the conversion from the matching [`Value`] variant.
macro_rules! structured {
    ($($name:ident: $ty:ty = $kind:ident, $stored:pat => $decoded:expr;)*) => {$(
        pub(crate) const $name: Format<$ty> = format(Kind::$kind, |value| match value {
            $stored => $decoded,
            _ => Default::default(),
        });
    )*};
}

structured! {
    ADDRESSES: Vec<String> = Bind, Value::List(list) => list.iter().map(|a| lossy(a)).collect();
    BUFFER_LIMITS: [BufferLimit; 3] = BufferLimits, Value::BufferLimits(limits) => *limits;
    EVENTS: Vec<u8> = Events, Value::Events(bits) => event_letters(*bits);
    OOM_VALUES: [i32; 3] = OomValues, Value::OomValues(values) => *values;
    PERCENTILES: Vec<f64> = Percentiles, Value::Percentiles(values) => values.clone();
    PRIMARY: Option<(String, u16)> = ReplicaOf,
        Value::Primary(Some((host, port))) => Some((lossy(host), *port));
    SAVE_POINTS: Vec<(u64, u64)> = Save, Value::SavePoints(points) => points.clone();
    SEEDS: Vec<UnresolvedAddress> = Seeds,
        Value::List(list) => list.iter().filter_map(|s| UnresolvedAddress::parse(s)).collect();
}

/// Builds the format of an option whose value is one of several keywords. Each item has the form
/// `keyword = stored number => Rust value`.
///
/// If `=> Rust value` is omitted, reading the option returns the keyword as a string. Such an
/// option can gain keywords later without a new variant in a public enum.
macro_rules! keywords {
    ($($keyword:literal = $number:literal),+ $(,)?) => { keywords!($($keyword = $number => $keyword),+) };
    ($($keyword:literal = $number:literal => $decoded:expr),+ $(,)?) => {
        format(Kind::Enum(&[$(($keyword, $number)),+]), |value| {
            let index = [$($number),+].iter().position(|number| *number == value.keyword());
            [$($decoded),+][index.unwrap_or(0)]
        })
    };
}

pub(crate) const ACCESS_LEVELS: Format<Allowed> = keywords! {
    "no" = 0 => Allowed::No,
    "yes" = 1 => Allowed::Yes,
    "local" = 2 => Allowed::Local,
};
pub(crate) const AUTH_MODES: Format<ClusterAuth> = keywords! {
    "off" = 0 => ClusterAuth::Off,
    "prefer" = 1 => ClusterAuth::Prefer,
    "require" = 2 => ClusterAuth::Require,
};
pub(crate) const SYNC_MODES: Format<SyncMode> = keywords! {
    "no" = 0 => SyncMode::No,
    "yes" = 1 => SyncMode::Yes,
    "optin" = 2 => SyncMode::OptIn,
};
pub(crate) const BALANCE_MODES: Format<&str> = keywords!("slots" = 1, "memory" = 2, "no" = 0);
pub(crate) const CERTIFICATE_FIELDS: Format<&str> = keywords!("CN" = 1, "URI" = 2, "off" = 0);
pub(crate) const CHANNEL_DEFAULTS: Format<&str> = keywords!("allchannels" = 1, "resetchannels" = 0);
pub(crate) const CLIENT_AUTH_MODES: Format<TlsAuthClients> = keywords! {
    "no" = 0 => TlsAuthClients::No,
    "yes" = 1 => TlsAuthClients::Yes,
    "optional" = 2 => TlsAuthClients::Optional,
};
pub(crate) const ENCODING_VERSIONS: Format<&str> = keywords!("7.2" = 0, "7.0" = 1, "9.0" = 2);
pub(crate) const ENDPOINT_TYPES: Format<EndpointType> = keywords! {
    "ip" = 0 => EndpointType::Ip,
    "hostname" = 1 => EndpointType::Hostname,
    "unknown-endpoint" = 2 => EndpointType::Unknown,
};
pub(crate) const ERROR_BEHAVIORS: Format<&str> = keywords! {
    "ignore" = 0, "panic" = 1, "panic-on-replicas" = 2, "resync" = 3,
};
pub(crate) const EVICTION_POLICIES: Format<&str> = keywords! {
    "volatile-lru" = 0, "volatile-lfu" = 1, "volatile-random" = 2, "volatile-ttl" = 3,
    "volatile-lrm" = 8, "allkeys-lru" = 4, "allkeys-lfu" = 5, "allkeys-random" = 6,
    "allkeys-lrm" = 9, "noeviction" = 7,
};
/// The values of `syslog-facility`, which are read as the facility codes of RFC 3164.
pub(crate) const FACILITIES: Format<u8> = keywords! {
    "user" = 8 => 1,
    "local0" = 0 => 16, "local1" = 1 => 17, "local2" = 2 => 18, "local3" = 3 => 19,
    "local4" = 4 => 20, "local5" = 5 => 21, "local6" = 6 => 22, "local7" = 7 => 23,
};
pub(crate) const FSYNC_POLICIES: Format<AppendFsync> = keywords! {
    "everysec" = 2 => AppendFsync::Everysec,
    "always" = 1 => AppendFsync::Always,
    "no" = 0 => AppendFsync::No,
};
pub(crate) const LOAD_MODES: Format<DisklessLoad> = keywords! {
    "disabled" = 0 => DisklessLoad::Disabled,
    "on-empty-db" = 1 => DisklessLoad::OnEmptyDb,
    "swapdb" = 2 => DisklessLoad::SwapDb,
    "flush-before-load" = 3 => DisklessLoad::FlushBeforeLoad,
    "flushdb" = 4 => DisklessLoad::FlushBeforeLoad,
};
pub(crate) const PROXY_ORDERS: Format<&str> = keywords!("slot" = 0, "strict" = 1);
pub(crate) const PROXY_SPLIT_MODES: Format<&str> = keywords!("atomic" = 0, "split" = 1);
pub(crate) const LOG_FORMATS: Format<&str> = keywords!("legacy" = 0, "logfmt" = 1, "json" = 2);
pub(crate) const LOG_LEVELS: Format<LogLevel> = keywords! {
    "debug" = 0 => LogLevel::Debug,
    "verbose" = 1 => LogLevel::Verbose,
    "notice" = 2 => LogLevel::Notice,
    "warning" = 3 => LogLevel::Warning,
    "nothing" = 4 => LogLevel::Nothing,
};
/// The values of `oom-score-adj`. `relative` is a synonym of `yes`, and is read as `yes`.
pub(crate) const OOM_MODES: Format<&str> =
    keywords!("no" = 0, "yes" = 1, "relative" = 1, "absolute" = 2);
pub(crate) const SANITIZE_MODES: Format<&str> = keywords!("no" = 0, "yes" = 1, "clients" = 2);
pub(crate) const SAVE_BEHAVIORS: Format<&str> = keywords!("sync" = 0, "best-effort" = 1);
pub(crate) const SUPERVISORS: Format<Supervised> = keywords! {
    "upstart" = 3 => Supervised::Upstart,
    "systemd" = 2 => Supervised::Systemd,
    "auto" = 1 => Supervised::Auto,
    "no" = 0 => Supervised::No,
};
pub(crate) const TIMESTAMP_FORMATS: Format<&str> =
    keywords!("legacy" = 0, "iso8601" = 1, "milliseconds" = 2);
pub(crate) const VERSION_CHECKS: Format<&str> = keywords!("strict" = 0, "relaxed" = 1);

const SHUTDOWN_BITS: Format<&str> = keywords! {
    "default" = 0, "save" = 1, "nosave" = 2, "now" = 4, "force" = 8, "safe" = 32, "failover" = 16,
};
/// The bit of the keyword `safe`, for which [`ShutdownFlags`] has no field.
pub(crate) const SHUTDOWN_SAFE: u32 = 32;
pub(crate) const SHUTDOWN_FLAGS: Format<ShutdownFlags> = format(SHUTDOWN_BITS.kind, |value| {
    let bits = value.keyword();
    ShutdownFlags {
        save: bits & 1 != 0,
        nosave: bits & 2 != 0,
        now: bits & 4 != 0,
        force: bits & 8 != 0,
        failover: bits & 16 != 0,
    }
});
