//! Maps the OpenSSL names in `tls-protocols`, `tls-ciphers` and `tls-ciphersuites` to rustls.
//!
//! rustls supports no weak ciphers and no versions before TLS 1.2, so rules that exclude those have
//! no effect.

use tokio_rustls::rustls::crypto::CryptoProvider;
use tokio_rustls::rustls::crypto::ring::cipher_suite;
use tokio_rustls::rustls::version::{TLS12, TLS13};
use tokio_rustls::rustls::{SupportedCipherSuite, SupportedProtocolVersion};

use super::{p521, ring};

/// The supported cipher suites. Each row holds:
///
/// - the suite's name in OpenSSL;
/// - the OpenSSL keyword that selects all suites with the same cipher, such as `AES256`;
/// - the suite in rustls.
const SUITES: [(&str, &str, SupportedCipherSuite); 9] = [
    (
        "TLS_AES_256_GCM_SHA384",
        "AES256",
        cipher_suite::TLS13_AES_256_GCM_SHA384,
    ),
    (
        "TLS_AES_128_GCM_SHA256",
        "AES128",
        cipher_suite::TLS13_AES_128_GCM_SHA256,
    ),
    (
        "TLS_CHACHA20_POLY1305_SHA256",
        "CHACHA20",
        cipher_suite::TLS13_CHACHA20_POLY1305_SHA256,
    ),
    (
        "ECDHE-ECDSA-AES256-GCM-SHA384",
        "AES256",
        cipher_suite::TLS_ECDHE_ECDSA_WITH_AES_256_GCM_SHA384,
    ),
    (
        "ECDHE-ECDSA-AES128-GCM-SHA256",
        "AES128",
        cipher_suite::TLS_ECDHE_ECDSA_WITH_AES_128_GCM_SHA256,
    ),
    (
        "ECDHE-ECDSA-CHACHA20-POLY1305",
        "CHACHA20",
        cipher_suite::TLS_ECDHE_ECDSA_WITH_CHACHA20_POLY1305_SHA256,
    ),
    (
        "ECDHE-RSA-AES256-GCM-SHA384",
        "AES256",
        cipher_suite::TLS_ECDHE_RSA_WITH_AES_256_GCM_SHA384,
    ),
    (
        "ECDHE-RSA-AES128-GCM-SHA256",
        "AES128",
        cipher_suite::TLS_ECDHE_RSA_WITH_AES_128_GCM_SHA256,
    ),
    (
        "ECDHE-RSA-CHACHA20-POLY1305",
        "CHACHA20",
        cipher_suite::TLS_ECDHE_RSA_WITH_CHACHA20_POLY1305_SHA256,
    ),
];
/// OpenSSL group names that include every supported suite.
const ALL: [&str; 9] = [
    "DEFAULT", "ALL", "HIGH", "ECDHE", "EECDH", "kEECDH", "kECDHE", "ECDH", "TLSv1.2",
];

/// Parses `tls-protocols`. Returns all supported versions if the option is not set.
///
/// # Errors
/// Fails if a version name is unknown, or if rustls supports none of the versions.
pub(super) fn versions(
    option: Option<&str>,
) -> Result<Vec<&'static SupportedProtocolVersion>, String> {
    let Some(option) = option else {
        return Ok(vec![&TLS13, &TLS12]);
    };
    let mut versions = Vec::new();
    for word in option.split_ascii_whitespace() {
        match word.to_ascii_lowercase().as_str() {
            "tlsv1.3" => versions.push(&TLS13),
            "tlsv1.2" => versions.push(&TLS12),
            "tlsv1" | "tlsv1.1" => {}
            _ => {
                return Err("Invalid tls-protocols specified. \
                            Use a combination of 'TLSv1.2' and 'TLSv1.3'."
                    .into());
            }
        }
    }
    if versions.is_empty() {
        Err("tls-protocols lists no supported version: use TLSv1.2 or TLSv1.3".into())
    } else {
        Ok(versions)
    }
}

/// Returns a crypto provider restricted to the cipher suites that `tls-ciphers` (TLS 1.2) and
/// `tls-ciphersuites` (TLS 1.3) select.
///
/// # Errors
/// Fails if either option selects no supported suite.
pub(super) fn provider(
    ciphers: Option<&str>,
    ciphersuites: Option<&str>,
) -> Result<CryptoProvider, String> {
    let is_13 = |suite: &SupportedCipherSuite| suite.tls13().is_some();
    let all = || SUITES.iter().map(|(.., suite)| *suite);
    let older = match ciphers {
        None => all().filter(|suite| !is_13(suite)).collect(),
        Some(rules) => select_ciphers(rules)
            .filter_nonempty(|| format!("Failed to configure ciphers: {rules}"))?,
    };
    let newer = match ciphersuites {
        None => all().filter(is_13).collect(),
        Some(names) => parse_ciphersuites(names)
            .filter_nonempty(|| format!("Failed to configure ciphersuites: {names}"))?,
    };
    Ok(p521::add_to(CryptoProvider {
        cipher_suites: [newer, older].concat(),
        ..ring()
    }))
}

trait NonEmpty: Sized {
    fn filter_nonempty(self, reason: impl FnOnce() -> String) -> Result<Self, String>;
}

