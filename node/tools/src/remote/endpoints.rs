//! One argument that names several nodes of a cluster.

use std::fmt;
use std::str::FromStr;

use super::{Access, Address, Client, Endpoint, Failure};

/// One [`Endpoint`], or several addresses that are separated by commas.
#[derive(Clone, Debug)]
pub(crate) struct Endpoints(Vec<Endpoint>);

impl Endpoints {
    /// Returns the endpoint whose login applies to all.
    pub(crate) fn first(&self) -> &Endpoint {
        &self.0[0]
    }

    pub(crate) fn iter(&self) -> impl Iterator<Item = &Endpoint> {
        self.0.iter()
    }

    /// Returns the address of [`Self::choose_endpoint`].
    pub(crate) async fn choose(&self, access: &Access) -> &Address {
        &self.choose_endpoint(access).await.address
    }

    /// Returns the first endpoint whose node is up and has finished loading. If there is none,
    /// returns the very first, so that its use yields the error.
    pub(crate) async fn choose_endpoint(&self, access: &Access) -> &Endpoint {
        if self.0.len() > 1 {
            for endpoint in &self.0 {
                match ping(access, &endpoint.address).await {
                    Err(Failure::Unreachable(_)) => {}
                    Err(failure) if failure.is("LOADING") => {}
                    // The other nodes would refuse a wrong login too.
                    _ => return endpoint,
                }
            }
        }
        self.first()
    }
}

impl FromStr for Endpoints {
    type Err = String;

    fn from_str(text: &str) -> Result<Self, String> {
        // The password in a URL may contain a comma.
        let is_url = text.contains("://");
        let parts = text.split(|char| char == ',' && !is_url);
        parts.map(str::parse).collect::<Result<_, _>>().map(Self)
    }
}

impl fmt::Display for Endpoints {
    /// Shows only the addresses.
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let addresses = self.iter().map(|endpoint| endpoint.address.to_string());
        f.write_str(&Vec::from_iter(addresses).join(","))
    }
}

async fn ping(access: &Access, address: &Address) -> Result<(), Failure> {
    let mut client = Client::connect_without_setup(access, address).await?;
    client.query(&["PING"]).await.map(drop)
}
