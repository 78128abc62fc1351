//! The commit of a build: how the build script finds it, and where a node reports it. The same
//! script passes the linker script.

use std::fs;
use std::path::{Path, PathBuf};
use std::process::Command;

use tempfile::TempDir;

use crate::harness::{Server, free_port, output_text, run, shoal, succeeded, tool};
use crate::metrics::get;

const MAIN: &str = r#"fn main() {
    print!("{} {}", env!("SHOAL_BUILD_COMMIT"), env!("SHOAL_BUILD_DIRTY"));
}"#;
const MANIFEST: &str = "[package]\nname = 'probe'\nversion = '0.1.0'\nedition = '2024'\n";
const UNKNOWN: &str = " false";

/// A directory for workspaces with Shoal's layout and build script, whose binary prints its commit.
struct Sandbox(TempDir);

impl Sandbox {
    fn with_workspace(directory: &str) -> Self {
        tool("git");
        let sandbox = Self(tempfile::tempdir().unwrap());
        sandbox.add_workspace(directory);
        sandbox
    }

    fn path(&self, name: &str) -> PathBuf {
        self.0.path().join(name)
    }

    fn write(&self, name: &str, text: &str) {
        fs::create_dir_all(self.path(name).parent().unwrap()).unwrap();
        fs::write(self.path(name), text).unwrap();
    }

    fn add_workspace(&self, directory: &str) {
        for (name, text) in [
            (
                "Cargo.toml",
                "[workspace]\nresolver = '3'\nmembers = ['node']",
            ),
            (".gitignore", "target\nCargo.lock"),
            ("README.md", ""),
            ("library/src/lib.rs", ""),
            ("node/Cargo.toml", MANIFEST),
            ("node/build.rs", include_str!("../../build.rs")),
            ("node/src/main.rs", MAIN),
        ] {
            self.write(&format!("{directory}/{name}"), text);
        }
    }

    /// Returns a command that is independent of the user's configuration and of the running build.
    fn command(&self, directory: &str, program: impl AsRef<Path>, args: &str) -> Command {
        let mut command = Command::new(program.as_ref());
        let is_needed = |name: &str| name.starts_with("RUSTUP") || ["HOME", "PATH"].contains(&name);
        let needed = std::env::vars().filter(|(name, _)| is_needed(name));
        command.env_clear().envs(needed);
        command.env("CARGO_HOME", self.path("cargo"));
        command.env("GIT_CONFIG_GLOBAL", "/dev/null");
        command.current_dir(self.path(directory));
        command.args(args.split(' '));
        command
    }

    fn git(&self, directory: &str, args: &str) -> String {
        let args = format!("-c user.name=test -c user.email=test@localhost {args}");
        succeed(&mut self.command(directory, "git", &args))
    }

    /// Commits all files, and returns the output of a clean build of that commit.
    fn commit(&self, directory: &str) -> String {
        self.git(directory, "init --quiet");
        self.git(directory, "add --all");
        self.git(directory, "commit --quiet --allow-empty --message change");
        format!("{:.8} false", self.git(directory, "rev-parse HEAD"))
    }

    fn cargo(&self, directory: &str, args: &str) -> Command {
        self.command(directory, env!("CARGO"), args)
    }

    fn reported(&self, directory: &str) -> String {
        succeed(&mut self.cargo(directory, "run --quiet"))
    }

    fn assert_fresh(&self, directory: &str) {
        let output = succeed(&mut self.cargo(directory, "build --verbose"));
        assert_contains!(output, "Fresh probe");
    }
}

fn succeed(command: &mut Command) -> String {
    succeeded(&command.output().unwrap())
}

#[test]
#[ignore = "needs git"]
fn checkout_reports_each_commit_and_rebuilds_only_after_a_change() {
    let sandbox = Sandbox::with_workspace("shoal");
    let first = sandbox.commit("shoal");
    assert_eq!(sandbox.reported("shoal"), first);
    sandbox.write("shoal/README.md", "changed");
    sandbox.git("shoal", "status");
    sandbox.assert_fresh("shoal");

    sandbox.write("shoal/library/src/lib.rs", "// changed");
    assert_eq!(sandbox.reported("shoal"), first.replace("false", "true"));
    let second = sandbox.commit("shoal");
    sandbox.git("shoal", "pack-refs --all");
    assert_eq!(sandbox.reported("shoal"), second);
    sandbox.assert_fresh("shoal");
    let third = sandbox.commit("shoal");
    assert_eq!(sandbox.reported("shoal"), third);
}

