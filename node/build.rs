//! Determines the commit that the binary is built from, and passes it to the compiler as
//! `SHOAL_BUILD_COMMIT` and `SHOAL_BUILD_DIRTY`. In a release build, also passes a linker script.
//!
//! Only this crate has the commit compiled in, so that a new commit rebuilds no library.

#![allow(clippy::print_stdout, reason = "Cargo reads the standard output")]

use std::path::{Path, PathBuf};
use std::process::Command;
use std::{env, fs};

/// The number of hexadecimal digits that identify a commit, as in Redis.
const ID_LEN: usize = 8;
/// The directory of this package in Shoal's repository.
const PACKAGE_PREFIX: &str = "node/";
/// The linker script that puts the functions of frequent wake-ups next to each other. A wake-up
/// then touches fewer pages of code, each of which is likely to miss the TLB.
const LINKER_SCRIPT: &str = "hot_functions.ld";
/// The pathspecs of the files that can affect the binary. A change to any other file neither marks
/// the build as dirty nor causes a rebuild.
const SOURCES: [&str; 10] = [
    ".",
    ":(exclude)*.md",
    ":(exclude,glob)**/benches/**",
    ":(exclude,glob)**/examples/**",
    ":(exclude,glob)**/tests/**",
    ":(exclude).ci",
    ":(exclude).github",
    ":(exclude)fuzz",
    ":(exclude)node/docs",
    ":(exclude)node/packaging",
];

struct Commit {
    id: String,
    is_dirty: bool,
}

impl Commit {
    fn new(hash: &str, is_dirty: bool) -> Option<Self> {
        let is_hex = hash.bytes().all(|byte| byte.is_ascii_hexdigit());
        let id = hash.get(..ID_LEN).filter(|_| is_hex)?.to_ascii_lowercase();
        Some(Self { id, is_dirty })
    }
}

fn main() {
    println!("cargo::rerun-if-changed=build.rs");
    println!("cargo::rerun-if-env-changed=SHOAL_COMMIT");
    let given = env::var_os("SHOAL_COMMIT").filter(|text| !text.is_empty());
    let commit = match given {
        Some(text) => from_variable(&text.to_string_lossy()),
        // Cargo adds this file to every archive, which may be unpacked inside any repository.
        None if Path::new("Cargo.toml.orig").exists() => from_archive(),
        None => from_git(),
    };
    if let Some(Commit { id, is_dirty }) = commit {
        println!("cargo::rustc-env=SHOAL_BUILD_COMMIT={id}");
        println!("cargo::rustc-env=SHOAL_BUILD_DIRTY={is_dirty}");
    } else {
        // Override the variables, in case the environment has them.
        println!("cargo::rustc-env=SHOAL_BUILD_COMMIT=");
        println!("cargo::rustc-env=SHOAL_BUILD_DIRTY=false");
    }
    if let Some(argument) = linker_argument() {
        println!("cargo::rustc-link-arg-bins={argument}");
    }
}

/// Returns the argument for [`LINKER_SCRIPT`], if this is a release build whose linker accepts it.
/// Some linkers, such as mold and that of macOS, do not.
fn linker_argument() -> Option<String> {
    let variable = |name| env::var(name).ok();
    variable("PROFILE").filter(|profile| profile == "release")?;
    let script = env::current_dir().ok()?.join(LINKER_SCRIPT);
    watch(&script);
    let argument = format!("-T{}", script.to_str()?);
    let directory = PathBuf::from(env::var_os("OUT_DIR")?);
    let source = directory.join("link_probe.rs");
    fs::write(&source, "fn main() {}").ok()?;
    let mut rustc = Command::new(env::var_os("RUSTC")?);
    rustc.arg(source).arg("--out-dir").arg(directory);
    rustc.args(["--target", &variable("TARGET")?]);
    rustc.args(variable("RUSTC_LINKER").map(|linker| format!("-Clinker={linker}")));
    rustc.args(variable("CARGO_ENCODED_RUSTFLAGS")?.split_terminator('\x1f'));
    let output = rustc.arg(format!("-Clink-arg={argument}")).output().ok()?;
    output.status.success().then_some(argument)
}

