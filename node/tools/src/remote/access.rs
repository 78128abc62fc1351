//! Client credentials: a password and TLS certificates. The options are named as in redis-cli.

use clap::Args;
use shoal_config::{Config, SetContext};
use shoal_platform::tls::Contexts;
use tokio_rustls::TlsConnector;

use super::Endpoint;

/// The environment variable that holds the password, as in redis-cli. It is safer than `-a`,
/// because other users can read a process's command line.
const PASSWORD: &str = "REDISCLI_AUTH";
/// The environment variable that holds the password for the source of an import.
const SOURCE_PASSWORD: &str = "SHOAL_FROM_PASS";
/// The places where Debian, Fedora, and Alpine or macOS keep the system's CA certificates.
const CA_BUNDLES: [&str; 3] = [
    "/etc/ssl/certs/ca-certificates.crt",
    "/etc/pki/tls/certs/ca-bundle.crt",
    "/etc/ssl/cert.pem",
];

/// The command-line options for authentication and TLS.
#[derive(Clone, Default, Args)]
#[command(next_help_heading = "Connection options")]
pub(crate) struct Login {
    /// Password for the nodes. Prefer the REDISCLI_AUTH environment variable, because other users
    /// can read command lines.
    #[arg(short = 'a', long = "pass", value_name = "PASSWORD")]
    password: Option<String>,
    /// ACL user name [default: default].
    #[arg(long, value_name = "NAME")]
    user: Option<String>,
    /// Connect with TLS.
    #[arg(long)]
    tls: bool,
    /// CA certificates for verifying the nodes [default: those of the system, in which case a
    /// node's certificate must also match its host name].
    #[arg(long, value_name = "FILE")]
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

/// The options for the source of an import, where they differ from those of the target.
#[derive(Clone, Default, Args)]
#[command(next_help_heading = "Source options")]
pub(crate) struct SourceLogin {
    /// Password for the source, or '' for none. Prefer the SHOAL_FROM_PASS environment variable
    /// [default: the target's, unless only the target uses TLS].
    #[arg(long, value_name = "PASSWORD")]
    from_pass: Option<String>,
    /// User name for the source [default: the target's].
    #[arg(long, value_name = "NAME")]
    from_user: Option<String>,
    /// Connect to the source with TLS.
    #[arg(long)]
    from_tls: bool,
    /// CA certificates for verifying the source [default: the target's].
    #[arg(long, value_name = "FILE")]
    from_cacert: Option<String>,
    /// Client certificate for the source [default: the target's].
    #[arg(long, value_name = "FILE", requires = "from_key")]
    from_cert: Option<String>,
    /// Private key of that client certificate.
    #[arg(long, value_name = "FILE", requires = "from_cert")]
    from_key: Option<String>,
}

impl std::fmt::Debug for SourceLogin {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("SourceLogin")
            .field("from_user", &self.from_user)
            .field("from_tls", &self.from_tls)
            .finish_non_exhaustive()
    }
}

impl SourceLogin {
    /// Loads the credentials for `source`. The options in `login`, which are for `target`, provide
    /// the defaults.
    pub(crate) fn prepare(
        &self,
        source: &Endpoint,
        login: &Login,
        target: &Endpoint,
    ) -> Result<Access, String> {
        let tls = self.from_tls || source.tls;
        if !tls && (self.from_cacert.is_some() || self.from_cert.is_some()) {
            return Err(
                "Certificates for the source need TLS. Add --from-tls, or use a rediss:// URL"
                    .into(),
            );
        }
        // A login that the target receives encrypted is never sent in clear text.
        let is_downgrade = !tls && (login.tls || target.tls);
        let inherits_login = source.password.is_none() && !is_downgrade;
        let inherited = |value: Option<String>| value.filter(|_| inherits_login);
        let password = (source.password.clone().or(self.from_pass.clone()))
            .or_else(|| environment(SOURCE_PASSWORD))
            .or_else(|| inherited(login.password.clone().or_else(|| environment(PASSWORD))));
        let user = source.user.clone().or(self.from_user.clone());
        let certificates = Login {
            cacert: self.from_cacert.clone().or(login.cacert.clone()),
            cert: self.from_cert.clone().or(login.cert.clone()),
            key: self.from_key.clone().or(login.key.clone()),
            ..Login::default()
        };
        Ok(Access {
            user: user.or_else(|| inherited(login.user.clone())),
            password: password.filter(|password| !password.is_empty()),
            connector: tls.then(|| certificates.connector()).transpose()?,
            setup: None,
            is_source: true,
        })
    }
}

