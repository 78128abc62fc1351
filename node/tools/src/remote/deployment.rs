//! The servers behind an address: a cluster, or a standalone server with its replicas.

use futures_util::future::join_all;
use shoal_archive::is_in_cluster;
use shoal_lifecycle::{Cluster, Node, State};
use shoal_observer::Info;
use shoal_slots::NodeId;

use super::{Access, Address, Client, Failure, survey};

/// The maximum number of replicas of a standalone server that are queried.
const REPLICAS_MAX: usize = 1024;

pub(crate) enum Deployment {
    Cluster(Cluster),
    /// A server without cluster mode, and its reply to `INFO`.
    Standalone(Address, Info),
}

/// A member of a cluster, a standalone server, or a replica of one.
#[derive(Clone, Debug)]
pub(crate) struct Server {
    pub(crate) address: Address,
    /// The node ID, in cluster mode.
    pub(crate) id: Option<NodeId>,
    /// The address that the other members use, in cluster mode.
    pub(crate) announced: Option<Address>,
    pub(crate) role: Role,
    /// The reason why the server must not be sent a command. Another server may have its address.
    pub(crate) problem: Option<String>,
}

#[derive(Clone, Copy, Debug, Eq, PartialEq)]
pub(crate) enum Role {
    Primary,
    Replica,
    /// An arbiter, or a dead primary that a replica has replaced.
    WithoutData,
}

impl Deployment {
    /// Queries the server at `address`, and in cluster mode every member.
    pub(crate) async fn find(access: &Access, address: &Address) -> Result<Self, String> {
        let failed = |failure| format!("{address}: {failure}");
        let mut client = Client::connect(access, address).await.map_err(failed)?;
        let info = client.info(&["INFO"]).await.map_err(failed)?;
        let is_cluster = is_in_cluster(&mut client, &info).await;
        match is_cluster.map_err(|error| failed(error.into()))? {
            true => survey(access, address).await.map(Self::Cluster),
            false => Ok(Self::Standalone(address.clone(), info)),
        }
    }

    /// Returns the members of a cluster, or a standalone server and its connected replicas.
    pub(crate) async fn servers(&self, access: &Access) -> Vec<Server> {
        let (address, own) = match self {
            Self::Cluster(cluster) => return cluster.nodes().iter().map(Server::from).collect(),
            Self::Standalone(address, info) => (address, info),
        };
        let replica = async |address: Address| {
            let problem = match info(access, &address).await {
                Ok(info) if is_replica(&info) && has_same_history(&info, own) => None,
                Ok(_) => Some("the server at this address is not a synchronized replica".into()),
                Err(failure) => Some(failure.to_string()),
            };
            Server {
                address,
                id: None,
                announced: None,
                role: Role::Replica,
                problem,
            }
        };
        let mut servers = vec![Server {
            address: address.clone(),
            id: None,
            announced: None,
            role: if is_replica(own) {
                Role::Replica
            } else {
                Role::Primary
            },
            problem: None,
        }];
        servers.extend(join_all(replicas(address, own).into_iter().map(replica)).await);
        servers
    }

    /// Returns `true` for a standalone server that replicates another.
    pub(crate) fn is_replica(&self) -> bool {
        matches!(self, Self::Standalone(_, info) if is_replica(info))
    }
}

impl Server {
    /// Connects to this server. If the operator's address now leads to another member, as that of a
    /// load balancer does, uses the announced one.
    pub(crate) async fn connect(&self, access: &Access) -> Result<Client, Failure> {
        let connect = async |address| {
            let mut client = Client::connect(access, address).await?;
            if let Some(id) = self.id {
                client.check_identity(id).await?;
            }
            Ok(client)
        };
        match (connect(&self.address).await, &self.announced) {
            (Err(failure @ Failure::Unreachable(_)), Some(other)) if *other != self.address => {
                connect(other).await.map_err(|_| failure)
            }
            (result, _) => result,
        }
    }
}

impl From<&Node> for Server {
    fn from(node: &Node) -> Self {
        Self {
            address: (&node.address).into(),
            id: Some(node.id),
            announced: Some(node.announced().into()),
            role: match node.primary {
                Some(_) => Role::Replica,
                None if node.is_arbiter() => Role::WithoutData,
                None if node.is_up() || !node.slots.is_empty() => Role::Primary,
                None => Role::WithoutData,
            },
            problem: match &node.state {
                State::Up => None,
                State::Unreachable(error) => Some(error.to_string()),
                State::Down => Some("the node is down".into()),
                _ => Some("the node has left the cluster".into()),
            },
        }
    }
}

async fn info(access: &Access, address: &Address) -> Result<Info, Failure> {
    Client::connect(access, address)
        .await?
        .info(&["INFO"])
        .await
}

fn is_replica(info: &Info) -> bool {
    matches!(info.get("role"), Some("slave" | "replica"))
}

fn has_same_history(one: &Info, other: &Info) -> bool {
    let [one, other] = [one, other].map(|info| info.get("master_replid"));
    one.is_some() && one == other
}

/// Returns the addresses of the replicas that the server at `primary` lists in `info`.
fn replicas(primary: &Address, info: &Info) -> Vec<Address> {
    let address = |value: &str| {
        // A tool that reads the replication stream announces port 0.
        let port = Info::subfield(value, "port")?
            .parse()
            .ok()
            .filter(|port| *port != 0)?;
        let host = Info::subfield(value, "ip")?;
        Some(primary.resolve_announced(host, port))
    };
    info.replicas()
        .filter_map(address)
        .take(REPLICAS_MAX)
        .collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn replicas_of_a_standalone_server_exclude_tools_and_resolve_loopback_to_its_host() {
        let info = Info::new(
            "slave_priority:100\r\nslave0:ip=127.0.0.1,port=7001,state=online\r\n\
             slave1:ip=10.0.0.2,port=0,state=online\r\nslave2:ip=10.0.0.3,port=7002,state=online",
        );
        let found = replicas(&"db1:7000".parse().unwrap(), &info);
        let found = Vec::from_iter(found.iter().map(ToString::to_string));
        assert_eq!(found, ["db1:7001", "10.0.0.3:7002"]);
    }
}