/// Parses `HASH` or `HASH-dirty`, and fails the build for any other text.
fn from_variable(text: &str) -> Option<Commit> {
    let hash = text.strip_suffix("-dirty");
    let commit = Commit::new(hash.unwrap_or(text), hash.is_some());
    if commit.is_none() {
        println!(
            "cargo::error=SHOAL_COMMIT is {text:?}. Set it to a commit hash of at least {ID_LEN} \
             hexadecimal digits, optionally followed by -dirty"
        );
    }
    commit
}

/// Reads the record of `cargo package`: `{"git":{"sha1":"…","dirty":true},…}`.
fn from_archive() -> Option<Commit> {
    const FILE: &str = ".cargo_vcs_info.json";
    let json = String::from_iter(fs::read_to_string(FILE).ok()?.split_whitespace());
    watch(Path::new(FILE));
    let (hash, _) = json.split_once(r#""sha1":""#)?.1.split_once('"')?;
    Commit::new(hash, json.contains(r#""dirty":true"#))
}

fn from_git() -> Option<Commit> {
    let package = env::current_dir().ok()?;
    // A repository that has this package in another place, or does not track it, is not Shoal's.
    if git(&package, &["rev-parse", "--show-prefix"])? != PACKAGE_PREFIX {
        return None;
    }
    git(&package, &["ls-files", "--error-unmatch", "build.rs"])?;
    let root = package.parent()?;
    watch_head(root);
    let on_sources = |args: &[&str]| git(root, &[args, &["--"], &SOURCES].concat());
    for file in on_sources(&["ls-files", "-z"])?.split_terminator('\0') {
        watch(&root.join(file));
    }
    let changes = on_sources(&["status", "--porcelain", "--untracked-files=no"])?;
    Commit::new(&git(root, &["rev-parse", "HEAD"])?, !changes.is_empty())
}

/// Watches the files that change when `HEAD` moves. The index is not among them, because even
/// `git status` rewrites it.
fn watch_head(root: &Path) {
    let locate =
        |args: &[&str]| git(root, &[&["rev-parse"], args].concat()).map(|it| root.join(it));
    let mut paths: Vec<Option<PathBuf>> = vec![locate(&["--git-path", "HEAD"])];
    // The reftable format has no file per reference. A worktree has a table of its own.
    for directory in ["--git-dir", "--git-common-dir"] {
        paths.push(locate(&[directory]).map(|it| it.join("reftable")));
    }
    let branch = git(root, &["symbolic-ref", "HEAD"]);
    if let Some(file) = branch.and_then(|name| locate(&["--git-path", &name])) {
        // A packed branch has no file until its next commit, which changes the directory.
        paths.push(file.ancestors().find(|it| it.exists()).map(Into::into));
    }
    paths.iter().flatten().for_each(|path| watch(path));
}

/// Makes Cargo run this script again when `path` changes. Skips a missing path, which Cargo would
/// count as changed in every build.
fn watch(path: &Path) {
    if path.exists() {
        println!("cargo::rerun-if-changed={}", path.display());
    }
}

/// Runs git in `directory`. Returns its output, or `None` if git is missing or fails.
fn git(directory: &Path, args: &[&str]) -> Option<String> {
    let mut command = Command::new("git");
    // In a hook, these variables refer to the repository that runs the hook.
    for name in [
        "GIT_COMMON_DIR",
        "GIT_DIR",
        "GIT_INDEX_FILE",
        "GIT_WORK_TREE",
    ] {
        command.env_remove(name);
    }
    command.current_dir(directory).arg("--no-optional-locks");
    let output = command.args(args).output().ok()?;
    let text = String::from_utf8_lossy(&output.stdout);
    output.status.success().then(|| text.trim_end().to_owned())
}
