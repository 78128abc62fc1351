//! Protected mode, which keeps a server without a password from serving other machines.

use super::{PeerInfo, Settings};

const PROTECTED_MODE: &str = "DENIED Shoal is running in protected mode because protected mode is enabled and no \
     password is set for the default user. In this mode connections are only accepted from the loopback interface. If \
     you want to connect from external computers you may adopt one of the following solutions: 1) Disable protected \
     mode by sending the command 'CONFIG SET protected-mode no' from the loopback interface, and make sure the server \
     is not publicly accessible from the internet if you do so. Use CONFIG REWRITE to make this change permanent. 2) \
     Set the option in the configuration file, and restart. 3) Start the server with '--protected-mode no'. 4) Set up \
     an authentication password for the default user.";

impl Settings {
    /// Rejects clients from other machines while protected mode is on and no password is required.
    pub(crate) fn check_protected_mode(
        &self,
        has_password: bool,
        peer: &PeerInfo,
    ) -> Result<(), &'static str> {
        if self.protected_mode && !has_password && !peer.is_local() {
            return Err(PROTECTED_MODE);
        }
        Ok(())
    }
}
