//! A store with the JSON extension, whose document is at the key `k`.

use shoal_keyspace::{Extensions, Frame, KeyspaceConfig, Store, UnixMillis};

pub(crate) struct JsonStore(Store);

impl JsonStore {
    pub(crate) fn new() -> Self {
        let extensions = Extensions::new([&shoal_json::JSON]).unwrap();
        let config = KeyspaceConfig::standalone(1).with_extensions(extensions);
        Self(Store::with_config(config, 1))
    }

    /// Runs `command` on the key, with `args` after it.
    pub(crate) fn call(&mut self, command: &str, args: &[&[u8]]) -> Result<Frame, String> {
        self.request(&[&[command.as_bytes(), b"k"], args].concat())
    }

    pub(crate) fn request(&mut self, args: &[&[u8]]) -> Result<Frame, String> {
        (self.0.call(UnixMillis(0), args)).map_err(|error| error.to_string())
    }

    /// Returns the document, or `None` if the key is missing.
    pub(crate) fn text(&mut self) -> Option<Vec<u8>> {
        match self.call("JSON.GET", &[]).unwrap() {
            Frame::Bulk(text) => Some(text.to_vec()),
            _ => None,
        }
    }

    /// Checks that the document can be traversed, and that it survives `DUMP` and `RESTORE`.
    pub(crate) fn check_round_trip(&mut self) {
        let Ok(Frame::Bulk(payload)) = self.call("DUMP", &[]) else {
            return;
        };
        let mut copy = Self::new();
        copy.call("RESTORE", &[b"0", &payload]).unwrap();
        assert_eq!(copy.text(), self.text());
        for command in ["JSON.TYPE", "JSON.STRLEN", "JSON.OBJKEYS", "JSON.ARRLEN"] {
            assert_eq!(
                copy.call(command, &[b"$..*"]),
                self.call(command, &[b"$..*"])
            );
        }
    }
}
