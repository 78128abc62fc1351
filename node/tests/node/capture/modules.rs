//! The capture of module values and of the commands of extensions.

use shoal_capture::{Change, Config, Value};

use super::{Follower, start};
use crate::harness::shoal;

#[test]
fn capture_returns_module_values_only_on_request() {
    let server = start(&shoal());
    server.ok(&["JSON.SET", "document", "$", "[1]"]);

    let (changes, _) = Follower::new(&server, Config::default(), None).snapshot();
    let [Change::Unsupported { key, reason, .. }] = &changes[..] else {
        panic!("{changes:?}");
    };
    assert!(
        key == "document" && reason.contains("ReJSON-RL"),
        "{reason}"
    );

    let mut config = Config::default();
    config.keep_module_values = true;
    let mut follower = Follower::new(&server, config, None);
    let Some(Change::Key {
        value: Value::Module(value),
        ..
    }) = follower.snapshot().0.pop()
    else {
        panic!("expected a module value");
    };
    assert_eq!(value.name().as_str(), "ReJSON-RL");
    assert_eq!(value.into_reader().string().unwrap(), "[1]");
    server.ok(&["JSON.SET", "document", "$[0]", "2"]);
    assert_eq!(follower.transaction().0, "[0] JSON.SET document $[0] 2");
}
