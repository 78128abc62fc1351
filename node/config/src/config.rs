//! The current configuration: one value per option, plus the directives that are not options.

use std::fmt;

use shoal_slots::{SyncMode, SyncOptions};

use crate::error::{FatalError, SetError};
use crate::format::SHUTDOWN_SAFE;
use crate::load::Host;
use crate::options::{self, Definition, Id, Key};
use crate::set::{SetContext, Update};
use crate::value::{Value, parse, show};
use crate::{Flags, ShutdownFlags, get, load, rewrite, set, title};

/// The text that replaces a secret in `Debug` output.
const REDACTED: &str = "(redacted)";

/// The current configuration of a node.
///
/// Read an option by passing a constant from [`options`] to [`Config::read`], or with its getter.
///
/// ```
/// use shoal_config::{Config, SetContext, options};
///
/// let mut config = Config::new();
/// config.update(&[(b"maxmemory", b"1gb")], SetContext::default()).unwrap();
/// assert_eq!(config.read(options::MAXMEMORY), 1 << 30);
/// ```
#[derive(Clone, PartialEq)]
pub struct Config {
    /// The value of every option, in the order of the option table.
    values: Vec<Value>,
    directives: Directives,
}

/// Shows the options that differ from their defaults, without the values of secret options.
impl fmt::Debug for Config {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let mut out = f.debug_struct("Config");
        for (spec, value) in options::all().iter().zip(&self.values) {
            if *value == default_value(spec) {
                continue;
            }
            if spec.is_sensitive() {
                out.field(spec.name, &REDACTED);
            } else {
                out.field(spec.name, &String::from_utf8_lossy(&show(spec, value)));
            }
        }
        out.field("directives", &self.directives)
            .finish_non_exhaustive()
    }
}

/// The lines of redis.conf that do not set an option. Such directives can occur several times, and
/// CONFIG GET does not return them.
#[derive(Clone, Default, Eq, PartialEq)]
pub struct Directives {
    /// `user` lines: the name and its rules, in order.
    pub users: Vec<Vec<Vec<u8>>>,
    /// `rename-command` lines: the old and the new name. An empty new name disables the command.
    pub renamed_commands: Vec<(Vec<u8>, Vec<u8>)>,
    /// `loadmodule` lines: the path and its arguments.
    pub modules: Vec<Vec<Vec<u8>>>,
}

impl fmt::Debug for Directives {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        // ACL rules contain passwords, and the new name of a command serves as one.
        f.debug_struct("Directives")
            .field("users", &self.users.len())
            .field("renamed_commands", &self.renamed_commands.len())
            .field("modules", &self.modules.len())
            .finish()
    }
}

impl Default for Config {
    fn default() -> Self {
        Self::new()
    }
}

impl Config {
    /// Creates a configuration with the defaults of Redis 7.2.
    #[must_use]
    pub fn new() -> Self {
        Self {
            values: options::all().iter().map(default_value).collect(),
            directives: Directives::default(),
        }
    }

    /// Returns the value of an option as its Rust type. Costs one array lookup, plus a copy if the
    /// type is a string or a vector.
    #[inline]
    #[must_use]
    pub fn read<T>(&self, key: Key<T>) -> T {
        (key.decode)(self.raw(key.id()))
    }

    /// Borrows a text option, without converting it to UTF-8. Returns `None` if it is empty.
    #[must_use]
    pub fn read_bytes(&self, key: Key<Option<String>>) -> Option<&[u8]> {
        self.raw(key.id()).bytes()
    }

    /// Returns whether `shutdown-on-sigterm` or `shutdown-on-sigint` includes the keyword `safe`,
    /// for which [`ShutdownFlags`] has no field.
    #[must_use]
    #[doc(hidden)]
    pub fn has_safe_flag(&self, key: Key<ShutdownFlags>) -> bool {
        self.raw(key.id()).keyword() & SHUTDOWN_SAFE != 0
    }

    /// Returns the stored, untyped value of an option.
    #[inline]
    #[must_use]
    pub fn raw(&self, id: Id) -> &Value {
        &self.values[id.index()]
    }

    /// Returns an option as CONFIG GET formats it.
    #[must_use]
    pub fn display(&self, id: Id) -> Vec<u8> {
        match id {
            // Clients parse this option as a number.
            Id::REPL_BACKLOG_SIZE => self.repl_backlog_size().to_string().into_bytes(),
            _ => show(id.definition(), self.raw(id)),
        }
    }

