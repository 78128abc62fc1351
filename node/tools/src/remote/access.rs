//! Client credentials: a password and TLS certificates. The options are named as in redis-cli.

use std::path::Path;
use std::sync::Arc;

use clap::Args;
use shoal_acl::NodeLogin;
use tokio_rustls::TlsConnector;

use super::Endpoint;
use super::advice::Advice;
use super::certificates::{Certificates, Files};

/// The environment variable that holds the password, as in redis-cli. It is safer than `-a`,
/// because other users can read a process's command line.
pub(crate) const PASSWORD: &str = "REDISCLI_AUTH";
/// The environment variable that holds the password to try if a node refuses the first.
pub(crate) const OTHER_PASSWORD: &str = "SHOAL_OTHER_PASS";
/// The environment variable that holds the `cluster-auth-secret` of a managed cluster.
pub(crate) const CLUSTER_SECRET: &str = "SHOAL_CLUSTER_SECRET";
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
    /// CA certificates for verifying the nodes [default: those of the system].
    #[arg(long, value_name = "FILE")]
    cacert: Option<String>,
    /// Accept a certificate of the given CA for any host. Otherwise it must be valid for the node's
    /// address, or for the first host on the command line.
    #[arg(long)]
    no_verify_hostname: bool,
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

/// The login and the TLS options for the source of an import.
#[derive(Clone, Default, Args)]
#[command(next_help_heading = "Source options")]
pub(crate) struct SourceLogin {
    /// Password for the source, which never gets the target's. Prefer the SHOAL_FROM_PASS
    /// environment variable.
    #[arg(long, value_name = "PASSWORD")]
    from_pass: Option<String>,
    /// User name for the source [default: default].
    #[arg(long, value_name = "NAME")]
    from_user: Option<String>,
    /// Connect to the source with TLS.
    #[arg(long)]
    from_tls: bool,
    /// CA certificates for verifying the source [default: the target's].
    #[arg(long, value_name = "FILE")]
    from_cacert: Option<String>,
    /// Client certificate, for a source that requires one.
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
    /// Loads the credentials for `source`. Of the `target`'s options, only the CA certificates
    /// apply, because they are never sent.
    pub(crate) fn prepare(&self, source: &Endpoint, target: &Login) -> Result<Access, String> {
        let tls = self.from_tls || source.tls;
        if !tls && (self.from_cacert.is_some() || self.from_cert.is_some()) {
            return Err(
                "Certificates for the source need TLS. Add --from-tls, or use a rediss:// URL"
                    .into(),
            );
        }
        let password = (source.password.clone().or(self.from_pass.clone()))
            .or_else(|| environment(SOURCE_PASSWORD));
        let user = source.user.clone().or(self.from_user.clone());
        let certificates = Login {
            no_verify_hostname: target.no_verify_hostname,
            cacert: self.from_cacert.clone().or(target.cacert.clone()),
            cert: self.from_cert.clone(),
            key: self.from_key.clone(),
            ..Login::default()
        };
        Ok(Access {
            advice: Advice::for_source(source, user.clone(), tls, certificates.cert.is_some()),
            user,
            password: password.filter(|password| !password.is_empty()),
            other_passwords: Vec::new(),
            node_logins: Vec::new(),
            certificates: tls
                .then(|| certificates.load_certificates(source))
                .transpose()?,
            is_source: true,
        })
    }
}

/// Returns the value of an environment variable, unless it is empty.
pub(crate) fn environment(name: &str) -> Option<String> {
    std::env::var(name).ok().filter(|text| !text.is_empty())
}

/// Returns the path of the system's CA certificates.
pub(crate) fn system_ca_file() -> Option<String> {
    let bundle = CA_BUNDLES.into_iter().find(|it| Path::new(it).exists());
    environment("SSL_CERT_FILE").or(bundle.map(Into::into))
}

/// The user name, password and TLS configuration loaded from a [`Login`]. All connections share
/// them, so certificate files are read again only after a change.
#[derive(Clone, Default)]
pub(crate) struct Access {
    pub(super) user: Option<String>,
    pub(super) password: Option<String>,
    /// The passwords to try, in order, on a node that refuses `password`.
    other_passwords: Vec<String>,
    /// The logins as `shoal-node` to try, in order. With any, the passwords are used only on nodes
    /// that are not managed.
    pub(super) node_logins: Vec<NodeLogin>,
    certificates: Option<Arc<Certificates>>,
    pub(super) advice: Advice,
    /// Whether the server is the source of an import, which needs no `CLIENT CAPA cluster`.
    pub(super) is_source: bool,
}

impl Access {
    /// Adds a password to try on a node that refuses the earlier ones.
    pub(crate) fn with_other_password(mut self, password: Option<String>) -> Self {
        let is_new = |new: &String| self.passwords().all(|known| known != new);
        let password = password.filter(is_new);
        self.other_passwords.extend(password);
        self
    }

    /// Returns the passwords in the order in which they are tried.
    pub(crate) fn passwords(&self) -> impl Iterator<Item = &str> {
        let all = self.password.iter().chain(&self.other_passwords);
        all.map(String::as_str)
    }

    /// Returns the ACL user that connections run as. Without a password, they do not log in.
    pub(crate) fn user(&self) -> &str {
        let user = self.passwords().next().and(self.user.as_deref());
        user.unwrap_or("default")
    }

    /// Returns the user from the URL or the options, with or without a password.
    pub(crate) fn named_user(&self) -> Option<&str> {
        self.user.as_deref()
    }

