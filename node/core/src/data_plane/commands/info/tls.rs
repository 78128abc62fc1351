//! `INFO tls`, with the fields of Valkey 9.1.

use shoal_slots::UnixMillis;

use crate::data_plane::DataPlane;
use crate::data_plane::base::Lines;

/// A TLS certificate that the driver has loaded.
#[derive(Clone, Debug, Eq, PartialEq)]
pub struct CertificateInfo {
    serial: String,
    expires: UnixMillis,
}

impl CertificateInfo {
    /// Describes a certificate by its serial number in hexadecimal, and the time of its expiry.
    #[must_use]
    pub const fn new(serial: String, expires: UnixMillis) -> Self {
        Self { serial, expires }
    }
}

pub(super) fn tls(plane: &DataPlane) -> Lines {
    let mut lines = Lines::new();
    for (name, certificate) in ["server", "client", "ca"].iter().zip(&plane.certificates) {
        let (serial, expires) = certificate
            .as_ref()
            .map_or(("none", 0), |it| (&it.serial, it.expires.0));
        let seconds = expires.saturating_sub(plane.outbox.now.unix().0).max(0) / 1000;
        lines.extend([
            (format!("tls_{name}_cert_serial").into(), serial.into()),
            (
                format!("tls_{name}_cert_expires_in_seconds").into(),
                seconds.to_string(),
            ),
        ]);
    }
    lines
}