impl NonEmpty for Vec<SupportedCipherSuite> {
    fn filter_nonempty(self, reason: impl FnOnce() -> String) -> Result<Self, String> {
        if self.is_empty() {
            Err(reason())
        } else {
            Ok(self)
        }
    }
}

/// Parses `tls-ciphersuites`, a list of TLS 1.3 suites in order of preference.
fn parse_ciphersuites(names: &str) -> Vec<SupportedCipherSuite> {
    let find = |name: &str| {
        SUITES
            .iter()
            .find(|(known, _, suite)| *known == name && suite.tls13().is_some())
            .map(|(.., suite)| *suite)
    };
    names
        .split(':')
        .filter_map(|name| find(name.trim()))
        .collect()
}

/// Applies the TLS 1.2 rules of `tls-ciphers` in order. Ignores ciphers that rustls lacks.
fn select_ciphers(rules: &str) -> Vec<SupportedCipherSuite> {
    let (mut selected, mut banned) = (Vec::new(), Vec::new());
    // OpenSSL needs no separator before `!`.
    for rule in rules.replace('!', ":!").split([':', ',', ';', ' ']) {
        let mut matching = matching_ciphers(rule.trim_start_matches(['!', '-', '+']));
        match rule.chars().next() {
            Some('!') => banned.extend(matching),
            Some('-') => selected.retain(|suite| !matching.contains(suite)),
            // Moves suites to the end, and adds none.
            Some('+') => selected.sort_by_key(|suite| matching.contains(suite)),
            _ => {
                matching.retain(|suite| !selected.contains(suite));
                selected.extend(matching);
            }
        }
    }
    selected.retain(|suite| !banned.contains(suite));
    selected
}

/// Returns the TLS 1.2 suites that match every keyword of a selector such as `ECDHE+AESGCM`.
fn matching_ciphers(selector: &str) -> Vec<SupportedCipherSuite> {
    let matching = SUITES.iter().filter(|(name, cipher, suite)| {
        let matches = |keyword| match keyword {
            "AES" | "AESGCM" | "FIPS" => cipher.starts_with("AES"),
            "aRSA" => name.contains("-RSA-"),
            "aECDSA" | "ECDSA" => name.contains("-ECDSA-"),
            _ => keyword == *name || keyword == *cipher || ALL.contains(&keyword),
        };
        suite.tls13().is_none() && selector.split('+').all(matches)
    });
    matching.map(|(.., suite)| *suite).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn cipher_rules_add_and_exclude_suites() {
        assert_eq!(select_ciphers("DEFAULT").len(), 6);
        assert_eq!(select_ciphers("DEFAULT:!CHACHA20").len(), 4);
        assert_eq!(select_ciphers("DEFAULT:-AES128-SHA256").len(), 6);
        assert_eq!(
            select_ciphers("ECDHE-RSA-AES128-GCM-SHA256"),
            [cipher_suite::TLS_ECDHE_RSA_WITH_AES_128_GCM_SHA256]
        );
        assert!(select_ciphers("RC4-MD5").is_empty());
    }

    #[test]
    fn cipher_rules_never_enable_a_suite_that_openssl_excludes() {
        for (rules, expected) in [
            ("!AES128:DEFAULT", "AES256:CHACHA20"),
            ("ALL:!AES128:AES128", "AES256:CHACHA20"),
            ("ALL:-AES128:AES128", "AES256:CHACHA20:AES128"),
            ("AES256:+AES128", "AES256"),
            ("ALL:!AESGCM", "CHACHA20"),
            ("ALL!AES", "CHACHA20"),
            ("CHACHA20;!aRSA", "ECDHE-ECDSA-CHACHA20-POLY1305"),
            ("CHACHA20:!ECDHE+ECDSA", "ECDHE-RSA-CHACHA20-POLY1305"),
        ] {
            let [actual, expected] = [rules, expected].map(|rules| {
                let selected = select_ciphers(rules);
                SUITES.map(|(name, _, suite)| selected.contains(&suite).then_some(name))
            });
            assert_eq!(actual, expected, "{rules}");
        }
    }

    #[test]
    fn selected_cipher_moves_to_the_end_only_with_a_plus() {
        let expected = ["AES256", "AES128"].map(select_ciphers).concat();
        assert_eq!(select_ciphers("AES256:AES128:AES256"), expected);
        assert_eq!(select_ciphers("AES128:AES256:+AES128"), expected);
    }

    #[test]
    fn cipher_list_without_any_supported_cipher_suite_is_rejected() {
        assert_eq!(
            provider(Some("RC4-MD5"), None).map(|_| ()),
            Err("Failed to configure ciphers: RC4-MD5".into())
        );
        assert!(provider(None, Some("TLS_NULL")).is_err());
        let both = provider(Some("AES256"), Some("TLS_AES_128_GCM_SHA256"));
        assert_eq!(both.map(|both| both.cipher_suites.len()), Ok(3));
    }

    #[test]
    fn versions_follow_tls_protocols_option() {
        assert_eq!(versions(None).map(|all| all.len()), Ok(2));
        assert_eq!(versions(Some("TLSv1.2")), Ok(vec![&TLS12]));
        assert_eq!(versions(Some("TLSv1.1 tlsv1.3")), Ok(vec![&TLS13]));
        assert!(versions(Some("TLSv1")).is_err());
        assert!(versions(Some("SSLv3")).is_err());
    }
}