    /// Returns whether an option has its default value.
    #[must_use]
    pub fn has_default(&self, id: Id) -> bool {
        *self.raw(id) == default_value(id.definition())
    }

    /// Returns the warning to log if an unimplemented option has been set.
    pub(crate) fn warning_if_ignored(&self, spec: &Definition) -> Option<String> {
        let warns = !spec.is_implemented() && !spec.flags.contains(Flags::SILENT);
        (warns && !self.has_default(spec.id)).then(|| {
            let name = spec.name;
            format!("The option '{name}' is accepted but has no effect in this version")
        })
    }

    /// Returns the `user`, `rename-command` and `loadmodule` directives.
    #[must_use]
    pub const fn directives(&self) -> &Directives {
        &self.directives
    }

    pub(crate) fn directives_mut(&mut self) -> &mut Directives {
        &mut self.directives
    }

    /// Stores `value` as the value of the option `id`, without validation. The value must match the
    /// option's syntax.
    pub(crate) fn put(&mut self, id: Id, value: Value) {
        self.values[id.index()] = value;
    }

    /// Records the absolute path of the process's working directory in the `dir` option.
    #[doc(hidden)]
    pub fn set_working_dir(&mut self, dir: &[u8]) {
        self.put(Id::DIR, Value::Text(Some(dir.to_vec())));
    }

    /// Returns `sync-replication`, `min-sync-replicas` and `sync-read-lease`.
    #[must_use]
    pub fn sync_options(&self) -> SyncOptions {
        let mode = self.read(crate::options::SYNC_REPLICATION);
        let min_replicas = u8::try_from(self.read(crate::options::MIN_SYNC_REPLICAS));
        let mut options = SyncOptions::new(mode, min_replicas.unwrap_or(u8::MAX));
        options.read_lease_ms = self.read(crate::options::SYNC_READ_LEASE);
        options
    }

    /// Records the options in the cluster record, for CONFIG GET and CONFIG REWRITE.
    #[doc(hidden)]
    pub fn set_sync_options(&mut self, options: SyncOptions) {
        let keyword = match options.mode {
            SyncMode::Yes => 1,
            SyncMode::OptIn => 2,
            _ => 0,
        };
        self.put(Id::SYNC_REPLICATION, Value::Enum(keyword));
        let min_replicas = Value::Number(options.min_replicas.into());
        self.put(Id::MIN_SYNC_REPLICAS, min_replicas);
        let read_lease = Value::Number(options.read_lease_ms.into());
        self.put(Id::SYNC_READ_LEASE, read_lease);
    }

    /// Records the cluster's unsharded databases, for CONFIG GET and CONFIG REWRITE.
    #[doc(hidden)]
    pub fn set_unsharded_databases(&mut self, set: shoal_slots::DatabaseSet) {
        let text = Value::Text(Some(set.to_string().into_bytes()));
        self.put(Id::CLUSTER_UNSHARDED_DATABASES, text);
    }

    /// Records this node's primary, or that it has none, for CONFIG GET and CONFIG REWRITE.
    pub fn set_primary(&mut self, primary: Option<(&[u8], u16)>) {
        self.put(
            Id::REPLICAOF,
            Value::Primary(primary.map(|(host, port)| (host.to_vec(), port))),
        );
    }

    /// Applies a configuration text on top of the current values, and returns warnings to log.
    /// `path` is the file that `text` came from, if any.
    ///
    /// # Errors
    /// Fails on the first invalid line or on conflicting options. The configuration is then only
    /// partly updated.
    pub fn load(
        &mut self,
        path: Option<&[u8]>,
        text: &[u8],
        host: &mut dyn Host,
    ) -> Result<Vec<String>, FatalError> {
        load::load(self, path, text, host)
    }

    /// Returns the name and value of each option that matches any pattern, as CONFIG GET does.
    ///
    /// Each name appears once. As in Redis, an exact name is returned in the caller's spelling, and
    /// hidden options match only their exact name.
    ///
    /// ```
    /// let config = shoal_config::Config::new();
    /// assert_eq!(config.get(&[b"max*ents", b"port"]), [
    ///     (b"maxclients".to_vec(), b"10000".to_vec()),
    ///     (b"maxmemory-clients".to_vec(), b"0".to_vec()),
    ///     (b"port".to_vec(), b"6379".to_vec()),
    /// ]);
    /// ```
    #[must_use]
    pub fn get(&self, patterns: &[&[u8]]) -> Vec<(Vec<u8>, Vec<u8>)> {
        get::get(self, patterns)
    }

