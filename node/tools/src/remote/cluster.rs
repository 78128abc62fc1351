//! The cluster client of the tools.

use std::io;

use shoal_client_tokio::{Address, Builder, Config, Error};

use super::{Access, Client};
use crate::extensions::extensions;

pub(crate) type Cluster = shoal_client_tokio::Client;

/// Connects to a cluster with the login and the TLS settings of the tools.
pub(crate) async fn connect_cluster(access: Access, config: Config) -> Result<Cluster, Error> {
    let connect = move |address: Address| {
        let access = access.clone();
        async move {
            let client = Client::connect(&access, &(&address).into()).await;
            client.map(Client::into_stream).map_err(io::Error::other)
        }
    };
    let builder = Builder::new(config).catalog(extensions().catalog());
    builder.connector(connect).connect().await
}
