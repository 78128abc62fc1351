//! Imitates containers of the Shoal image, and the DNS of their network.
//!
//! A container has a network namespace, a host name, and a root directory in which user 999 can
//! write only to its volumes. The root has the machine's /usr, and the `shoal` binary under test.

use std::collections::BTreeMap;
use std::fs::{File, Permissions, create_dir_all, rename, set_permissions, write};
use std::os::unix::fs::{PermissionsExt, chown, symlink};
use std::path::PathBuf;
use std::process::Command;
use std::time::Duration;

use tempfile::TempDir;

use crate::harness::cluster::run_to_end;
use crate::harness::netns::Host;
use crate::harness::{Process, poll_until, shoal, tool};

const USER: u32 = 999;
pub(super) const READY_MAX: Duration = Duration::from_secs(120);
pub(super) const PROBE_INTERVAL: Duration = Duration::from_millis(250);

/// Enters a container. The mounts exist only in the mount namespace of the new process.
const ENTER: &str = r#"
    root=$1 binary=$2
    hostname "$3"
    shift 3
    mount --bind -o ro /usr "$root/usr"
    mount --bind -o ro "$binary" "$root/opt/bin/shoal"
    mount --bind /dev/null "$root/dev/null"
    mount -t proc proc "$root/proc"
    exec unshare --root "$root" --wd /data --setuid 999 --setgid 999 "$@"
"#;

pub(super) struct Container {
    /// Precedes `root`, so that the process ends before its files are deleted.
    pub(super) process: Option<Process>,
    pub(super) host: Host,
    pub(super) environment: BTreeMap<String, String>,
    /// The DNS names that resolve to this container, and possibly to others.
    pub(super) names: Vec<String>,
    hostname: String,
    root: TempDir,
}

impl Container {
    pub(super) fn new(host: Host, hostname: &str) -> Self {
        let container = Self {
            process: None,
            host,
            environment: BTreeMap::new(),
            names: Vec::new(),
            hostname: hostname.into(),
            root: tempfile::tempdir().unwrap(),
        };
        for directory in ["/usr", "/proc", "/data"] {
            create_dir_all(container.path(directory)).unwrap();
        }
        for name in ["bin", "lib", "lib64", "sbin"] {
            symlink(format!("usr/{name}"), container.path(name)).unwrap();
        }
        let entrypoint = include_str!("../../../../packaging/container/entrypoint.sh");
        for (path, text) in [
            ("/opt/bin/entrypoint.sh", entrypoint),
            ("/opt/bin/shoal", ""),
            ("/dev/null", ""),
            // Debian's /usr/bin/awk links to this path.
            ("/etc/alternatives/awk", "#!/bin/sh\nexec mawk \"$@\"\n"),
            ("/etc/nsswitch.conf", "hosts: files\n"),
            ("/etc/host.conf", "multi on\n"),
        ] {
            container.write(path, text);
        }
        container
    }

    /// Returns the location of the container's file `path` on the machine.
    pub(super) fn path(&self, path: &str) -> PathBuf {
        self.root.path().join(path.trim_start_matches('/'))
    }

    /// Creates a file that the container can read and execute.
    pub(super) fn write(&self, path: &str, text: &str) {
        let (path, new) = (self.path(path), self.path("new"));
        create_dir_all(path.parent().unwrap()).unwrap();
        write(&new, text).unwrap();
        rename(new, &path).unwrap();
        for it in path.ancestors().take_while(|it| it.starts_with(&self.root)) {
            set_permissions(it, Permissions::from_mode(0o755)).unwrap();
        }
    }

    /// Adds an empty, writable volume.
    pub(super) fn add_volume(&self, path: &str) {
        create_dir_all(self.path(path)).unwrap();
        chown(self.path(path), Some(USER), Some(USER)).unwrap();
    }

    /// Starts the main process.
    pub(super) fn start(&mut self, args: &[impl AsRef<str>]) {
        let log = File::create(self.path("log")).unwrap();
        let mut command = self.command(args);
        command.stdout(log.try_clone().unwrap()).stderr(log);
        self.process = Some(Process::spawn(&mut command));
    }

    /// Runs a further process. Returns whether it succeeded, and its output.
    pub(super) fn run(&self, args: &[impl AsRef<str>]) -> (bool, String) {
        run_to_end(self.command(args))
    }

    /// Repeats a command until it succeeds, and returns its output.
    pub(super) fn wait_for_success(&self, args: &[impl AsRef<str>]) -> String {
        let mut last = (false, String::new());
        poll_until(READY_MAX, PROBE_INTERVAL, || {
            last = self.run(args);
            last.0
        });
        assert!(last.0, "{}: {}\n{}", self.hostname, last.1, self.log());
        last.1
    }

    pub(super) fn log(&self) -> String {
        std::fs::read_to_string(self.path("log")).unwrap_or_default()
    }

    fn command(&self, args: &[impl AsRef<str>]) -> Command {
        let mut command = self.host.command(&tool("unshare"));
        command.args(["--mount", "--uts", "sh", "-ec", ENTER, "sh"]);
        command.arg(self.root.path()).arg(shoal());
        command.arg(&self.hostname);
        command.args(args.iter().map(AsRef::as_ref));
        command.env_clear().envs(&self.environment);
        command.env("PATH", "/opt/bin:/usr/sbin:/usr/bin");
        command
    }
}

/// Makes the names of all `containers` resolvable in each of them.
pub(super) fn publish_names<'a>(containers: impl IntoIterator<Item = &'a Container>) {
    let containers = Vec::from_iter(containers);
    let line = |it: &&Container| format!("{} {}\n", it.host.ip(), it.names.join(" "));
    let named = containers.iter().filter(|it| !it.names.is_empty());
    let hosts = String::from_iter(named.map(line));
    for container in containers {
        container.write("/etc/hosts", &hosts);
    }
}
