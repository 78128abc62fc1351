//! Fuzzes the redis.conf parser. Parsing must terminate, and CONFIG REWRITE must round-trip.
#![no_main]

use libfuzzer_sys::fuzz_target;
use shoal_config::{Config, FatalError, Host};

/// A mock file system that returns the fuzz input for every `include`, to provoke include cycles
/// and exponential expansion.
struct Mirror<'a>(&'a [u8]);

impl Host for Mirror<'_> {
    fn read(&mut self, _path: &[u8]) -> Result<Vec<u8>, String> {
        Ok(self.0.to_vec())
    }

    fn change_dir(&mut self, path: &[u8]) -> Result<Vec<u8>, String> {
        Ok(path.to_vec())
    }
}

fuzz_target!(|data: &[u8]| {
    // Skip long inputs. Every `include` loads the input again, so they are slow, and they add no
    // coverage.
    if data.len() > 1024 {
        return;
    }
    let mut config = Config::new();
    let read = config.load(None, data, &mut Mirror(data));
    if let Err(FatalError::AtLine { line, .. }) = &read {
        assert!(*line > 0);
    }
    // CONFIG REWRITE and a reload must not panic even if the first load failed. Their results are
    // compared only if it succeeded.
    let text = config.rewrite(b"", None);
    let mut again = Config::new();
    let outcome = again.load(None, &text, &mut Mirror(b""));
    if read.is_ok() {
        assert_eq!(
            outcome.map(drop),
            Ok(()),
            "{}",
            String::from_utf8_lossy(&text)
        );
        assert_eq!(again.rewrite(b"", None), text);
    }
    // Rewriting the original file must be idempotent.
    let once = config.rewrite(data, None);
    assert_eq!(
        config.rewrite(once.strip_suffix(b"\n").unwrap_or(&once), None),
        once
    );
});
