//! The tables of nodes that `shoal local` prints.

use std::collections::BTreeMap;
use std::time::Duration;

use shoal_gossip::nodes_conf::NodeLine;
use shoal_observer::Info;

use super::nodes::Nodes;
use super::{Options, managed, print, recommended};

/// Prints the nodes, their roles and slots, and how to connect.
pub(crate) async fn show(
    options: &Options,
    nodes: &mut Nodes,
    took: Duration,
    proxy_port: Option<u16>,
    page: &str,
) {
    let Some(first) = nodes.0.first_mut() else {
        return;
    };
    let port = first.port;
    let view = sorted_view(nodes).await;
    print(&format!(
        "\nThe cluster is ready after {:.1} s:\n",
        took.as_secs_f64()
    ));
    print("  port   role     slots or primary   id");
    for line in &view {
        print(&format!("{} {}", first_columns(line, &view), line.id));
    }
    if let Some(proxy_port) = proxy_port.filter(|_| options.recommended) {
        return show_recommended(&view, proxy_port, page);
    }
    print(&format!("\nConnect with:  redis-cli -c -p {port}"));
    print(&format!(
        "Or try:        redis-cli -c -p {port} set user:1 Alice"
    ));
    if let Some(first) = options.sentinel_port {
        let last = usize::from(first) + view.len().saturating_sub(1);
        print(&format!(
            "Sentinels:     ports {first} to {last}, with the master name mymaster"
        ));
    }
    if let Some(port) = proxy_port {
        print(&format!(
            "Proxy:         port {port}, for clients without cluster support"
        ));
    }
    print(&format!("Dashboard:     {page}"));
    if options.autopilot {
        return print(&format!(
            "The autopilot replaces a node that has been down for {} s, if it has a spare.\n\
             Ctrl-C stops all nodes. Type a to add a node, k to kill one, w to wipe one, d to drain \
             one or h for help, then press Enter.",
            managed::GRACE_SECONDS
        ));
    }
    print(
        "Ctrl-C stops all nodes. Type k to kill a node, r to restart it, c to cut the network \
         or h for help, then press Enter.",
    );
}

/// Prints how to connect to the recommended setup. The URL is that of this process's load balancer,
/// because a node's own port ends with the node.
fn show_recommended(view: &[NodeLine], proxy_port: u16, page: &str) {
    let list = |offset: u16| {
        let ports = view.iter().filter(|line| line.port != 0);
        Vec::from_iter(ports.map(|line| line.port.saturating_add(offset).to_string())).join(", ")
    };
    print(&format!(
        "\nURL:           redis://127.0.0.1:{proxy_port}\n\
         Connect with:  redis-cli -p {proxy_port}\n\
         Node proxies:  ports {}\n\
         Metrics:       ports {}\n\
         Dashboard:     {page}\n\
         Ctrl-C stops all nodes. Type set KEY VALUE, get KEY, k to kill the primary or h for help, \
         then press Enter.",
        list(recommended::PROXY_OFFSET),
        list(recommended::METRICS_OFFSET),
    ));
}

/// Prints the current role, key count, throughput, memory use and replication lag of every node.
pub(super) async fn show_state(nodes: &mut Nodes) {
    let view = sorted_view(nodes).await;
    let mut infos = BTreeMap::new();
    for line in &view {
        if let Some(node) = nodes.running(line.port) {
            infos.insert(line.id, node.info("default").await);
        }
    }
    let offset = |id| infos.get(&id)?.number::<u64>("master_repl_offset");
    let statistics = |line: &NodeLine| {
        let info = infos.get(&line.id)?;
        let memory = info.get("used_memory_human")?;
        let keys = info.get("db0").and_then(|db| Info::subfield(db, "keys"));
        let keys = keys.unwrap_or("0");
        let ops_per_sec = info.get("instantaneous_ops_per_sec").unwrap_or("0");
        let lag = match line.primary.and_then(offset).zip(offset(line.id)) {
            Some((end, applied)) => format!("{} bytes", end.saturating_sub(applied)),
            None => String::new(),
        };
        Some(format!("{keys:>8} {ops_per_sec:>8} {memory:>8}   {lag}"))
    };
    print("\n  port   role     slots or primary       keys  ops/sec   memory   replication lag");
    for line in &view {
        let statistics = statistics(line).unwrap_or_else(|| "    unreachable".into());
        print(&format!("{} {statistics}", first_columns(line, &view)));
    }
    print("");
}

async fn sorted_view(nodes: &mut Nodes) -> Vec<NodeLine> {
    let mut view = Vec::from_iter(nodes.view().await.values().cloned());
    view.sort_by_key(|line| line.port);
    view
}

/// Formats the leading columns of a node's row in the startup and status tables: port, role, and
/// slots or primary.
fn first_columns(line: &NodeLine, view: &[NodeLine]) -> String {
    let (role, about) = match view.iter().find(|other| Some(other.id) == line.primary) {
        Some(primary) => ("replica", format!("of {}", primary.port)),
        None => ("primary", line.slots.to_string()),
    };
    format!("  {:<6} {role:<8} {about:<18}", line.port)
}
