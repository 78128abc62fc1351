//! Continues the steps that have waited for their data to be set aside.

use shoal_slots::SlotSet;

use super::comparison::discard_copy;
use super::link::serve_link;
use super::migrations::delete_slots;
use crate::data_plane::DataPlane;
use crate::data_plane::persistence::set_aside::{Cause, Progress, SetAside};
use crate::data_plane::services::{guard, resync};

/// Handles the end of a set-aside file.
pub(super) fn set_aside_ended(plane: &mut DataPlane, is_durable: bool) {
    let set_aside = &mut plane.persistence.set_aside;
    match set_aside.end(is_durable, &mut plane.outbox) {
        Some((Cause::Resync { .. }, result)) if set_aside.for_resync.is_some() => {
            set_aside.for_resync = is_durable.then_some(Progress::Durable);
            match result {
                Ok(_) => resync::advance(plane),
                Err(reason) => resync::refuse(plane, &reason),
            }
            serve_link(plane);
        }
        Some((Cause::Outvoted, Ok(_))) => discard_copy(plane),
        Some((Cause::LostSlots(slots), Ok(_))) => {
            let slots = guard::take_lost_slots(plane, &slots);
            delete_slots(plane, &slots);
        }
        Some((Cause::Forgotten(ticket), Ok(name))) => {
            plane.outbox.answer(ticket, format!("+{name}\r\n"));
        }
        Some((Cause::Forgotten(ticket), Err(reason))) => {
            plane.outbox.answer(ticket, format!("-ERR {reason}\r\n"));
        }
        _ => {}
    }
}

/// Looks for deleted files, tries again to set data aside, and ends the wait for a former primary
/// that does not reply.
pub(super) fn poll_set_aside(plane: &mut DataPlane) {
    let upstream = plane.replication.upstream.as_ref();
    if upstream.is_some_and(|it| it.incoming.is_some() && it.former_primary.is_some())
        && !plane.gate.is_closed()
    {
        resync::advance(plane);
        serve_link(plane);
    }
    let now = plane.outbox.now.instant;
    if !plane.gate.is_closed() && plane.persistence.set_aside.is_poll_due(now) {
        SetAside::list(&plane.env.config, &mut plane.outbox);
        (plane.persistence.set_aside).retry_rename(&plane.env.config, &mut plane.outbox);
        let slots = guard::take_lost_slots(plane, &SlotSet::full());
        let slots = guard::check_lost_slots(plane, slots);
        if !slots.is_empty() {
            // The file that is being written lacks any keys that these slots get later.
            plane.persistence.set_aside.keep_slots(&slots);
            delete_slots(plane, &slots);
        }
    }
}
