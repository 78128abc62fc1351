//! The options for a source that is a Sentinel, and the logins that they result in.

use clap::Args;
use percent_encoding::{NON_ALPHANUMERIC, utf8_percent_encode};

use crate::remote::{Address, Endpoint, environment};

/// The environment variable that holds the password for the Sentinels.
const PASSWORD: &str = "SHOAL_SENTINEL_PASS";

#[derive(Clone, Args)]
#[command(next_help_heading = "Sentinel options")]
pub(crate) struct SentinelOptions {
    /// Name of the primary, if the source is a Sentinel [default: the only one that it monitors].
    #[arg(long, value_name = "NAME")]
    pub(super) master_name: Option<String>,
    /// Password for the Sentinels. Prefer the SHOAL_SENTINEL_PASS environment variable [default:
    /// the source's, or none].
    #[arg(long, value_name = "PASSWORD")]
    sentinel_pass: Option<String>,
    /// User name for the Sentinels [default: default].
    #[arg(long, value_name = "NAME")]
    sentinel_user: Option<String>,
}

impl SentinelOptions {
    /// Returns whether the command line has an option that only applies to a Sentinel.
    pub(crate) const fn is_given(&self) -> bool {
        self.master_name.is_some() || self.sentinel_pass.is_some() || self.sentinel_user.is_some()
    }

    pub(super) fn user(&self) -> &str {
        self.sentinel_user.as_deref().unwrap_or("default")
    }

    /// Returns the endpoints with which to try to log in to a Sentinel at `source`, in order.
    pub(super) fn endpoints(&self, source: &Endpoint, tls: bool) -> Result<Vec<Endpoint>, String> {
        let own = self.endpoint(&source.address, tls)?;
        Ok(
            match self.password().is_some() || self.sentinel_user.is_some() {
                true => vec![own],
                false => vec![source.clone(), own],
            },
        )
    }

    /// Returns the endpoint of a Sentinel, with only the login in these options.
    pub(super) fn endpoint(&self, address: &Address, tls: bool) -> Result<Endpoint, String> {
        let password = self.password();
        // A user without a password accepts any.
        let login = [self.user(), password.as_deref().unwrap_or("none")];
        let [user, secret] = login.map(|text| utf8_percent_encode(text, NON_ALPHANUMERIC));
        let scheme = if tls { "rediss" } else { "redis" };
        format!("{scheme}://{user}:{secret}@{address}").parse()
    }

    pub(super) fn password(&self) -> Option<String> {
        let password = self.sentinel_pass.clone().or_else(|| environment(PASSWORD));
        password.filter(|password| !password.is_empty())
    }
}
