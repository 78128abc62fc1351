//! What a client shows to be let in: a password, certificates. The options have the names that redis-cli gives them.

use clap::Args;
use shoal_config::{Config, SetContext};
use shoal_platform::tls::Contexts;
use tokio_rustls::TlsConnector;

/// Where redis-cli looks for a password that is not on the command line, where other users of the machine could read it.
const PASSWORD: &str = "REDISCLI_AUTH";

/// How to log in, as options of the command line.
#[derive(Clone, Debug, Default, Args)]
pub(crate) struct Login {
    /// The nodes' password. Better put it into the environment as REDISCLI_AUTH: command lines can be read by others.
    #[arg(short = 'a', long = "pass", value_name = "PASSWORD")]
    password: Option<String>,
    /// The user whose password it is [default: default].
    #[arg(long, value_name = "NAME")]
    user: Option<String>,
    /// Connect with TLS.
    #[arg(long, requires = "cacert")]
    tls: bool,
    /// Certificates of the authority that signed those of the nodes.
    #[arg(long, value_name = "FILE", requires = "tls")]
    cacert: Option<String>,
    /// Our own certificate, where nodes ask for one.
    #[arg(long, value_name = "FILE", requires = "key")]
    cert: Option<String>,
    /// Its key.
    #[arg(long, value_name = "FILE", requires = "cert")]
    key: Option<String>,
}

/// The same, made ready: files are read once, whatever number of nodes is asked.
#[derive(Clone, Default)]
pub(crate) struct Access {
    pub(super) user: Option<String>,
    pub(super) password: Option<String>,
    pub(super) connector: Option<TlsConnector>,
}

impl Access {
    /// The same for other nodes, which may know another user, another password, or no TLS.
    pub(crate) fn of_others(
        &self,
        user: Option<String>,
        password: Option<String>,
        tls: bool,
    ) -> Self {
        Self {
            user: user.or_else(|| self.user.clone()),
            password: password.or_else(|| self.password.clone()),
            connector: self.connector.clone().filter(|_| tls),
        }
    }

    /// Whether it opens what others may not know how to open.
    pub(crate) const fn is_secret(&self) -> bool {
        self.password.is_some() || self.connector.is_some()
    }

    /// How one node logs in at another (`MIGRATE`).
    pub(crate) fn auth_words(&self) -> Vec<String> {
        let words = match (&self.user, &self.password) {
            (_, None) => Vec::new(),
            (None, Some(password)) => vec!["AUTH", password],
            (Some(user), Some(password)) => vec!["AUTH2", user, password],
        };
        words.into_iter().map(Into::into).collect()
    }

    pub(crate) const fn has_tls(&self) -> bool {
        self.connector.is_some()
    }
}

impl Login {
    /// # Errors
    /// What is wrong with a file.
    pub(crate) fn prepare(&self) -> Result<Access, String> {
        let from_environment = || std::env::var(PASSWORD).ok().filter(|text| !text.is_empty());
        Ok(Access {
            user: self.user.clone(),
            password: self.password.clone().or_else(from_environment),
            connector: self.tls.then(|| self.connector()).transpose()?,
        })
    }

    fn connector(&self) -> Result<TlsConnector, String> {
        let files = [
            ("tls-ca-cert-file", &self.cacert),
            ("tls-client-cert-file", &self.cert),
            ("tls-client-key-file", &self.key),
        ];
        let given = files.iter().filter_map(|(name, path)| {
            let path = path.as_ref()?;
            Some((name.as_bytes(), path.as_bytes()))
        });
        let mut config = Config::new();
        config
            .update(&given.collect::<Vec<_>>(), SetContext::default())
            .map_err(|error| error.to_string())?;
        Contexts::connector(&config)
    }
}