#[test]
#[ignore = "needs git"]
fn worktree_reports_its_own_commit() {
    let sandbox = Sandbox::with_workspace("shoal");
    let first = sandbox.commit("shoal");
    sandbox.git("shoal", "worktree add --quiet ../other");
    assert_eq!(sandbox.reported("other"), first);
    let second = sandbox.commit("other");
    assert_eq!(sandbox.reported("other"), second);
    sandbox.commit("shoal");
    sandbox.assert_fresh("other");
}

#[test]
#[ignore = "needs git"]
fn archive_and_git_url_report_the_commit_of_their_source() {
    let sandbox = Sandbox::with_workspace("shoal");
    let commit = sandbox.commit("shoal");
    let url = format!("file://{}", sandbox.path("shoal").display());
    let mut install = sandbox.cargo("", "install --debug --root installed probe --git");
    succeed(install.arg(url));
    let installed = run(&sandbox.path("installed/bin/probe"), &[]);
    assert_eq!(output_text(&installed), commit);

    // The archive is tracked by another repository, in the place that the package has in Shoal's.
    succeed(&mut sandbox.cargo("shoal", "package --no-verify"));
    sandbox.write("vendor/node/.gitignore", "target");
    let unpack = "--strip-components 1 -xf ../../shoal/target/package/probe-0.1.0.crate";
    succeed(&mut sandbox.command("vendor/node", "tar", unpack));
    sandbox.commit("vendor");
    assert_eq!(sandbox.reported("vendor/node"), commit);
}

#[test]
#[ignore = "needs git"]
fn commit_of_an_enclosing_repository_is_not_reported() {
    let sandbox = Sandbox::with_workspace("tracking/shoal");
    sandbox.commit("tracking");
    assert_eq!(sandbox.reported("tracking/shoal"), UNKNOWN);

    sandbox.write("home/notes", "");
    sandbox.commit("home");
    sandbox.add_workspace("home");
    assert_eq!(sandbox.reported("home"), UNKNOWN);
}

#[test]
#[ignore = "needs git"]
fn build_without_git_has_an_unknown_commit_unless_the_environment_names_one() {
    let sandbox = Sandbox::with_workspace("shoal");
    sandbox.commit("shoal");
    // The invalid `GIT_CONFIG_COUNT` makes every git command fail.
    let build = |commit: &str| {
        let mut cargo = sandbox.cargo("shoal", "run --quiet");
        cargo.env("GIT_CONFIG_COUNT", "invalid");
        output_text(&cargo.env("SHOAL_COMMIT", commit).output().unwrap())
    };
    assert_eq!(build(""), UNKNOWN);
    assert_eq!(build("0123ABCDEF-dirty"), "0123abcd true");
    assert_contains!(build("v1.0"), "SHOAL_COMMIT is \"v1.0\"");
}

#[test]
fn commit_appears_in_the_version_info_log_and_metrics() {
    let id = Some(env!("SHOAL_BUILD_COMMIT")).filter(|id| !id.is_empty());
    let id = id.unwrap_or("00000000");
    let dirty = u8::from(env!("SHOAL_BUILD_DIRTY") == "true");
    let version = output_text(&run(&shoal(), &["--version"]));
    assert!(version.starts_with("Redis server v="), "{version}");
    assert_contains!(
        version,
        &format!(" bits={} sha={id}:{dirty}\n", usize::BITS)
    );

    let port = free_port();
    let server = Server::start(&["--metrics-port", &port.to_string()]);
    let mut client = server.client();
    assert_eq!(client.info("redis_git_sha1"), id);
    assert_eq!(client.info("redis_git_dirty"), dirty.to_string());
    server.wait_for_log(&format!(" commit={id}, modified={dirty}, "));
    let labels = format!("commit=\"{id}\",dirty=\"{dirty}\"}} 1\n");
    assert_contains!(get(port, "/metrics").1, &labels);
}

#[test]
#[cfg(target_os = "linux")]
#[ignore = "needs git"]
fn release_build_uses_the_linker_script_only_if_the_linker_accepts_it() {
    let sandbox = Sandbox::with_workspace("with, space");
    let script = include_str!("../../hot_functions.ld");
    for (script, is_used) in [(script, true), ("UNKNOWN SYNTAX", false)] {
        sandbox.write("with, space/node/hot_functions.ld", script);
        let output = succeed(&mut sandbox.cargo("with, space", "run --release --verbose"));
        assert_eq!(output.contains("hot_functions.ld'`"), is_used, "{output}");
    }
}
