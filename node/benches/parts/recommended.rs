//! The recommended configuration file, completed as its comments say.

const FILE: &str = include_str!("../../packaging/recommended.conf");
const SYNCHRONOUS: [&str; 4] = [
    "sync-replication",
    "appendfsync",
    "cluster-autopilot-replicas",
    "sync-read-lease",
];

/// Returns the file for a cluster whose founders listen on the loopback `ports`. They share
/// the machine, so they cannot all have the metrics port.
pub(crate) fn file(ports: &[u16], is_synchronous: bool) -> String {
    let mut conf = FILE.to_owned();
    for name in SYNCHRONOUS.iter().filter(|_| is_synchronous) {
        assert!(conf.contains(&format!("# {name} ")), "no line for {name}");
        conf = conf.replace(&format!("# {name} "), &format!("{name} "));
    }
    let founders = Vec::from_iter(ports.iter().map(|it| format!("127.0.0.1:{it}"))).join(" ");
    conf + &format!(
        "cluster-name bench\ncluster-auth-secret 0123456789abcdef0123456789abcdef\n\
         cluster-founders {founders}\ncluster-seeds {founders}\nmetrics-port 0\n"
    )
}
