//! The script cache: eviction, and use while a script is paused.

use crate::common::{Host, NO_ARGUMENTS, reply_of};
use shoal_script::{Execution, Scripts, sha1_hex};

/// Adds a script as `EVAL` does, and returns the number of evicted scripts.
fn add(scripts: &mut Scripts, text: &str) -> usize {
    let added = scripts.load_evictable(sha1_hex(text.as_bytes()), text.as_bytes());
    added.expect("the script compiles")
}

fn start(scripts: &Scripts, text: &str) -> Option<Execution> {
    let started = scripts.start(&sha1_hex(text.as_bytes()), &NO_ARGUMENTS)?;
    Some(started.expect("memory is available"))
}

#[test]
fn script_cache_does_not_evict_running_script() {
    let mut scripts = Scripts::new("7.2.4");
    let slow = "for i = 1, 300000 do end return 7";
    add(&mut scripts, slow);
    let mut host = Host::killing_after(10);
    let mut execution = start(&scripts, slow).expect("cached");
    assert!(execution.resume(&mut host).is_none());
    for n in 0..510 {
        add(&mut scripts, &format!("return {n}"));
    }
    assert_eq!(scripts.len(), 500);
    assert!(scripts.text(&sha1_hex(slow.as_bytes())).is_some());
    assert_eq!(reply_of(execution, &mut host), ":7|");
    assert_eq!(add(&mut scripts, "return 'next'"), 1);
    assert!(start(&scripts, slow).is_none());
}

#[test]
fn script_cache_eviction_keeps_lua_memory_bounded() {
    for body in [String::new(), "x = x + 1 ".repeat(200)] {
        let mut scripts = Scripts::new("7.2.4");
        let text = |n: usize| format!("local x = '{n:0width$}' {body}", width = 5 + body.len() * 4);
        for n in 0..500 {
            add(&mut scripts, &text(n));
        }
        let (lua, texts) = (scripts.lua_memory(), scripts.cache_memory());
        for n in 500..4000 {
            assert_eq!(add(&mut scripts, &text(n)), 1);
            assert!(scripts.lua_memory() < 3 * lua, "after {n} scripts");
        }
        assert_eq!(scripts.cache_memory(), texts);
    }
}

#[test]
fn script_fails_with_an_error_while_another_script_is_still_running() {
    let mut scripts = Scripts::new("7.2.4");
    let slow = "for i = 1, 300000 do end return redis.call('ping')";
    add(&mut scripts, slow);
    let mut host = Host::killing_after(10);
    let [mut first, second, third] = [(); 3].map(|()| start(&scripts, slow).expect("cached"));
    assert!(first.resume(&mut host).is_none());
    let refused = reply_of(second, &mut host);
    assert!(refused.starts_with('-') && refused.ends_with("another script is running|"));
    assert_eq!(reply_of(first, &mut host), "+OK|");
    assert_eq!(reply_of(third, &mut host), "+OK|");
}
