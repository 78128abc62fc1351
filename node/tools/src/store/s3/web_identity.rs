//! Temporary credentials in exchange for a token file, such as Kubernetes gives to a service account.

use std::io;
use std::sync::{Mutex, MutexGuard, PoisonError};
use std::time::{Duration, Instant};

use jiff::Timestamp;
use rusty_s3::{Credentials, Method};
use shoal_platform::error_text;

use super::assumed_role::AssumedRole;
use super::environment::region;
use super::route::Route;
use super::xml;
use crate::remote::environment;

/// The pause after a failed renewal, during which the earlier credentials are used.
const RETRY_INTERVAL: Duration = Duration::from_secs(60);

pub(super) struct WebIdentity {
    endpoint: String,
    route: Route,
    role: String,
    token_file: String,
    /// The credentials, and the time at which to renew them.
    current: Mutex<Option<(Credentials, Instant)>>,
}

impl WebIdentity {
    pub(super) fn from_environment() -> Result<Option<Self>, String> {
        let amazon = || Some(format!("https://sts.{}.amazonaws.com", region()?));
        let endpoint =
            environment("AWS_ENDPOINT_URL_STS").or_else(|| environment("AWS_ENDPOINT_URL"));
        let (Some(endpoint), Some(role), Some(token_file)) = (
            endpoint.or_else(amazon),
            environment("AWS_ROLE_ARN"),
            environment("AWS_WEB_IDENTITY_TOKEN_FILE"),
        ) else {
            return Ok(None);
        };
        Ok(Some(Self {
            route: Route::to(&endpoint)?,
            endpoint,
            role,
            token_file,
            current: Mutex::default(),
        }))
    }

    /// Returns the credentials, and renews them after half of their lifetime.
    pub(super) fn credentials(&self) -> io::Result<Credentials> {
        let mut current = self.current();
        let valid = match current.take() {
            Some(fresh) if Instant::now() < fresh.1 => fresh,
            Some((old, _)) => self
                .assume_role()
                .unwrap_or_else(|_| (old, Instant::now() + RETRY_INTERVAL)),
            None => self.assume_role().map_err(|error| {
                // Other kinds would be taken for statements about an object.
                let kind = match error.kind() {
                    io::ErrorKind::Other => io::ErrorKind::Other,
                    _ => io::ErrorKind::PermissionDenied,
                };
                io::Error::new(
                    kind,
                    format!("cannot assume the role {}: {error}", self.role),
                )
            })?,
        };
        Ok(current.insert(valid).0.clone())
    }

    /// Discards the credentials, because the store has refused them.
    pub(super) fn forget(&self) {
        *self.current() = None;
    }

    fn current(&self) -> MutexGuard<'_, Option<(Credentials, Instant)>> {
        self.current.lock().unwrap_or_else(PoisonError::into_inner)
    }

    fn assume_role(&self) -> io::Result<(Credentials, Instant)> {
        let token = std::fs::read_to_string(&self.token_file).map_err(|error| {
            io::Error::new(
                error.kind(),
                format!("{}: {}", self.token_file, error_text(&error)),
            )
        })?;
        let session = environment("AWS_ROLE_SESSION_NAME");
        let sent = self.route.agent.post(&self.endpoint).send_form([
            ("Action", "AssumeRoleWithWebIdentity"),
            ("Version", "2011-06-15"),
            ("RoleArn", &self.role),
            ("RoleSessionName", session.as_deref().unwrap_or("shoal")),
            ("WebIdentityToken", token.trim()),
        ]);
        let reply = self.route.read("the token service", sent)?;
        let reply = self.route.check(Method::Post, reply)?;
        let role = AssumedRole::parse(reply.body())?;
        let expiry = role
            .expiration
            .parse::<Timestamp>()
            .map_err(|_| xml::missing("valid Expiration"))?;
        let lifetime =
            Duration::try_from(expiry.duration_since(Timestamp::now())).unwrap_or_default();
        let credentials = Credentials::new_with_token(role.id, role.secret, role.token);
        Ok((credentials, Instant::now() + lifetime / 2))
    }
}
