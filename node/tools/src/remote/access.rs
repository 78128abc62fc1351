//! Client credentials: a password and TLS certificates. The options are named as in redis-cli.

use clap::Args;
use shoal_config::{Config, SetContext};
use shoal_platform::tls::Contexts;
use tokio_rustls::TlsConnector;

/// The environment variable that holds the password, as in redis-cli. It is safer than `-a`,
/// because other users can read a process's command line.
const PASSWORD: &str = "REDISCLI_AUTH";

/// The command-line options for authentication and TLS.
#[derive(Clone, Default, Args)]
pub(crate) struct Login {
    /// Password for the nodes. Prefer the REDISCLI_AUTH environment variable, because other users
    /// can read command lines.
    #[arg(short = 'a', long = "pass", value_name = "PASSWORD")]
    password: Option<String>,
    /// ACL user name [default: default].
    #[arg(long, value_name = "NAME")]
    user: Option<String>,
    /// Connect with TLS.
    #[arg(long, requires = "cacert")]
    tls: bool,
    /// CA certificates for verifying the nodes.
    #[arg(long, value_name = "FILE", requires = "tls")]
    cacert: Option<String>,
    /// Client certificate, for nodes that require one.
    #[arg(long, value_name = "FILE", requires = "key")]
    cert: Option<String>,
    /// Private key of the client certificate.
    #[arg(long, value_name = "FILE", requires = "cert")]
    key: Option<String>,
}

impl std::fmt::Debug for Login {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        // Keep the password out of logs.
        f.debug_struct("Login")
            .field("user", &self.user)
            .field("tls", &self.tls)
            .finish_non_exhaustive()
    }
}

/// The user name, password and TLS configuration loaded from a [`Login`]. All connections share
/// them, so certificate files are read only once.
#[derive(Clone, Default)]
pub(crate) struct Access {
    pub(super) user: Option<String>,
    pub(super) password: Option<String>,
    pub(super) connector: Option<TlsConnector>,
}

impl Access {
    /// Returns a copy of these credentials. `user` and `password` replace the existing values if
    /// they are `Some`. TLS is disabled if `tls` is `false`.
    pub(crate) fn with_overrides(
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

    /// Returns `true` if a password or TLS is configured, which indicates that the cluster
    /// restricts access. The dashboard uses this to decide whether viewing it requires an access
    /// token.
    pub(crate) const fn has_credentials(&self) -> bool {
        self.password.is_some() || self.connector.is_some()
    }

    /// Returns the `AUTH` or `AUTH2` arguments for `MIGRATE`.
    pub(crate) fn auth_args(&self) -> Vec<String> {
        let args = match (&self.user, &self.password) {
            (_, None) => Vec::new(),
            (None, Some(password)) => vec!["AUTH", password],
            (Some(user), Some(password)) => vec!["AUTH2", user, password],
        };
        args.into_iter().map(Into::into).collect()
    }

    pub(crate) const fn has_tls(&self) -> bool {
        self.connector.is_some()
    }
}

impl Login {
    /// Loads the credentials. Fails if a certificate or key file is unreadable or invalid.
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