    /// Returns whether connections to managed nodes run as `shoal-node` instead of [`Self::user`].
    pub(crate) const fn has_node_login(&self) -> bool {
        !self.node_logins.is_empty()
    }

    /// Returns the remedy for a `NOAUTH` error.
    pub(crate) fn missing_password_advice(&self) -> String {
        self.advice.missing_password()
    }

    /// Returns `true` if a password or TLS is configured, which indicates that the cluster
    /// restricts access. The dashboard uses this to decide whether viewing it requires an access
    /// token.
    pub(crate) const fn has_credentials(&self) -> bool {
        self.password.is_some() || self.has_node_login() || self.certificates.is_some()
    }

    /// Returns the `AUTH` or `AUTH2` arguments for `MIGRATE`.
    pub(crate) fn auth_args(&self) -> Vec<String> {
        let args = match (&self.user, &self.password) {
            // The source logs in as a node by itself.
            _ if self.has_node_login() => Vec::new(),
            (_, None) => Vec::new(),
            (None, Some(password)) => vec!["AUTH", password],
            (Some(user), Some(password)) => vec!["AUTH2", user, password],
        };
        args.into_iter().map(Into::into).collect()
    }

    pub(crate) fn connector(&self) -> Option<TlsConnector> {
        self.certificates.as_ref().map(|it| it.connector())
    }

    pub(crate) const fn has_tls(&self) -> bool {
        self.certificates.is_some()
    }
}

impl Login {
    /// Loads the credentials for `endpoint`, whose URL overrides the options. Fails if a
    /// certificate or key file is unreadable or invalid.
    pub(crate) fn prepare(&self, endpoint: &Endpoint) -> Result<Access, String> {
        self.prepare_with_secrets(endpoint, environment(CLUSTER_SECRET))
    }

    /// Like [`Self::prepare`], with these cluster secrets instead of the environment's.
    pub(crate) fn prepare_with_secrets(
        &self,
        endpoint: &Endpoint,
        secrets: impl IntoIterator<Item = impl AsRef<[u8]>>,
    ) -> Result<Access, String> {
        let password = self.explicit_password(endpoint);
        let tls = self.tls || endpoint.tls;
        if self.cacert.is_some() && !tls {
            return Err("A CA certificate needs TLS. Add --tls, or use a rediss:// URL".into());
        }
        let user = endpoint.user.clone().or_else(|| self.user.clone());
        let is_used = |secret: &[u8]| !secret.is_empty() && user.is_none() && password.is_none();
        let secrets = secrets.into_iter().filter(|it| is_used(it.as_ref()));
        Ok(Access {
            node_logins: secrets.map(|it| NodeLogin::new(it.as_ref())).collect(),
            advice: Advice::for_target(endpoint, user.clone(), tls, self.cert.is_some()),
            user,
            password: password.map(Into::into).or_else(|| environment(PASSWORD)),
            other_passwords: Vec::new(),
            certificates: tls.then(|| self.load_certificates(endpoint)).transpose()?,
            is_source: false,
        })
    }

    /// Returns the options that repeat this login without a URL, except for the password.
    pub(crate) fn to_args<'a>(&'a self, endpoint: &'a Endpoint) -> Vec<&'a str> {
        let values = [
            ("--user", endpoint.user.as_ref().or(self.user.as_ref())),
            ("--cacert", self.cacert.as_ref()),
            ("--cert", self.cert.as_ref()),
            ("--key", self.key.as_ref()),
        ];
        let given = values
            .into_iter()
            .filter_map(|(name, value)| Some([name, value?.as_str()]));
        let tls = (self.tls || endpoint.tls).then_some("--tls");
        let any_host = self.no_verify_hostname.then_some("--no-verify-hostname");
        let flags = tls.into_iter().chain(any_host);
        flags.chain(given.flatten()).collect()
    }

    /// Returns the password from the URL or the options, which override the environment.
    pub(crate) fn explicit_password<'a>(&'a self, endpoint: &'a Endpoint) -> Option<&'a str> {
        endpoint.password.as_deref().or(self.password.as_deref())
    }

    fn load_certificates(&self, first: &Endpoint) -> Result<Arc<Certificates>, String> {
        let cacert = self.cacert.clone().or_else(system_ca_file);
        if cacert.is_none() {
            return Err("The system has no CA certificates. Specify them with --cacert".into());
        }
        let files = [
            ("tls-ca-cert-file", &cacert),
            ("tls-client-cert-file", &self.cert),
            ("tls-client-key-file", &self.key),
        ];
        let given = files
            .into_iter()
            .filter_map(|(name, path)| Some((name, path.clone()?)));
        let files = Files {
            paths: given.collect(),
            // Anyone can obtain a certificate for some host name from the system's CAs.
            seed: (!self.no_verify_hostname || self.cacert.is_none())
                .then(|| first.address.host.clone()),
        };
        Certificates::load(files).map(Arc::new)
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
    fn source_gets_only_its_own_login() {
        for (source, from_pass, expected) in [
            ("old", None, ""),
            ("old", Some("own"), "AUTH own"),
            ("old", Some(""), ""),
            ("redis://own@old", None, "AUTH own"),
            ("redis://app:own@old", Some("other"), "AUTH2 app own"),
        ] {
            let source = source.parse().unwrap();
            let access = source_options(from_pass).prepare(&source, &target_login());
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
