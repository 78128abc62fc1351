//! `shoal doctor --compare`: has each primary compare its data with its replicas', and waits.

use futures_util::future::join_all;
use shoal_observer::{Node, Role};

use crate::remote::{Access, Address, Client, Comparison, Watcher};

/// The result for one shard.
pub(super) struct Outcome {
    pub(super) primary: String,
    /// The number of equal copies, or the reason why they are not known to be equal.
    pub(super) copies: Result<u64, String>,
}

/// Compares the copies of every shard. `progress` gets the address of each primary
/// that takes long.
pub(super) async fn run(watcher: &Watcher, progress: impl Fn(&str)) -> Vec<Outcome> {
    let nodes = watcher.nodes().nodes;
    let copies = |primary: &Node| {
        let replicas = nodes
            .iter()
            .filter(|node| node.primary.as_ref() == Some(&primary.id));
        1 + replicas.count() as u64
    };
    let primaries = nodes
        .iter()
        .filter(|node| node.role == Role::Primary && (copies(node) > 1 || !node.slots.is_empty()));
    let outcomes = primaries.map(async |node| {
        let address = &node.address;
        Outcome {
            primary: address.clone(),
            copies: compare(&watcher.access, address, copies(node), || progress(address)).await,
        }
    });
    join_all(outcomes).await
}

/// Returns the number of equal copies, which is at least `listed`.
async fn compare(
    access: &Access,
    primary: &str,
    listed: u64,
    progress: impl Fn(),
) -> Result<u64, String> {
    let address: Address = primary.parse()?;
    let comparison = async {
        let mut client = Client::connect(access, &address).await?;
        Comparison::run(&mut client, progress).await
    };
    match comparison.await.map_err(|failure| failure.to_string())? {
        Comparison::Equal { copies, expected } => match listed.max(expected) {
            all if copies < all => Err(format!("only {copies} of the {all} have taken part")),
            _ => Ok(copies),
        },
        Comparison::Undecided => Err("its replicas have changed, or have declined".into()),
        Comparison::ReplicaDiffers | Comparison::Disputed => Err("they differ".into()),
    }
}
