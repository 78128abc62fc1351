//! Persistence on a full disk, using a small tmpfs that only root can mount. Writes are rejected
//! while they cannot be persisted, and accepted again once there is space.

use std::fs;
use std::path::{Path, PathBuf};
use std::process::Command;

use crate::harness::dataset::digest;
use crate::harness::{
    Client, Process, Server, free_port, require, run, shoal, shoal_command, tool, wait_for,
};

/// An 8 MiB file system that is unmounted on drop.
pub(crate) struct SmallDisk {
    pub(crate) path: PathBuf,
    _home: tempfile::TempDir,
}

impl SmallDisk {
    /// Mounts the file system. Requires root.
    pub(crate) fn mount() -> Self {
        let home = tempfile::tempdir().unwrap();
        let path = home.path().join("disk");
        fs::create_dir(&path).unwrap();
        let mut mount = Command::new(tool("mount"));
        mount.args(["-t", "tmpfs", "-o", "size=8m", "shoal-test"]);
        require("root, for mounting a tmpfs", || {
            let is_mounted = mount.arg(&path).output().unwrap().status.success();
            is_mounted
                .then_some(())
                .ok_or("run it as root with CAP_SYS_ADMIN")
        });
        Self { path, _home: home }
    }

    /// Fills the disk until about `left` KiB are free.
    pub(crate) fn fill(&self, left: usize) {
        let mut len = 8 << 10;
        while fs::write(self.ballast(), vec![0; len << 10]).is_err() {
            len -= 64;
        }
        fs::write(self.ballast(), vec![0; (len - left) << 10]).unwrap();
    }

    pub(crate) fn free_space(&self) {
        fs::remove_file(self.ballast()).unwrap();
    }

    fn remount_read_only(&self) {
        let args = ["-o", "remount,ro"];
        let status = Command::new("mount").args(args).arg(&self.path).status();
        assert!(status.unwrap().success());
    }

    fn ballast(&self) -> PathBuf {
        self.path.join("ballast")
    }

    fn contains(&self, name: &str) -> bool {
        Path::new(&self.path).join(name).exists()
    }
}

impl Drop for SmallDisk {
    fn drop(&mut self) {
        // Unmount lazily, because the server of a failed test may still be running.
        let _ = Command::new("umount").arg("-l").arg(&self.path).status();
    }
}

fn start(disk: &SmallDisk, args: &[&str]) -> Server {
    let dir = disk.path.to_string_lossy().into_owned();
    let debug = ["--enable-debug-command", "yes", "--dir", &dir];
    Server::start(&[&debug[..], args].concat())
}

/// Sets `key` to 512 KiB of incompressible data, and returns the reply.
fn set_large(client: &mut Client, key: &str, seed: u64) -> String {
    let mut state = seed | 1;
    let noise = (0..512 << 10).map(|_| {
        state = state.wrapping_mul(0x5851_f42d_4c95_7f2d).wrapping_add(1);
        char::from(b'!' + (state >> 33) as u8 % 90)
    });
    client.text(&["SET", key, &noise.collect::<String>()])
}

fn wait_for_fsync(client: &mut Client) {
    client.wait_until(&["INFO", "persistence"], |info| {
        info.contains("aof_buffer_length:0") && info.contains("aof_pending_bio_fsync:0")
    });
}

/// Asserts that the data is unchanged after the AOF is synced and the server killed and restarted.
fn assert_survives_crash(server: &mut Server, mut client: Client) {
    let before = digest(&mut client);
    wait_for_fsync(&mut client);
    server.kill();
    server.restart();
    assert_eq!(digest(&mut server.client()), before);
}

#[test]
#[ignore = "needs root, for mounting a tmpfs"]
fn failed_bgsave_rejects_writes_until_next_successful_save() {
    let disk = SmallDisk::mount();
    let server = start(&disk, &["--save", "3600 100000"]);
    let mut client = server.client();
    client.ok(&["SET", "old", "value"]);
    client.ok(&["SAVE"]);
    for key in 0..4 {
        assert_eq!(set_large(&mut client, &format!("key:{key}"), key), "OK");
    }
    disk.fill(256);
    let file = fs::read(disk.path.join("dump.rdb")).unwrap();
    assert_eq!(client.text(&["BGSAVE"]), "Background saving started");
    client.wait_for_text(&["INFO", "persistence"], "rdb_last_bgsave_status:err");
    let refused = client.text(&["SET", "a", "1"]);
    assert!(refused.starts_with("-MISCONF "), "{refused}");
    assert_eq!(client.text(&["GET", "old"]), "value");
    // The old snapshot is unchanged, and the temporary file is removed.
    assert_eq!(fs::read(disk.path.join("dump.rdb")).unwrap(), file);
    wait_for("the temporary RDB file to be removed", || {
        let mut names = fs::read_dir(&disk.path).unwrap();
        let is_left = |name: &str| name.starts_with("temp-");
        !names.any(|it| is_left(&it.unwrap().file_name().to_string_lossy()))
    });
    disk.free_space();
    assert_eq!(client.text(&["BGSAVE"]), "Background saving started");
    client.wait_for_text(&["INFO", "persistence"], "rdb_last_bgsave_status:ok");
    client.ok(&["SET", "a", "1"]);
}