    /// Sets several options atomically, as CONFIG SET does, and returns the options that changed.
    ///
    /// The caller then puts the new values into effect. If that fails, the caller passes the
    /// updates to [`Config::revert`].
    ///
    /// # Errors
    /// Returns the error reply. The configuration is unchanged.
    pub fn update(
        &mut self,
        pairs: &[(&[u8], &[u8])],
        context: SetContext,
    ) -> Result<Vec<Update>, SetError> {
        set::set(self, pairs, context)
    }

    /// Restores the values that [`Config::update`] replaced, for example if a port cannot be bound.
    pub fn revert(&mut self, updates: Vec<Update>) {
        for update in updates.into_iter().rev() {
            self.put(update.id, update.old);
        }
    }

    /// Returns the file `old` updated with the current values, as CONFIG REWRITE does.
    ///
    /// `users` holds the line of each ACL user, without the `user` keyword. `None` keeps the
    /// existing `user` lines.
    ///
    /// ```
    /// use shoal_config::{Config, SetContext};
    ///
    /// let mut config = Config::new();
    /// config.update(&[(b"maxclients", b"7")], SetContext::default())?;
    /// let text = config.rewrite(b"# mine\nmaxclients 5\n", None);
    /// assert!(text.starts_with(b"# mine\nmaxclients 7\n"));
    /// # Ok::<(), shoal_config::SetError>(())
    /// ```
    #[must_use]
    pub fn rewrite(&self, old: &[u8], users: Option<&[Vec<u8>]>) -> Vec<u8> {
        rewrite::rewrite(self, old, users, |_| true)
    }

    /// Like [`Config::rewrite`], but keeps the `user` lines and the lines of the options for which
    /// `is_written` returns `false`.
    #[must_use]
    #[doc(hidden)]
    pub fn rewrite_only(&self, old: &[u8], is_written: impl Fn(Id) -> bool) -> Vec<u8> {
        rewrite::rewrite(self, old, None, is_written)
    }

    /// Returns the process title for `ps`, or `None` if the title should not be changed.
    ///
    /// `program` is `argv[0]`, and `file` is the path of the configuration file.
    ///
    /// ```
    /// let config = shoal_config::Config::new();
    /// assert_eq!(config.proc_title(b"shoal", None).unwrap(), b"shoal *:6379");
    /// ```
    #[must_use]
    #[doc(hidden)]
    pub fn proc_title(&self, program: &[u8], file: Option<&[u8]>) -> Option<Vec<u8>> {
        title::title(self, program, file)
    }
}

fn default_value(spec: &Definition) -> Value {
    let args: Vec<&[u8]> = match (spec.default, spec.is_multi()) {
        ("", _) => vec![b""],
        (text, true) => text.split(' ').map(str::as_bytes).collect(),
        (text, false) => vec![text.as_bytes()],
    };
    // `parse` cannot fail here, because a unit test checks that every default is valid.
    parse(spec, &args, None, true).unwrap_or(Value::Text(None))
}

/// Returns whether the value of the named option must be kept out of logs.
#[must_use]
pub fn is_sensitive(name: &[u8]) -> bool {
    options::find(name).is_some_and(|(spec, _)| spec.is_sensitive())
}

/// Returns `value` for `Debug` output, or a placeholder if the option `name` is secret.
pub(crate) fn redact<'a>(name: &str, value: &'a Value) -> &'a dyn fmt::Debug {
    if is_sensitive(name.as_bytes()) {
        &REDACTED
    } else {
        value
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn every_option_default_parses_and_formats_to_same_text() {
        for spec in options::all() {
            let value = default_value(spec);
            let shown = String::from_utf8(show(spec, &value)).unwrap();
            let expected = if spec.name == "replicaof" {
                ""
            } else {
                spec.default
            };
            assert_eq!(shown, expected, "{}", spec.name);
        }
    }

    #[test]
    fn option_table_is_sorted_and_names_are_unique() {
        assert!(options::all().is_sorted_by_key(|spec| spec.name));
        for (index, spec) in options::all().iter().enumerate() {
            assert_eq!(spec.id.index(), index, "{}", spec.name);
        }
        let mut names: Vec<&str> = options::all()
            .iter()
            .flat_map(|spec| [spec.name, spec.alias])
            .filter(|n| !n.is_empty())
            .collect();
        let count = names.len();
        names.sort_unstable();
        names.dedup();
        assert_eq!(
            names.len(),
            count,
            "an option name or alias is defined twice"
        );
    }
}
