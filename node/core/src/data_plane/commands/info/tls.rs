//! `INFO tls`, with the fields of Valkey 9.1.

use crate::data_plane::DataPlane;
use crate::data_plane::base::Lines;

pub(super) fn tls(plane: &DataPlane) -> Lines {
    let mut lines = Lines::new();
    for (name, certificate) in ["server", "client", "ca"]
        .iter()
        .zip(&plane.env.certificates)
    {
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
