//! The options that a managed node needs, and the secrets of the cluster bus.

use core::net::IpAddr;

use shoal_acl::PasswordHash;
use shoal_config::{Config, options};
use shoal_record::Record;
use shoal_slots::ClusterAuth;

/// The minimum number of founders. They become the first voters.
const FOUNDERS_MIN: usize = 3;
/// The options whose values a managed node does not reveal.
const SECRETS: [&[u8]; 2] = [b"cluster-auth-secret", b"cluster-auth-other-secret"];
/// The start of a secret's fingerprint. The rest is the SHA-256 hash, in hexadecimal, of this text
/// and the secret. The hash of the secret alone would be the HMAC key of a long secret.
const FINGERPRINT: &[u8] = b"fingerprint:";
/// The reason why one of the [`unexpanded_secrets`] is refused.
pub const UNEXPANDED: &str = "a cluster-auth secret has the form of a variable, such as \
    ${NAME}, but variables are not expanded. Set the secret itself";

/// Checks that the options of self-management fit together.
///
/// # Errors
/// Returns a message that names the missing or conflicting option.
pub fn check_options(config: &Config) -> Result<(), String> {
    let founders = config.read(options::CLUSTER_FOUNDERS);
    if !config.read(options::CLUSTER_MANAGED) {
        return match (founders.is_empty(), config.read(options::CLUSTER_AUTOPILOT)) {
            (false, _) => Err("cluster-founders needs 'cluster-managed yes'".into()),
            (_, true) => Err("cluster-autopilot needs 'cluster-managed yes'".into()),
            _ => Ok(()),
        };
    }
    let has_secret = config.read(options::CLUSTER_AUTH_SECRET).is_some();
    let announced = config.read(options::CLUSTER_ANNOUNCE_IP);
    let is_fingerprint = |key| {
        let secret: Option<Vec<u8>> = config.read(key);
        secret.is_some_and(|it| it.starts_with(FINGERPRINT))
    };
    for (is_met, needed) in [
        (config.cluster_enabled(), "'cluster-enabled yes'"),
        (config.cluster_name().is_some(), "a cluster-name"),
        (
            config.cluster_auth() == ClusterAuth::Require,
            "'cluster-auth require'",
        ),
        (has_secret, "a cluster-auth-secret"),
        (
            !is_fingerprint(options::CLUSTER_AUTH_SECRET)
                && !is_fingerprint(options::CLUSTER_AUTH_OTHER_SECRET),
            "a secret, not the fingerprint that CONFIG GET shows",
        ),
        (
            announced.is_none_or(|ip| ip.parse::<IpAddr>().is_ok()),
            "an IP address in cluster-announce-ip. For a name, use cluster-announce-hostname",
        ),
    ] {
        if !is_met {
            return Err(format!("cluster-managed needs {needed}"));
        }
    }
    if (1..FOUNDERS_MIN).contains(&founders.len()) {
        return Err(format!(
            "cluster-founders needs at least {FOUNDERS_MIN} names"
        ));
    }
    if founders.len() > Record::MAX_VOTERS {
        return Err(format!(
            "cluster-founders takes at most {} names, because the founders become voters",
            Record::MAX_VOTERS
        ));
    }
    let mut listed = founders.iter().enumerate();
    match listed.find(|(index, founder)| founders[..*index].contains(founder)) {
        Some((_, it)) if it.port == 0 => Err(format!("cluster-founders lists {} twice", it.host)),
        Some((_, it)) => Err(format!(
            "cluster-founders lists {} twice",
            shoal_slots::Address::new(&it.host, it.port)
        )),
        None => Ok(()),
    }
}

/// Returns the secrets of the form `$NAME`, `${NAME}` or `$(NAME)`. All nodes would share such a
/// mistake, so nothing would fail, and anyone could guess the secret.
#[must_use]
pub fn unexpanded_secrets(config: &Config) -> Vec<Vec<u8>> {
    let is_variable = |secret: &Vec<u8>| match &secret[..] {
        [b'$', b'{', .., b'}'] | [b'$', b'(', .., b')'] => true,
        [b'$', name @ ..] => name
            .iter()
            .all(|it| it.is_ascii_alphanumeric() || *it == b'_'),
        _ => false,
    };
    let keys = [
        options::CLUSTER_AUTH_SECRET,
        options::CLUSTER_AUTH_OTHER_SECRET,
    ];
    let secrets = keys.into_iter().filter_map(|key| config.read(key));
    secrets.filter(is_variable).collect()
}

/// Replaces the secrets in a reply to `CONFIG GET` with fingerprints, which tools can compare.
pub fn hide_secrets(values: &mut [(Vec<u8>, Vec<u8>)]) {
    for (name, value) in values {
        if SECRETS.iter().any(|it| it.eq_ignore_ascii_case(name)) && !value.is_empty() {
            *value = fingerprint(value);
        }
    }
}

/// Returns the text that `CONFIG GET` shows in place of `secret`.
#[must_use]
pub fn fingerprint(secret: &[u8]) -> Vec<u8> {
    let hash = PasswordHash::of(&[FINGERPRINT, secret].concat());
    [FINGERPRINT, hash.as_bytes()].concat()
}
