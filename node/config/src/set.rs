//! CONFIG SET: atomic updates of one or more options.

use std::fmt;

use crate::config::{Config, redact};
use crate::error::{SetError, lossy};
use crate::kind::Flags;
use crate::load::HZ_BOUNDS;
use crate::managed_tls;
use crate::newer::translate;
use crate::options::{self, Definition, Id};
use crate::value::{Value, parse};

/// Minimum `repl-backlog-size`, in bytes.
const BACKLOG_MIN: i128 = 16 * 1024;

/// The conditions that determine which options a client may set.
#[derive(Clone, Copy, Debug, Default, Eq, PartialEq)]
pub struct SetContext {
    /// Whether `enable-protected-configs` lets this client set protected options.
    pub protected_allowed: bool,
    /// Whether the dataset is loading.
    pub loading: bool,
}

/// An option that [`Config::update`] changed.
#[derive(Clone, PartialEq)]
#[non_exhaustive]
pub struct Update {
    /// The ID of the option that changed.
    pub id: Id,
    /// The name or alias that the caller used.
    pub name: &'static str,
    /// The previous value.
    pub old: Value,
    /// A warning to log, because the option has no effect or another value was stored instead.
    pub warning: Option<String>,
}

impl fmt::Debug for Update {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Update")
            .field("id", &self.id)
            .field("name", &self.name)
            .field("old", redact(self.name, &self.old))
            .field("warning", &self.warning)
            .finish()
    }
}

pub(crate) fn set(
    config: &mut Config,
    pairs: &[(&[u8], &[u8])],
    context: SetContext,
) -> Result<Vec<Update>, SetError> {
    let assignments = resolve_options(pairs, context)?;
    let is_named = |id: &Id| assignments.iter().any(|(spec, ..)| spec.id == *id);
    let may_add_tls = managed_tls::applies_to(config) || managed_tls::IMPLIED.iter().all(is_named);
    let mut changes = Vec::new();
    for (spec, name, text) in assignments {
        let (text, warning) = match translate(spec, text) {
            Some((value, warning)) => (value.as_bytes(), Some(warning)),
            None => (text, None),
        };
        let is_always_reported = spec.flags.contains(Flags::VOLATILE) || warning.is_some();
        let args: Vec<&[u8]> = match (spec.is_multi(), text) {
            (true, b"") => Vec::new(),
            (true, text) => text.split(|byte| *byte == b' ').collect(),
            (false, text) => vec![text],
        };
        let old = config.raw(spec.id).clone();
        match parse(spec, &args, Some(&old), true).map(|new| clamp(spec.id, new)) {
            Ok(value) if value == old && !is_always_reported => {}
            Ok(value) => {
                config.put(spec.id, value);
                changes.push(Update {
                    id: spec.id,
                    name,
                    old,
                    warning: warning.or_else(|| config.warning_if_ignored(spec)),
                });
            }
            Err(reason) => {
                config.revert(changes);
                return Err(SetError::Refused {
                    argument: name.into(),
                    reason,
                });
            }
        }
    }
    // Applying the defaults instead would cut a running node off from its cluster.
    if !may_add_tls && managed_tls::applies_to(config) {
        config.revert(changes);
        return Err(SetError::Refused {
            argument: "tls-port".into(),
            reason: "on a managed node, also set port, tls-cluster and tls-replication in this \
                     command"
                .into(),
        });
    }
    Ok(changes)
}

type Assignment<'a> = (&'static Definition, &'static str, &'a [u8]);

/// Looks up the options of a CONFIG SET request, and checks that the client may set each of them.
/// This happens before any value is parsed.
fn resolve_options<'a>(
    pairs: &[(&[u8], &'a [u8])],
    context: SetContext,
) -> Result<Vec<Assignment<'a>>, SetError> {
    let mut assignments: Vec<Assignment<'a>> = Vec::new();
    for (name, text) in pairs {
        let (spec, spelling) = options::find(name).ok_or_else(|| SetError::Unknown(lossy(name)))?;
        check_settable(spec, spelling, name, context, &assignments)?;
        assignments.push((spec, spelling, text));
    }
    Ok(assignments)
}

/// Clamps a parsed value of `hz` or `repl-backlog-size` to the option's limits.
fn clamp(id: Id, new: Value) -> Value {
    match (id, &new) {
        (Id::HZ, &Value::Number(hz)) => Value::Number(hz.clamp(HZ_BOUNDS.0, HZ_BOUNDS.1)),
        (Id::REPL_BACKLOG_SIZE, &Value::Number(size @ 1..)) => Value::Number(size.max(BACKLOG_MIN)),
        _ => new,
    }
}

