//! `CLIENT IMPORT-LEASE`.

use core::time::Duration;

use crate::data_plane::DataPlane;
use crate::data_plane::base::{Call, Outcome, READ_ONLY, Reply, SYNTAX};
use crate::data_plane::dataset::import_lease::ImportLease;
use crate::data_plane::services::update_import_mode;

const MILLIS_MAX: u64 = 3_600_000;
const NAME_LEN_MAX: usize = 128;

/// `CLIENT IMPORT-LEASE ACQUIRE|RENEW name milliseconds`.
pub(crate) fn command(plane: &mut DataPlane, call: &Call<'_>) -> Outcome {
    let is_renewal = call.arg_choice(2, &[("ACQUIRE", false), ("RENEW", true)]);
    let (is_renewal, name) = (is_renewal.ok_or(SYNTAX)?, call.arg(3).unwrap_or_default());
    if name.len() > NAME_LEN_MAX {
        return Err(format!(
            "ERR The name of a lease is limited to {NAME_LEN_MAX} bytes"
        ));
    }
    let millis = call.arg_i64(4).and_then(|it| u64::try_from(it).ok());
    let millis = millis.filter(|millis| *millis <= MILLIS_MAX);
    let millis =
        millis.ok_or_else(|| format!("ERR A lease lasts 0 to {MILLIS_MAX} milliseconds"))?;
    if is_renewal
        && plane
            .dataset
            .import_lease
            .as_ref()
            .is_none_or(|it| it.name() != name)
    {
        return Err(
            "NOLEASE The import lease has ended, so keys may have expired or been evicted".into(),
        );
    }
    if plane.is_replica() {
        return Err(READ_ONLY.into());
    }
    let deadline = call.now.instant + Duration::from_millis(millis);
    plane.dataset.import_lease =
        (millis > 0).then(|| ImportLease::new(name, call.client, deadline));
    update_import_mode(plane);
    Ok(Reply::Ok)
}
