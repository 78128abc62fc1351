//! What a restart with the present configuration file would do to a managed node.

use std::collections::BTreeSet;

use shoal_config::Config;
use shoal_config::info_fields::{FILE_HAS_FOUNDERS, RESTART_CHANGES, RESTART_PROBLEM};
use shoal_config::options::{self, Id};

use crate::data_plane::base::Lines;

/// The options with another value of which a node is no member of its cluster.
const MEMBERSHIP: [Id; 4] = [
    Id::CLUSTER_ENABLED,
    Id::CLUSTER_MANAGED,
    Id::CLUSTER_NAME,
    Id::TLS_CLUSTER,
];
/// The options with which a node finds its files.
const FILES: [Id; 5] = [
    Id::DIR,
    Id::APPENDDIRNAME,
    Id::APPENDFILENAME,
    Id::CLUSTER_CONFIG_FILE,
    Id::DBFILENAME,
];
/// The options whose line is irrelevant to a member that restarts.
const IRRELEVANT: [Id; 11] = [
    // Only the first start reads this one.
    Id::CLUSTER_FOUNDERS,
    // The node derives these.
    Id::DATABASES,
    Id::REPLICAOF,
    // Tools set these for the duration of their work.
    Id::CLUSTER_ALLOW_REPLICA_MIGRATION,
    Id::IMPORT_MODE,
    // The cluster stores these apart from the shared options.
    Id::CLUSTER_UNSHARDED_DATABASES,
    Id::MIN_SYNC_REPLICAS,
    Id::REQUIREPASS,
    Id::SYNC_READ_LEASE,
    Id::SYNC_REPLICATION,
    // A rotation ends by revoking this one, and a wrong value matters only together with the secret.
    Id::CLUSTER_AUTH_OTHER_SECRET,
];

/// What a node has that its next start must accept.
#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct Holdings {
    /// Whether the node owns slots or is a replica.
    pub(crate) is_in_shard: bool,
    /// The highest database that has keys.
    pub(crate) last_database: Option<usize>,
}

/// The configuration that the node would read at its next start.
#[derive(Debug)]
pub(crate) struct NextStart {
    /// The file and the options at the start. They differ where the node has adjusted a value.
    first_file: Config,
    first_options: Config,
    /// The file as it is now, or the reason why no node could start with it.
    pub(crate) file: Result<Config, String>,
}

impl NextStart {
    pub(crate) fn new(file: Config, options: &Config) -> Self {
        Self {
            first_file: file.clone(),
            first_options: options.clone(),
            file: Ok(file),
        }
    }

    /// Returns the fields for `INFO server`. They name options, but show none of their values.
    pub(crate) fn lines(
        &self,
        running: &Config,
        shared: &BTreeSet<Id>,
        holdings: Holdings,
    ) -> Lines {
        let field = match &self.file {
            Err(reason) => Some((RESTART_PROBLEM, reason.replace(char::is_control, " "))),
            Ok(file) => {
                let changes = self.changes(file, running, shared);
                let mut names = Vec::from_iter(changes.iter().map(|id| id.definition().name));
                let [now, first] = [file, &self.first_file].map(Config::directives);
                names.extend(
                    (now.renamed_commands != first.renamed_commands).then_some("rename-command"),
                );
                match problem(file, running, &changes, holdings) {
                    Some(problem) => Some((RESTART_PROBLEM, problem)),
                    None => (!names.is_empty()).then(|| (RESTART_CHANGES, names.join(","))),
                }
            }
        };
        let has_founders = |file: &Config| !file.read(options::CLUSTER_FOUNDERS).is_empty();
        let founders =
            (self.file.as_ref().is_ok_and(has_founders)).then(|| (FILE_HAS_FOUNDERS, "1".into()));
        let fields = field.into_iter().chain(founders);
        Lines::from_iter(fields.map(|(name, text)| (name.into(), text)))
    }

    /// Returns the options that would get another value.
    fn changes(&self, file: &Config, running: &Config, shared: &BTreeSet<Id>) -> Vec<Id> {
        let would_change = |id: &Id| {
            let is_as_at_start = file.raw(*id) == self.first_file.raw(*id)
                && running.raw(*id) == self.first_options.raw(*id);
            file.raw(*id) != running.raw(*id) && !is_as_at_start
        };
        let ids = options::all().iter().map(|option| option.id);
        let own = ids.filter(|id| !shared.contains(id) && !IRRELEVANT.contains(id));
        own.filter(would_change).collect()
    }
}

