//! Scripts, whose replies can imitate any error of a node.

use shoal_client::{Destination, Frame, Request, Slot};

use crate::harness::{Harness, address, integers};

const WRAPPED: [&str; 3] = ["MULTI", "EVAL s 1 a", "EXEC"];
const ABORTED: &str = "-EXECABORT Transaction discarded because of previous errors.\r\n";
const REJECTIONS: [&str; 6] = [
    "MOVED 15495 host:1",
    "ASK 15495 host:1",
    "BUSY Redis is busy running a script. You can only call SCRIPT KILL or SHUTDOWN NOSAVE.",
    "CLUSTERDOWN The cluster is down",
    "TRYAGAIN Multiple keys request during rehashing of slot",
    "OOM command not allowed when used memory > 'maxmemory'.",
];

fn script(name: &str) -> Request {
    Request::new(Destination::key("a"), &[name, "s", "1", "a"])
}

#[test]
fn error_from_a_script_is_final_and_leaves_the_map_unchanged() {
    for name in [
        "EVAL",
        "evalsha",
        "FCALL",
        "EVAL_RO",
        "EVALSHA_RO",
        "FCALL_RO",
    ] {
        for text in REJECTIONS {
            let mut h = Harness::new();
            h.submit(script(name));
            let commands = ["MULTI", &format!("{name} s 1 a"), "EXEC"];
            h.exchange(
                2,
                &commands,
                &format!("+OK\r\n+QUEUED\r\n*1\r\n-{text}\r\n"),
            );
            assert_eq!(h.results(), [Ok(Frame::error(text))]);
            let owner = h.client.slot_map().primary(Slot::of_key(b"a"));
            assert_eq!(owner, Some(&address(2)));
        }
    }
}

#[test]
fn script_that_the_node_rejects_is_redirected() {
    let mut h = Harness::new();
    h.submit(script("EVAL"));
    h.exchange(
        2,
        &WRAPPED,
        &format!("+OK\r\n-MOVED 15495 host:1\r\n{ABORTED}"),
    );
    h.exchange(1, &WRAPPED, "+OK\r\n+QUEUED\r\n*1\r\n:1\r\n");
    assert_eq!(h.results(), integers([1]));
}

#[test]
fn script_of_a_user_without_multi_runs_once() {
    for text in REJECTIONS {
        let mut h = Harness::new();
        h.submit(script("EVAL"));
        h.exchange(2, &WRAPPED, &format!("-NOPERM x\r\n-{text}\r\n{ABORTED}"));
        assert_eq!(h.results(), [Ok(Frame::error(text))]);
    }
}

#[test]
fn script_is_sent_without_multi_at_maxmemory_and_then_runs_once() {
    for text in REJECTIONS {
        let mut h = Harness::new();
        h.submit(script("EVAL"));
        h.exchange(2, &WRAPPED, &format!("+OK\r\n-OOM x\r\n{ABORTED}"));
        h.wait();
        h.exchange(2, &["EVAL s 1 a"], &format!("-{text}\r\n"));
        assert_eq!(h.results(), [Ok(Frame::error(text))]);
    }
}

#[test]
fn source_of_a_lost_script_is_sent_even_if_only_one_attempt_is_allowed() {
    let mut h = Harness::with(|config| config.max_attempts = 1);
    let digest = "0".repeat(40);
    let call = || script("EVAL").or_by_digest(&["EVALSHA", &digest, "1", "a"]);
    let (queued, result) = ("+OK\r\n+QUEUED\r\n", "*1\r\n:1\r\n");
    h.submit(call());
    h.sent(2);
    h.reply(2, &format!("{queued}*1\r\n*1\r\n:0\r\n{queued}{result}"));
    h.submit(call());
    assert!(h.sent(2)[2].starts_with("EVALSHA"));
    h.reply(
        2,
        &format!("{queued}+QUEUED\r\n*2\r\n*1\r\n:0\r\n-NOSCRIPT x\r\n"),
    );
    h.exchange(2, &WRAPPED, &format!("{queued}{result}"));
    assert_eq!(h.results(), integers([1, 1]));
}
