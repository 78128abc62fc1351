//! Remedies for a refused login or a failed TLS handshake, which name the options to change.

use super::Endpoint;

/// The way in which a connection's user, password and TLS settings were specified.
#[derive(Clone, Debug, Default)]
pub(super) struct Advice {
    user: Option<String>,
    /// Whether the options are those for the source of an import, such as `--from-user`.
    is_source: bool,
    is_user_in_url: bool,
    is_password_in_url: bool,
    has_tls: bool,
    has_certificate: bool,
}

impl Advice {
    pub(super) const fn for_target(
        endpoint: &Endpoint,
        user: Option<String>,
        has_tls: bool,
        has_certificate: bool,
    ) -> Self {
        Self {
            user,
            is_source: false,
            is_user_in_url: endpoint.user.is_some(),
            is_password_in_url: endpoint.password.is_some(),
            has_tls,
            has_certificate,
        }
    }

    pub(super) fn for_source(
        endpoint: &Endpoint,
        user: Option<String>,
        has_tls: bool,
        has_certificate: bool,
    ) -> Self {
        Self {
            is_source: true,
            ..Self::for_target(endpoint, user, has_tls, has_certificate)
        }
    }

    /// Returns the remedy for `WRONGPASS`.
    pub(super) fn refused_login(&self) -> String {
        format!(
            "the login of user '{}' was refused. {}",
            self.user(),
            self.remedy()
        )
    }

    /// Returns the remedy for `NOAUTH`.
    pub(super) fn missing_password(&self) -> String {
        format!(
            "no password was given for user '{}'. {}",
            self.user(),
            self.remedy()
        )
    }

    /// Explains a connection that failed before its first reply.
    pub(super) fn explain_hang_up(&self, reason: &str) -> String {
        let prefix = self.prefix();
        match (self.has_tls, self.has_certificate) {
            (false, _) => format!("{reason}. If the port uses TLS, add {prefix}tls"),
            (true, false) => format!(
                "{reason}. If the node requires a client certificate, add {prefix}cert and \
                 {prefix}key"
            ),
            (true, true) if is_alert(reason) => format!("{reason}. Check {prefix}cert"),
            (true, true) => reason.to_owned(),
        }
    }

    /// Explains a failed TLS handshake. Before TLS 1.3, it includes the client's certificate.
    pub(super) fn explain_handshake(&self, reason: &str) -> String {
        match reason {
            _ if is_alert(reason) => self.explain_hang_up(reason),
            _ if reason.contains("not valid for name") => format!(
                "{reason}. Connect to a name that the certificate has, or add --no-verify-hostname"
            ),
            _ if reason.contains("trusted") => {
                format!("{reason}. Specify the CA with {}cacert", self.prefix())
            }
            _ => reason.to_owned(),
        }
    }

    fn remedy(&self) -> String {
        let password = match self.is_source {
            _ if self.is_password_in_url => "in the URL",
            true => "with SHOAL_FROM_PASS or --from-pass",
            false => "with REDISCLI_AUTH or --pass",
        };
        let user = match self.is_user_in_url {
            true => "in the URL".to_owned(),
            false => format!("with {}user", self.prefix()),
        };
        format!("Set the password {password}, and the user {user}")
    }

    fn user(&self) -> String {
        let user = self.user.as_deref().unwrap_or("default");
        user.escape_debug().to_string()
    }

    const fn prefix(&self) -> &'static str {
        if self.is_source { "--from-" } else { "--" }
    }
}

/// Returns `true` if `reason` is the text of rustls for an alert from the server.
fn is_alert(reason: &str) -> bool {
    reason.contains("received fatal alert")
}
