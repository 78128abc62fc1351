//! A data plane that moves between threads.

use std::thread;

use shoal_core::ClientId;

use crate::support::Rig;

const LIBRARY: &str = "#!lua name=counter
    redis.log(redis.LOG_WARNING, 'loaded')
    local count = 0
    redis.register_function('next', function() count = count + 1 return count end)
    redis.register_function('peek', function() return count end)";

fn on_another_thread<R: Send>(work: impl FnOnce() -> R + Send) -> R {
    thread::scope(|scope| scope.spawn(work).join().expect("the thread does not panic"))
}

/// Starts a script that writes a key and is then paused in a long loop.
fn with_paused_script() -> (Rig, ClientId) {
    let (mut rig, [client]) = Rig::standalone("").with_clients();
    let script =
        b"redis.call('set', 'k', 1) for i = 1, 1500000 do end return redis.call('del', 'k')";
    assert_eq!(rig.call(client, &[b"EVAL", script, b"0"]), "");
    (rig, client)
}

#[test]
fn dropping_data_plane_on_another_thread_does_not_panic() {
    for rig in [Rig::standalone(""), with_paused_script().0] {
        on_another_thread(move || assert!(format!("{:?}", rig.plane).contains("DataPlane")));
    }
}

#[test]
fn scripts_and_functions_still_run_after_server_moves_between_threads() {
    let (mut rig, [client]) = Rig::standalone("").with_clients();
    let loaded = rig.call(
        client,
        &[b"SCRIPT", b"LOAD", b"#!lua\nreturn redis.call('incr', 'n')"],
    );
    let evalsha = format!("EVALSHA {} 0", loaded.lines().nth(1).expect("a SHA1"));
    rig.call(client, &[b"FUNCTION", b"LOAD", LIBRARY.as_bytes()]);
    let check = |rig: &mut Rig, round: u32| {
        rig.expect(client, &evalsha, &format!(":{round}\r\n"));
        assert_eq!(rig.call(client, &[b"EVAL", b"return 7", b"0"]), ":7\r\n");
        // Moving to another thread reloads the function library, which resets its local variable
        // `count`. Both functions must still share that variable.
        rig.expect(client, "FCALL next 0", ":1\r\n");
        rig.expect(client, "FCALL peek 0", ":1\r\n");
        rig.expect_contains(client, "FUNCTION LIST", "counter");
        assert_eq!(rig.stat(client, "number_of_cached_scripts"), 2);
    };
    check(&mut rig, 1);
    on_another_thread(|| check(&mut rig, 2));
    check(&mut rig, 3);
    assert_eq!(rig.count_logged("loaded"), 1);
}

#[test]
fn slow_script_is_aborted_if_server_resumes_it_on_another_thread() {
    let (mut rig, client) = with_paused_script();
    on_another_thread(|| rig.advance_ms(10));
    let aborted = "-ERR Script aborted because the server moved to another thread";
    assert!(rig.read(client).starts_with(aborted));
    // Back on the original thread, scripts run again. The aborted script has set `k` but never
    // reached its `DEL`.
    let get: [&[u8]; 3] = [b"EVAL", b"return redis.call('get', 'k')", b"0"];
    assert_eq!(rig.call(client, &get), "$1\r\n1\r\n");
}

#[test]
fn slow_script_finishes_after_server_is_moved_to_another_thread_and_back() {
    let (mut rig, client) = with_paused_script();
    let other = on_another_thread(|| {
        let other = rig.client();
        rig.expect(other, "EXISTS k", "");
        other
    });
    rig.advance_ms(10);
    assert_eq!([rig.read(client), rig.read(other)], [":1\r\n", ":0\r\n"]);
}