fn check_settable(
    spec: &Definition,
    spelling: &str,
    name: &[u8],
    context: SetContext,
    before: &[Assignment<'_>],
) -> Result<(), SetError> {
    let refused = |reason: &str| {
        Err(SetError::Refused {
            argument: lossy(name),
            reason: reason.into(),
        })
    };
    if spec.flags.contains(Flags::IMMUTABLE) {
        return refused("can't set immutable config");
    }
    if spec.flags.contains(Flags::PROTECTED) && !context.protected_allowed {
        return refused("can't set protected config");
    }
    if context.loading && spec.flags.contains(Flags::DENY_LOADING) {
        return Err(SetError::Loading);
    }
    if before.iter().any(|(_, known, _)| *known == spelling) {
        return refused("duplicate parameter");
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;

    fn set(config: &mut Config, pairs: &[(&str, &str)]) -> Result<Vec<Update>, String> {
        let pairs: Vec<(&[u8], &[u8])> = pairs
            .iter()
            .map(|(n, v)| (n.as_bytes(), v.as_bytes()))
            .collect();
        config
            .update(&pairs, SetContext::default())
            .map_err(|error| error.to_string())
    }

    #[test]
    fn config_set_applies_all_options_or_none() {
        let mut config = Config::new();
        let error = set(&mut config, &[("maxclients", "5"), ("maxmemory", "x")]).unwrap_err();
        assert_eq!(
            error,
            "ERR CONFIG SET failed (possibly related to argument 'maxmemory') - argument must be a memory value"
        );
        assert_eq!(config, Config::new());
        let changes = set(&mut config, &[("maxclients", "5"), ("timeout", "0")]).unwrap();
        assert_eq!(changes.len(), 1);
        assert_eq!(config.maxclients(), 5);
        config.revert(changes);
        assert_eq!(config, Config::new());
    }

    #[test]
    fn backlog_size_is_rewritten_unless_it_is_auto() {
        let (mut config, mut file) = (Config::new(), Vec::new());
        for (value, is_written) in [("1mb", true), ("auto", false)] {
            set(&mut config, &[("repl-backlog-size", value)]).unwrap();
            file = config.rewrite(&file, None);
            assert_eq!(lossy(&file).contains("repl-backlog-size"), is_written);
        }
    }

    #[test]
    fn slot_migration_backlog_accepts_a_size_or_minus_one() {
        let (mut config, name) = (Config::new(), "slot-migration-max-failover-repl-bytes");
        let option = crate::options::SLOT_MIGRATION_MAX_FAILOVER_REPL_BYTES;
        assert_eq!(config.read(option), 0);
        for (text, value) in [("2kb", 2048), ("-1", -1)] {
            set(&mut config, &[(name, text)]).unwrap();
            assert_eq!(config.read(option), value);
        }
        assert!(set(&mut config, &[(name, "-2")]).is_err());
        assert!(set(&mut config, &[("maxmemory", "-1")]).is_err());
    }

    #[test]
    fn config_set_errors_match_redis() {
        let failed = |name: &str, why: &str| {
            format!("ERR CONFIG SET failed (possibly related to argument '{name}') - {why}")
        };
        for (pairs, expected) in [
            (
                &[("DATABASES", "5")][..],
                failed("DATABASES", "can't set immutable config"),
            ),
            (
                &[("dbfilename", "x")],
                failed("dbfilename", "can't set protected config"),
            ),
            (
                &[("port", "1"), ("Port", "2")],
                failed("Port", "duplicate parameter"),
            ),
            (
                &[("slave-priority", "-1")],
                failed(
                    "slave-priority",
                    "argument must be between 0 and 2147483647 inclusive",
                ),
            ),
            (
                &[("port", "1"), ("foo", "2")],
                "ERR Unknown option or number of arguments for CONFIG SET - 'foo'".into(),
            ),
        ] {
            assert_eq!(set(&mut Config::new(), pairs), Err(expected));
        }
    }

    #[test]
    fn appendonly_cannot_be_set_while_loading() {
        let context = SetContext {
            loading: true,
            ..SetContext::default()
        };
        let refused = Config::new()
            .update(&[(b"appendonly", b"yes")], context)
            .unwrap_err();
        assert_eq!(
            refused.to_string(),
            "LOADING Redis is loading the dataset in memory"
        );
    }

    #[test]
    fn config_set_splits_multi_argument_value_at_single_spaces() {
        let mut config = Config::new();
        set(&mut config, &[("save", "900 1 300 10")]).unwrap();
        assert_eq!(config.save_points(), [(900, 1), (300, 10)]);
        set(&mut config, &[("save", "")]).unwrap();
        assert_eq!(config.save_points(), []);
        assert!(set(&mut config, &[("save", "900  1")]).is_err());
        set(
            &mut config,
            &[("client-output-buffer-limit", "pubsub 1mb 2mb 3")],
        )
        .unwrap();
        assert_eq!(config.output_buffer_limits()[2].hard, 1 << 20);
    }
}
