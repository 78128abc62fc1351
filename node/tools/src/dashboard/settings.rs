//! The settings of a dashboard, and the server options that it reads from the nodes.

use std::time::Duration;

use serde::Serialize;

use crate::remote::{Access, Address, Client, field, text_of};

/// The settings of a dashboard, which the page also receives.
#[derive(Clone, Debug, Default, Serialize)]
pub(super) struct Settings {
    /// The value of `cluster-name`, which may be empty.
    pub(super) name: String,
    /// Whether the server has cluster mode disabled.
    pub(super) is_standalone: bool,
    /// Whether all requests that would change the cluster are refused.
    pub(super) is_read_only: bool,
    /// Whether the nodes are polled even while no browser is connected.
    #[serde(skip)]
    pub(super) always_polls: bool,
}

impl Settings {
    /// Returns the default settings, with the name and the mode of the first of `nodes` that
    /// replies.
    pub(super) async fn read(access: &Access, nodes: &[Address]) -> Self {
        let Some(mut client) = connect(access, nodes).await else {
            return Self::default();
        };
        let info = client.info(&["INFO", "cluster"]).await.unwrap_or_default();
        let name = option(&mut client, "cluster-name").await;
        Self {
            name: name.unwrap_or_default(),
            is_standalone: info.get("cluster_enabled") == Some("0"),
            ..Self::default()
        }
    }
}

/// Returns the `cluster-node-timeout` of the first of `nodes` that replies.
pub(super) async fn node_timeout(access: &Access, nodes: &[Address]) -> Option<Duration> {
    let millis = option(&mut connect(access, nodes).await?, "cluster-node-timeout").await?;
    millis.parse().ok().map(Duration::from_millis)
}

async fn connect(access: &Access, nodes: &[Address]) -> Option<Client> {
    for address in nodes {
        if let Ok(client) = Client::connect(access, address).await {
            return Some(client);
        }
    }
    None
}

async fn option(client: &mut Client, name: &str) -> Option<String> {
    let reply = client.query_frame(&["CONFIG", "GET", name]).await.ok()?;
    field(&reply, name).map(text_of)
}