/// Returns the reason why a node with `file` would not return to its cluster with its data.
fn problem(file: &Config, running: &Config, changes: &[Id], holdings: Holdings) -> Option<String> {
    let changed = |ids: &[Id]| {
        let id = ids.iter().find(|id| changes.contains(id))?;
        Some(id.definition().name)
    };
    let lacks_database = |db: &usize| *db >= file.databases() as usize;
    if let Some(name) = changed(&MEMBERSHIP) {
        Some(format!("another {name} would cut the node off"))
    } else if !accepts_secret_of(file, running) || !accepts_secret_of(running, file) {
        Some("another cluster-auth-secret would cut the node off".into())
    } else if let Some(name) = changed(&FILES) {
        Some(format!(
            "with another {name}, the node would not find its files"
        ))
    } else if changes.contains(&Id::APPENDONLY) && running.read(options::APPENDONLY) {
        Some("without 'appendonly yes', the node would ignore its AOF".into())
    } else if changes.contains(&Id::APPENDONLY) {
        // An AOF from any earlier time, even of another process, would replace the data.
        Some("with 'appendonly yes', the node could load an outdated AOF. Turn it on first".into())
    } else if file.read(options::CLUSTER_ARBITER) && holdings.is_in_shard {
        Some("cluster-arbiter is set, but this node owns slots or is a replica".into())
    } else {
        let db = holdings.last_database.filter(lacks_database)?;
        changed(&[Id::CLUSTER_DATABASES])
            .map(|name| format!("{name} is too low for the keys in database {db}"))
    }
}

fn accepts_secret_of(one: &Config, other: &Config) -> bool {
    let secret = other.raw(Id::CLUSTER_AUTH_SECRET);
    [Id::CLUSTER_AUTH_SECRET, Id::CLUSTER_AUTH_OTHER_SECRET]
        .into_iter()
        .any(|id| one.raw(id) == secret)
}

#[cfg(test)]
mod tests {
    use shoal_config::SetContext;

    use super::*;

    fn with(options: &[(&str, &str)]) -> Config {
        let mut config = Config::new();
        for (name, value) in options {
            let pair = (name.as_bytes(), value.as_bytes());
            config.update(&[pair], SetContext::default()).unwrap();
        }
        config
    }

    /// Returns the report of a node that has started with `first`, and shares `hz`.
    fn report(first: &Config, running: &Config, file: Config) -> String {
        let mut next = NextStart::new(Config::new(), first);
        next.file = Ok(file);
        let lines = next.lines(running, &[Id::HZ].into(), Holdings::default());
        String::from_iter(lines.iter().map(|(name, text)| format!("{name}:{text}")))
    }

    #[test]
    fn restart_changes_an_own_option_that_was_edited_or_set_but_not_an_adjusted_one() {
        let (default, lowered) = (Config::new(), with(&[("maxclients", "900")]));
        let edited = with(&[("hz", "5"), ("maxmemory", "2mb"), ("requirepass", "new")]);
        assert_eq!(
            report(&lowered, &lowered, edited),
            "restart_changes:maxmemory"
        );
        assert_eq!(report(&lowered, &lowered, Config::new()), "");
        assert_eq!(
            report(&default, &lowered, Config::new()),
            "restart_changes:maxclients"
        );
    }

    #[test]
    fn other_appendonly_is_a_problem() {
        let (on, off) = (with(&[("appendonly", "yes")]), Config::new());
        assert!(report(&off, &on, off.clone()).ends_with("would ignore its AOF"));
        for first in [&on, &off] {
            assert!(report(first, &off, on.clone()).contains("an outdated AOF"));
        }
    }

    #[test]
    fn secret_is_a_problem_unless_both_sides_accept_that_of_the_other() {
        let [old, new] = ["a", "b"].map(|letter| letter.repeat(32));
        let secrets = |own: &str, other: &str| {
            with(&[
                ("cluster-auth-secret", own),
                ("cluster-auth-other-secret", other),
            ])
        };
        for (running, file, is_cut_off) in [
            (secrets(&old, &new), secrets(&new, &old), false),
            (secrets(&new, &old), secrets(&new, ""), false),
            (secrets(&new, ""), secrets(&old, &new), true),
            (secrets(&new, &old), secrets(&old, ""), true),
        ] {
            let report = report(&Config::new(), &running, file);
            assert_eq!(report.starts_with(RESTART_PROBLEM), is_cut_off, "{report}");
            assert!(!report.contains(&old) && !report.contains(&new));
        }
    }
}