fn environment(name: &str) -> Option<String> {
    std::env::var(name).ok().filter(|text| !text.is_empty())
}

/// The user name, password and TLS configuration loaded from a [`Login`]. All connections share
/// them, so certificate files are read only once.
#[derive(Clone, Default)]
pub(crate) struct Access {
    pub(super) user: Option<String>,
    pub(super) password: Option<String>,
    pub(super) connector: Option<TlsConnector>,
    /// A command that is sent on each new connection. An error reply to it is ignored.
    pub(super) setup: Option<&'static [&'static str]>,
    /// Whether the server is the source of an import, which needs no `CLIENT CAPA cluster`.
    pub(super) is_source: bool,
}

impl Access {
    /// Returns a copy whose connections start by sending `command`.
    pub(crate) fn with_setup(&self, command: &'static [&'static str]) -> Self {
        Self {
            setup: Some(command),
            ..self.clone()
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
    /// Loads the credentials for `endpoint`, whose URL overrides the options. Fails if a
    /// certificate or key file is unreadable or invalid.
    pub(crate) fn prepare(&self, endpoint: &Endpoint) -> Result<Access, String> {
        let password = endpoint.password.as_ref().or(self.password.as_ref());
        let tls = self.tls || endpoint.tls;
        if self.cacert.is_some() && !tls {
            return Err("A CA certificate needs TLS. Add --tls, or use a rediss:// URL".into());
        }
        Ok(Access {
            user: endpoint.user.clone().or_else(|| self.user.clone()),
            password: password.cloned().or_else(|| environment(PASSWORD)),
            connector: tls.then(|| self.connector()).transpose()?,
            setup: None,
            is_source: false,
        })
    }

    fn connector(&self) -> Result<TlsConnector, String> {
        let system = CA_BUNDLES
            .iter()
            .find(|it| std::path::Path::new(it).exists());
        let cacert = self.cacert.clone().or(std::env::var("SSL_CERT_FILE").ok());
        let cacert = cacert.or(system.map(ToString::to_string));
        if cacert.is_none() {
            return Err("The system has no CA certificates. Specify them with --cacert".into());
        }
        let files = [
            ("tls-ca-cert-file", &cacert),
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
        match self.cacert {
            Some(_) => Contexts::connector(&config),
            // Anyone can obtain a certificate for some host name from the system's CAs.
            None => Contexts::connector_checking_names(&config),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn target_login() -> Login {
        Login {
            user: Some("admin".into()),
            password: Some("target-secret".into()),
            ..Login::default()
        }
    }

    fn source_options(password: Option<&str>) -> SourceLogin {
        SourceLogin {
            from_pass: password.map(Into::into),
            ..SourceLogin::default()
        }
    }

    #[test]
    fn source_inherits_the_login_unless_it_has_its_own_or_lacks_the_tls_of_the_target() {
        for (source, from_pass, target, expected) in [
            ("old", None, "new", "AUTH2 admin target-secret"),
            ("old", Some("own"), "new", "AUTH2 admin own"),
            ("old", Some(""), "new", ""),
            ("redis://own@old", None, "new", "AUTH own"),
            ("old", None, "rediss://new", ""),
            ("old", Some("own"), "rediss://new", "AUTH own"),
        ] {
            let (source, target) = (source.parse().unwrap(), target.parse().unwrap());
            let access = source_options(from_pass).prepare(&source, &target_login(), &target);
            assert_eq!(access.unwrap().auth_args().join(" "), expected);
        }
    }

    #[test]
    fn debug_output_has_no_password() {
        let endpoint: Endpoint = "redis://user:url-secret@db1".parse().unwrap();
        let all = (target_login(), source_options(Some("secret")), endpoint);
        assert!(!format!("{all:?}").contains("secret"));
    }
}
