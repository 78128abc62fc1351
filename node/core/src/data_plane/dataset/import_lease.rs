//! `CLIENT IMPORT-LEASE`: import mode that ends with the tool that turned it on.
//!
//! The lease is not an option, so `CONFIG REWRITE` does not save it. Only a primary can have one,
//! and loses it with a restart or a demotion. A successful renewal therefore proves that this node
//! has been in import mode since the lease was acquired.

use core::time::Duration;

use shoal_config::options;
use shoal_slots::Instant;

use crate::data_plane::DataPlane;
use crate::data_plane::base::{Call, ClientId, LogLevel, Outcome, Reply, SYNTAX};
use crate::data_plane::execution::state_checks::READ_ONLY;

/// The time for which a lease outlasts its connection, so that the tool can reconnect.
const GRACE: Duration = Duration::from_secs(5);
const MILLIS_MAX: u64 = 3_600_000;
const NAME_LEN_MAX: usize = 128;

#[derive(Debug)]
pub(crate) struct ImportLease {
    name: Vec<u8>,
    /// The connection that last acquired or renewed the lease, until it closes.
    holder: Option<ClientId>,
    deadline: Instant,
}

impl ImportLease {
    pub(crate) const fn deadline(&self) -> Instant {
        self.deadline
    }

    pub(crate) fn handle_closed(&mut self, client: ClientId, now: Instant) {
        if self.holder.take_if(|holder| *holder == client).is_some() {
            self.deadline = self.deadline.min(now + GRACE);
        }
    }
}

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
    if is_renewal && plane.import_lease.as_ref().is_none_or(|it| it.name != name) {
        return Err(
            "NOLEASE The import lease has ended, so keys may have expired or been evicted".into(),
        );
    }
    if plane.is_replica() {
        return Err(READ_ONLY.into());
    }
    plane.import_lease = (millis > 0).then(|| ImportLease {
        name: name.to_vec(),
        holder: Some(call.client),
        deadline: call.now.instant + Duration::from_millis(millis),
    });
    update_import_mode(plane);
    Ok(Reply::Ok)
}

/// Ends the lease if its deadline has passed.
pub(crate) fn expire(plane: &mut DataPlane, now: Instant) {
    if plane
        .import_lease
        .take_if(|it| it.deadline <= now)
        .is_some()
    {
        let text =
            "The import lease has ended, because its client disconnected or did not renew it.";
        plane.outbox.log(LogLevel::Warning, text);
        update_import_mode(plane);
        plane.update_slow_path();
    }
}

/// Ends the lease of a demoted primary, because the new primary is not in import mode.
pub(crate) fn end_on_demotion(plane: &mut DataPlane) {
    plane.import_lease = None;
    update_import_mode(plane);
}

pub(crate) fn update_import_mode(plane: &mut DataPlane) {
    plane.settings.import_mode =
        plane.config.read(options::IMPORT_MODE) || plane.import_lease.is_some();
}
