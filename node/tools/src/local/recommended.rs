//! The recommended setup, adapted to nodes that share one machine.

/// The value of `cluster-name`, by which a directory with this setup is recognized.
pub(super) const NAME: &str = "recommended";
/// The maximum number of nodes, above which their ports would overlap.
pub(super) const NODES_MAX: u16 = 20;
/// Distance between a node's client port and its `proxy-port`.
pub(super) const PROXY_OFFSET: u16 = NODES_MAX;
/// Distance between a node's client port and its `metrics-port`.
pub(super) const METRICS_OFFSET: u16 = 2 * NODES_MAX;

/// Returns the port options of the file, with values for the node whose client port is `port`.
pub(super) const fn port_options(port: u16) -> [(&'static str, u16); 2] {
    [
        ("proxy-port", port + PROXY_OFFSET),
        ("metrics-port", port + METRICS_OFFSET),
    ]
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::recommended::{FILE, content};

    fn options(text: &str) -> impl Iterator<Item = &str> {
        let lines = text.lines().filter(|line| !line.starts_with('#'));
        lines.filter_map(|line| Some(line.split_once(' ')?.0))
    }

    #[test]
    fn content_differs_from_the_shipped_file_only_for_synchronous_replication() {
        assert_eq!(content(false), FILE);
        let text = content(true);
        assert!(text.contains("\nsync-replication yes\n"), "{text}");
        assert_eq!(options(&text).count(), options(FILE).count() + 4);
    }

    #[test]
    fn every_port_of_the_shipped_file_has_a_value_for_each_node() {
        let ports = Vec::from_iter(options(FILE).filter(|name| name.ends_with("port")));
        assert_eq!(ports, port_options(7000).map(|(name, _)| name));
    }
}