#[test]
#[ignore = "needs root, for mounting a tmpfs"]
fn failed_aof_write_rejects_writes_until_space_is_freed() {
    let disk = SmallDisk::mount();
    let args = ["--appendonly", "yes", "--save", ""];
    let mut server = start(&disk, &args);
    let mut client = server.client();
    client.ok(&["SET", "old", "value"]);
    disk.fill(768);
    let mut key = 0;
    let refused = loop {
        let reply = set_large(&mut client, &format!("key:{key}"), key);
        if reply != "OK" {
            break reply;
        }
        key += 1;
        assert!(key < 1000, "writes were never rejected");
    };
    assert_eq!(
        refused,
        "-MISCONF Errors writing to the AOF file: No space left on device"
    );
    assert_eq!(client.text(&["GET", "old"]), "value");
    let info = client.text(&["INFO", "persistence"]);
    assert_contains!(info, "aof_last_write_status:err");
    disk.free_space();
    client.wait_for_text(&["INFO", "persistence"], "aof_last_write_status:ok");
    client.ok(&["SET", "new", "value"]);
    assert_survives_crash(&mut server, client);
}

#[test]
#[ignore = "needs root, for mounting a tmpfs"]
fn cluster_node_with_appendfsync_always_stores_the_last_write_in_its_reserve() {
    let disk = SmallDisk::mount();
    let args = "--cluster-enabled yes --appendonly yes --appendfsync always";
    let mut server = start(&disk, &crate::harness::words(args));
    let mut client = server.client();
    client.ok(&["CLUSTER", "ADDSLOTSRANGE", "0", "16383"]);
    client.wait_for_text(&["CLUSTER", "INFO"], "cluster_state:ok");
    disk.fill(256);
    assert_eq!(set_large(&mut client, "last", 1), "OK");
    assert_contains!(client.text(&["SET", "next", "value"]), "MISCONF");
    server.kill();
    server.restart_without_waiting();
    let ask = |args: &[&str]| Client::try_connect(server.port)?.try_text(args);
    crate::harness::wait_for_long("the last write", || {
        ask(&["STRLEN", "last"]).is_some_and(|it| it == "524288")
    });
    let mut client = server.client();
    assert_contains!(client.text(&["SET", "next", "value"]), "MISCONF");
    disk.free_space();
    client.wait_for_text(&["SET", "next", "value"], "OK");

    let reserve = "appendonlydir/appendonly.aof.reserve";
    assert!(disk.contains(reserve));
    client.ok(&["CONFIG", "SET", "appendfsync", "everysec"]);
    crate::harness::wait_for_long("the removal of the reserve", || !disk.contains(reserve));
}

#[test]
#[ignore = "needs root, for mounting a tmpfs"]
fn failed_aof_rewrite_keeps_existing_aof() {
    let disk = SmallDisk::mount();
    let args = ["--appendonly", "yes", "--save", ""];
    let mut server = start(&disk, &args);
    let mut client = server.client();
    for key in 0..3 {
        assert_eq!(set_large(&mut client, &format!("key:{key}"), key), "OK");
    }
    wait_for_fsync(&mut client);
    disk.fill(512);
    assert!(!client.text(&["BGREWRITEAOF"]).starts_with('-'));
    client.wait_for_text(&["INFO", "persistence"], "aof_last_bgrewrite_status:err");
    client.ok(&["SET", "small", "value"]);
    assert!(!disk.contains("appendonlydir/appendonly.aof.2.base.rdb"));
    assert_survives_crash(&mut server, client);
    let mut client = server.client();
    disk.free_space();
    assert!(!client.text(&["BGREWRITEAOF"]).starts_with('-'));
    client.wait_until(&["INFO", "persistence"], |info| {
        info.contains("aof_last_bgrewrite_status:ok") && info.contains("aof_rewrite_in_progress:0")
    });
    assert!(disk.contains("appendonlydir/appendonly.aof.2.base.rdb"));
}

#[test]
#[ignore = "needs root, for mounting a tmpfs"]
fn read_only_dir_fails_startup_only_with_aof_or_cluster_mode() {
    let disk = SmallDisk::mount();
    disk.remount_read_only();
    let (dir, port) = (disk.path.to_string_lossy(), free_port().to_string());
    for (option, reason) in [
        (
            "--appendonly",
            "Can't open or create append-only dir appendonlydir: Read-only file system",
        ),
        (
            "--cluster-enabled",
            "Can't open nodes.conf in order to acquire a lock: Read-only file system",
        ),
    ] {
        let output = run(&shoal(), &["--port", &port, "--dir", &dir, option, "yes"]);
        let log = String::from_utf8_lossy(&output.stdout);
        assert!(!output.status.success());
        assert_contains!(log, reason);
    }
    // With only RDB snapshots enabled, the server writes no file at startup, so a read-only
    // directory causes only a warning.
    let args = ["--port", &port, "--dir", &dir, "--save", "3600 1"];
    let mut server = Process::piped(&mut shoal_command(&args));
    let mut log = server.lines().into_iter();
    let warned = log.any(|line| line.contains("cannot be written to: Read-only file system."));
    let serves = log.any(|line| line.contains("Ready to accept connections"));
    assert!(warned && serves);
}

