//! Finds the Sentinels of a source, from the address of one of them or of a server that they monitor.

use std::time::Duration;

use shoal_resp::Frame;
use tokio::time::{Instant, timeout_at};

use super::{SentinelOptions, Sentinels, choose_name, master_names};
use crate::remote::{Access, Address, Client, Endpoint, Failure, field, text_of};

/// The channel on which each Sentinel announces itself to each server, every two seconds.
const HELLO_CHANNEL: &str = "__sentinel__:hello";
const HELLO_TIMEOUT: Duration = Duration::from_secs(5);

pub(crate) struct Lookup<'a> {
    pub(crate) options: &'a SentinelOptions,
    pub(crate) source: &'a Endpoint,
    /// The login for the data servers.
    pub(crate) access: &'a Access,
    /// Loads the credentials for an endpoint.
    pub(crate) prepare: &'a dyn Fn(&Endpoint) -> Result<Access, String>,
}

impl Lookup<'_> {
    /// Returns the Sentinels if the source is one, or if they monitor it. Passes a warning to `warn`
    /// if the source seems to have Sentinels that cannot be used.
    pub(crate) async fn any(&self, warn: impl Fn(&str)) -> Result<Option<Sentinels>, String> {
        let named = self.named().await;
        if !matches!(named, Ok(Some(_))) {
            match self.monitoring().await {
                Ok(None) => {}
                Ok(found) => return Ok(found),
                Err(why) => warn(&format!(
                    "Cannot use the Sentinels that may monitor {}: {why}. To follow their \
                     failovers, name a Sentinel as the source. They list this command as a replica \
                     with port 0 until SENTINEL RESET",
                    self.source.address
                )),
            }
        }
        named
    }

    /// Returns the Sentinels if the source is one, and `None` for any other server.
    pub(crate) async fn named(&self) -> Result<Option<Sentinels>, String> {
        let Self {
            options,
            source,
            access,
            prepare,
        } = self;
        let (seed, mut failure) = (&source.address, None);
        let endpoints = options.endpoints(source, access.has_tls())?;
        for (attempt, endpoint) in endpoints.into_iter().enumerate() {
            let access = prepare(&endpoint)?;
            let names = async { master_names(&mut Client::connect(&access, seed).await?).await };
            match names.await {
                Ok(Some(names)) => {
                    let has_password = attempt == 0 && access.passwords().next().is_some();
                    let name = choose_name(seed, options.master_name.as_ref(), &names)?;
                    return Ok(Some(Sentinels::new(access, has_password, name, seed).await));
                }
                Ok(None) => failure = None,
                Err(error) if error.is("WRONGPASS") => {
                    failure = Some(error);
                    continue;
                }
                Err(error) => failure = Some(error),
            }
            break;
        }
        match failure {
            _ if !options.is_given() => Ok(None),
            // The advice in such a failure names the options of the data servers.
            Some(failure) if failure.is("WRONGPASS") || failure.is("NOAUTH") => Err(format!(
                "The Sentinel {seed} refused the login of user '{}'. Check --sentinel-user, and \
                 --sentinel-pass or SHOAL_SENTINEL_PASS",
                options.user().escape_debug()
            )),
            Some(failure) => Err(format!("Cannot query the Sentinel {seed}: {failure}")),
            None => Err(format!(
                "The source {seed} is not a Sentinel. Name a Sentinel, or omit the Sentinel options"
            )),
        }
    }

    /// Returns the Sentinels that announce themselves to the source, if it is a standalone server.
    pub(crate) async fn monitoring(&self) -> Result<Option<Sentinels>, String> {
        let (mut client, run_id) = match self.subscribe().await {
            Ok(Some(subscribed)) => subscribed,
            Ok(None) => return Ok(None),
            Err(failure) => return Err(failure.to_string()),
        };
        let (deadline, mut why) = (
            Instant::now() + HELLO_TIMEOUT,
            "none has announced itself".into(),
        );
        while Instant::now() < deadline
            && let Ok(Ok(messages)) = timeout_at(deadline, client.exchange(&[], 1)).await
        {
            if let Some((address, name)) = messages.first().and_then(parse_hello) {
                match self.join(&address, name, &run_id).await {
                    Ok(sentinels) => return Ok(Some(sentinels)),
                    Err(error) => why = format!("{address}: {error}"),
                }
            }
        }
        Err(why)
    }

    /// Subscribes to the announcements if any other client has. Also returns the source's run ID.
    async fn subscribe(&self) -> Result<Option<(Client, String)>, Failure> {
        // The caller's own connection reports a source that is unreachable or refuses the login.
        let Ok(mut client) = Client::connect(self.access, &self.source.address).await else {
            return Ok(None);
        };
        let info = client.info(&["INFO"]).await.unwrap_or_default();
        if info.get("cluster_enabled") == Some("1") || info.number("pubsub_channels") < Some(1_u64)
        {
            return Ok(None);
        }
        let counts = client
            .query_frame(&["PUBSUB", "NUMSUB", HELLO_CHANNEL])
            .await?;
        let (Some([_, Frame::Integer(1..)]), Some(run_id)) =
            (counts.as_items(), info.get("run_id"))
        else {
            return Ok(None);
        };
        client.query(&["SUBSCRIBE", HELLO_CHANNEL]).await?;
        Ok(Some((client, run_id.into())))
    }

    /// Returns the Sentinels around an announced one, if they lead to a reachable primary.
    ///
    /// Any client can publish an announcement. The Sentinel therefore does not get the source's
    /// login, and must know the source's `run_id`, which needs the permission for `INFO`.
    async fn join(
        &self,
        address: &Address,
        name: String,
        run_id: &str,
    ) -> Result<Sentinels, String> {
        let access = (self.prepare)(&self.options.endpoint(address, self.access.has_tls())?)?;
        let servers = async {
            let mut client = Client::connect(&access, address).await?;
            let primary = client.query_frame(&["SENTINEL", "MASTER", &name]).await?;
            Ok((
                primary,
                client.query_frame(&["SENTINEL", "REPLICAS", &name]).await?,
            ))
        };
        let (primary, replicas) = servers.await.map_err(|failure: Failure| {
            match failure.is("WRONGPASS") || failure.is("NOAUTH") {
                true => "the login needs --sentinel-pass, and maybe --sentinel-user".into(),
                false => failure.to_string(),
            }
        })?;
        let mut servers = replicas.as_items().into_iter().flatten().chain([&primary]);
        if !servers.any(|it| field(it, "runid").is_some_and(|it| text_of(it) == run_id)) {
            return Err("it does not list this server".into());
        }
        let name = choose_name(address, self.options.master_name.as_ref(), &[name])?;
        let mut sentinels =
            Sentinels::new(access, self.options.password().is_some(), name, address).await;
        let primary = sentinels.confirmed_primary().await?;
        match Client::connect(self.access, &primary).await {
            Ok(_) => Ok(sentinels),
            Err(failure) => Err(format!(
                "cannot connect to its primary {primary}: {failure}"
            )),
        }
    }
}

/// Returns the Sentinel and the master name in a message `host,port,id,epoch,name,...`.
fn parse_hello(message: &Frame) -> Option<(Address, String)> {
    let text = text_of(message.as_items()?.get(2)?);
    let mut fields = text.split(',');
    let is_plain = |it: char| it.is_ascii_alphanumeric() || ".:-_".contains(it);
    let host = fields.next().filter(|it| it.chars().all(is_plain))?.into();
    let port = fields.next()?.parse().ok()?;
    Some((Address { host, port }, fields.nth(2)?.into()))
}
