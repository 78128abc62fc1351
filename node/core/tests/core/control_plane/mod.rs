//! Tests of a single control plane. Tests that need a cluster are in `shoal-sim`.

mod bus_drain;
mod hostnames;
mod nodes_conf;

use shoal_core::{Ticket, ToControl};
use shoal_slots::{ReplOffset, Role};

/// Builds the message that forwards a `CLUSTER` subcommand from the data plane to the control
/// plane. The sender is a primary without keys.
#[expect(deprecated, reason = "requests in words still work")]
fn request(subcommand: &'static str, args: &[&str]) -> ToControl {
    ToControl::Admin(shoal_core::AdminRequest {
        ticket: Ticket(1),
        subcommand,
        args: args
            .iter()
            .map(|word| word.as_bytes().to_vec().into())
            .collect(),
        version: shoal_resp::Version::Resp2,
        tls: false,
        outside: false,
        keys_total: 0,
        slot_keys: None,
        exports: Vec::new(),
        replicas_know: true,
        replication: shoal_core::ReplicationStatus {
            offset: ReplOffset(0),
            role: Role::Primary,
            primary: None,
            link: shoal_core::PrimaryLinkStatus::None,
            loading: false,
            replicas_online: 0,
        },
    })
}