#[test]
#[ignore = "needs root, for mounting a tmpfs"]
fn managed_node_with_a_full_disk_saves_shared_settings_and_restarts() {
    let (disk, ports) = (SmallDisk::mount(), [(); 3].map(|()| free_port()));
    let founders = ports.map(|port| format!("127.0.0.1:{port}")).join(" ");
    let start = |port: u16, dir: &Path| {
        let line = format!(
            "--port {port} --dir {} --appendonly yes --cluster-enabled yes --cluster-managed yes \
             --cluster-name orders --cluster-auth require --cluster-auth-secret 0123456789abcdef \
             --cluster-seeds {founders} --cluster-founders {founders} --cluster-autopilot-replicas 0",
            dir.display()
        );
        let home = tempfile::tempdir().unwrap();
        let mut command = shoal_command(&crate::harness::words(&line));
        command.arg("--logfile").arg(home.path().join("log.txt"));
        shoal_testkit::Server::spawn(command, port, home)
    };
    let mut server = start(ports[0], &disk.path);
    let others = [ports[1], ports[2]].map(|port| start(port, Path::new(".")));
    let wait_for_reply = |server: &shoal_testkit::Server, args: &[&str], reply: &str| {
        let ask = || Client::try_connect(server.port)?.try_text(args);
        crate::harness::wait_for_long(reply, || ask().is_some_and(|it| it.contains(reply)));
    };
    let mut keys = (0..).map(|it| format!("{{{it}}}"));
    let old = crate::harness::wait_for("a key of this node", || {
        let key = keys.next()?;
        let reply = Client::try_connect(server.port)?.try_text(&["SET", &key, "value"])?;
        (reply == "OK").then_some(key)
    });
    let mut client = server.client();
    wait_for_fsync(&mut client);
    disk.fill(256);
    while set_large(&mut client, &format!("{old}large"), 1) == "OK" {}
    for round in 0..20 {
        // Take the last block, and any space that the previous save has left.
        let mut rest = fs::File::options()
            .append(true)
            .open(disk.ballast())
            .unwrap();
        while std::io::Write::write_all(&mut rest, &[0; 4096]).is_ok() {}
        client.ok(&["ACL", "SETUSER", &format!("app{round}"), "on"]);
    }
    server.kill();
    server.restart_without_waiting();
    wait_for_reply(&server, &["GET", &old], "value");
    wait_for_reply(&server, &["ACL", "LIST"], "app19");

    // Settings that would just fit into the reserve must leave a part of it to nodes.conf.
    let reserve = disk.path.join("nodes.conf.reserve");
    let reserved = || fs::metadata(&reserve).unwrap().len() as usize;
    let pattern = format!("~{}", "k".repeat(reserved() - (64 << 10)));
    let transient = ["-TRYAGAIN", "-CLUSTERDOWN", "-ERR The voters have not"];
    let reply = crate::harness::wait_for_long("the voters to accept the edit", || {
        let edit = ["ACL", "SETUSER", "large", &pattern];
        let reply = others[0].client().text(&edit);
        (!transient.iter().any(|it| reply.starts_with(it))).then_some(reply)
    });
    assert!(reply == "OK" || reply.contains("is committed"), "{reply}");
    wait_for_reply(&server, &["ACL", "USERS"], "large");
    assert!(reserved() > 128 << 10, "{}", reserved());
}

#[test]
#[ignore = "needs root, for mounting a tmpfs"]
fn nodes_conf_is_saved_after_another_program_has_taken_the_reserve() {
    let disk = SmallDisk::mount();
    let mut server = start(&disk, &["--cluster-enabled", "yes", "--save", ""]);
    let path = disk.path.join("nodes.conf");
    let mut ballast = fs::File::create(disk.ballast()).unwrap();
    server.ok(&["CLUSTER", "SAVECONFIG"]);
    for round in 0..6 {
        fs::write(disk.path.join("nodes.conf.reserve"), "").unwrap();
        while std::io::Write::write_all(&mut ballast, &[0; 4096]).is_ok() {}
        if round == 3 {
            server.kill();
            server.restart();
        }
        // Separate slots make the file grow by at least a block.
        let slots = Vec::from_iter((0..1000).map(|it| (round * 2000 + it * 2).to_string()));
        let mut command = vec!["CLUSTER", "ADDSLOTS"];
        command.extend(slots.iter().map(String::as_str));
        server.ok(&command);
        server.ok(&["CLUSTER", "SAVECONFIG"]);
        assert!(
            fs::read_to_string(&path)
                .unwrap()
                .contains(&slots.join(" "))
        );
        let lock = rustix::fs::FlockOperation::NonBlockingLockExclusive;
        assert!(rustix::fs::flock(fs::File::open(&path).unwrap(), lock).is_err());
    }
    assert!(
        server
            .text(&["CLUSTER", "INFO"])
            .contains("cluster_slots_assigned:6000")
    );
}
