//! The manual pages: clap's description of a command, and the sections that clap lacks.

use std::io::{self, Write};

use clap::Command;
use clap_mangen::roff::{Roff, bold, roman};

use crate::apply::{OTHER_CLUSTER_SECRET, PREVIOUS_PASSWORD};
use crate::remote::{CLUSTER_SECRET, OTHER_PASSWORD, PASSWORD};

/// Each exit status, the subcommand that it is limited to, and its meaning.
const STATUSES: [(&str, Option<&str>, &str); 10] = [
    (
        "0",
        None,
        "The command succeeded, had nothing to do, or was a dry run.",
    ),
    (
        "1",
        None,
        "The command failed, was interrupted, or was not confirmed.",
    ),
    (
        "1",
        Some("doctor"),
        "shoal doctor found a warning or an error.",
    ),
    ("2", None, "The arguments of a subcommand are invalid."),
    (
        "2",
        Some("doctor"),
        "shoal doctor could not query any node.",
    ),
    (
        "3",
        Some("apply"),
        "shoal apply found the file valid, but no running cluster.",
    ),
    (
        "3",
        Some("import"),
        "shoal import --follow failed after the cut-over. Do not run it again.",
    ),
    (
        "3",
        Some("restore"),
        "The target of shoal restore --follow is not a standby, or another process has taken over.",
    ),
    (
        "4",
        Some("apply"),
        "shoal apply --dry-run found a difference.",
    ),
    (
        "5",
        None,
        "A command that has --accept-unverified did its work, but could not verify the result.",
    ),
];

/// Each environment variable, an option of the subcommands that read it, and its purpose.
const VARIABLES: [(&str, &str, &str); 9] = [
    (PASSWORD, "pass", "The password for the nodes."),
    (
        CLUSTER_SECRET,
        "pass",
        "The cluster-auth-secret of a managed cluster, to log in as a node unless a user or \
         password is given.",
    ),
    (
        OTHER_CLUSTER_SECRET,
        "before-restart",
        "A further cluster secret that shoal apply tries.",
    ),
    (
        PREVIOUS_PASSWORD,
        "before-restart",
        "A password that shoal apply leaves valid beside requirepass.",
    ),
    (
        OTHER_PASSWORD,
        "other-pass",
        "The password for nodes that refuse the first.",
    ),
    (
        "SHOAL_FROM_PASS",
        "from-pass",
        "The password for the source of an import.",
    ),
    (
        "SSL_CERT_FILE",
        "cacert",
        "The CA certificates for TLS, unless --cacert is given.",
    ),
    (
        "XDG_STATE_HOME",
        "replace",
        "The directory under which an import or a restore saves its progress, by default \
         ~/.local/state.",
    ),
    (
        "TMPDIR",
        "base-port",
        "The directory under which shoal local keeps its files, by default /tmp.",
    ),
];

/// Each example's arguments, and its purpose.
const EXAMPLES: [(&str, &str); 25] = [
    (
        "/etc/shoal/6379.conf --loglevel verbose",
        "Run a server, and override one option.",
    ),
    ("local --node-timeout 4s", "Run six nodes on this machine."),
    (
        "simulate --nodes 100 --scenario kill-half",
        "Simulate the failure of half of the nodes.",
    ),
    (
        "create db1:7000 db2:7000 db3:7000",
        "Form a cluster of three primaries.",
    ),
    (
        "apply shoal.conf db1:7000",
        "Change a managed cluster to match a file.",
    ),
    (
        "shard db1:7000 --shards 3",
        "Spread database 0 over three shards.",
    ),
    ("unshard db1:7000", "Keep database 0 on one shard."),
    (
        "add-shard db1:7000 db4:7000 db5:7000",
        "Add a primary and its replica.",
    ),
    (
        "add-replica db1:7000 db6:7000",
        "Add a replica to the shard that has the fewest.",
    ),
    (
        "rebalance db1:7000 --dry-run",
        "Show the slots that would move.",
    ),
    (
        "remove-shard db1:7000 db4:7000",
        "Drain the shard of db4:7000, and remove its nodes.",
    ),
    ("remove-replica db1:7000 db6:7000", "Remove one replica."),
    (
        "drain db1:7000 db7 db8",
        "Retire two nodes of a self-managing cluster.",
    ),
    (
        "proxy db1:7000 --bind 127.0.0.1",
        "Serve the whole cluster on the local port 6379.",
    ),
    (
        "failover db1:7000 --from db2:7000",
        "Promote a replica of db2:7000.",
    ),
    (
        "replace db1:7000 db2:7000 db7:7000",
        "Replace db2:7000 with db7:7000.",
    ),
    (
        "call db1:7000 CONFIG SET maxmemory 4gb --save",
        "Change an option on all nodes.",
    ),
    (
        "backup db1:7000 /srv/backups --keep 7 --yes",
        "Add a backup, and keep the newest seven.",
    ),
    (
        "backup db1:7000 s3://backups/db --follow --keep-for 7d --yes",
        "Archive every write, with the region and the credentials in the AWS_* variables.",
    ),
    (
        "restore s3://backups/db db1:7000 --until 2026-05-04T13:45:09Z",
        "Restore the data as of that second.",
    ),
    (
        "restore backup-1 db1:7000 --users --save",
        "Load a backup with its ACL users.",
    ),
    (
        "import old:6379 db1:7000 --follow",
        "Replicate a server into a cluster.",
    ),
    (
        "ping --cluster --wait 60 db1:7000",
        "Wait up to a minute for a node to be ready.",
    ),
    ("doctor db1:7000", "List the problems of a cluster."),
    ("top db1:7000", "Show the load of each node."),
];

/// Writes the page of `command` in roff format. `subcommand` is its name, or `None` for `shoal`.
pub(crate) fn render(
    command: Command,
    subcommand: Option<&str>,
    out: &mut dyn Write,
) -> io::Result<()> {
    let applies = |name: &str| subcommand.is_none_or(|own| own == name);
    let has_option = |name| {
        command
            .get_arguments()
            .any(|it| it.get_long() == Some(name))
    };
    let statuses = STATUSES.iter().filter(|it| it.1.is_none_or(applies));
    let variables = VARIABLES
        .iter()
        .filter(|it| subcommand.is_none() || has_option(it.1));
    let examples = EXAMPLES
        .iter()
        .filter(|it| it.0.split(' ').next().is_some_and(applies));
    let mut roff = Roff::new();
    section(
        &mut roff,
        "EXIT STATUS",
        statuses.map(|it| (it.0.into(), it.2)),
    );
    section(
        &mut roff,
        "ENVIRONMENT",
        variables.map(|it| (it.0.into(), it.2)),
    );
    section(
        &mut roff,
        "EXAMPLES",
        examples.map(|it| (format!("shoal {}", it.0), it.1)),
    );
    clap_mangen::Man::new(command).render(out)?;
    roff.to_writer(out)
}

/// Appends a section of terms and their descriptions, unless it would be empty.
fn section(roff: &mut Roff, title: &str, entries: impl Iterator<Item = (String, &'static str)>) {
    for (index, (term, text)) in entries.enumerate() {
        if index == 0 {
            roff.control("SH", [title]);
        }
        roff.control("TP", [])
            .text([bold(term)])
            .text([roman(text)]);
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::commands::root;

    #[test]
    fn examples_in_the_manual_page_parse() {
        for (example, _) in EXAMPLES.iter().filter(|it| !it.0.starts_with('/')) {
            let args = ["shoal"].into_iter().chain(example.split(' '));
            assert!(root().try_get_matches_from(args).is_ok(), "{example}");
        }
    }
}
