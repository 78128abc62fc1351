//! The limits of the settings, and the requests that the client refuses.

use shoal_client::{Cause, Config, Destination, Error, Frame, Request, Version};
use shoal_resp::encode;

use super::draw::Draw;
use super::model::{Driver, Fault, address, request, transaction};
use super::{Rule, SECOND};

pub const RULES: &[Rule] = &[
    defaults_are_as_documented,
    full_client_refuses_requests,
    long_reply_fails_its_request,
    replies_survive_the_release_of_a_large_buffer,
    oldest_pushes_are_dropped,
    stateful_commands_are_unsupported,
    destination_must_suit_request,
];

fn defaults_are_as_documented(_: &mut Draw, _: &mut Config) {
    let it = Config::new(address(0));
    let seconds = [
        it.connect_timeout,
        it.response_timeout,
        it.late_after,
        it.retry_timeout,
    ];
    assert_eq!(seconds, [5, 10, 1, 30].map(|count| SECOND * count));
    let millis = [it.min_backoff, it.max_backoff, it.min_refresh_interval];
    assert_eq!(millis.map(|it| it.as_millis()), [8, 512, 200]);
    let counts = [
        it.max_attempts as usize,
        it.max_requests,
        it.max_pushes,
        it.max_connections,
    ];
    assert_eq!(counts, [100, 16384, 4096, 1024]);
    assert_eq!(
        (it.max_request_bytes, it.max_reply_bytes),
        (64 << 20, 1 << 30)
    );
    assert!(it.ordered_replies && !it.limits_per_node && !it.announce_cluster_capability);
    assert_eq!((it.database, it.protocol), (0, Version::Resp2));
}

fn full_client_refuses_requests(draw: &mut Draw, config: &mut Config) {
    let len = "*2\r\n$3\r\nSET\r\n$4\r\n{a}1\r\n".len();
    let (mut count, is_by_size) = (1 + draw.below(4), draw.flag());
    match is_by_size {
        true => {
            config.max_request_bytes = count * len - draw.below(2);
            count = (config.max_request_bytes / len).max(1);
        }
        false => config.max_requests = count,
    }
    let mut driver = Driver::start(draw, config);
    let direct = Request::new(Destination::node(address(0)), &["SET", "{a}1"]);
    let choices = [request("SET {a}1"), direct];
    for _ in 0..2 {
        driver.is_polling = false;
        for _ in 0..count {
            driver.submit(draw.pick(&choices));
        }
        assert_eq!(driver.try_submit(draw.pick(&choices)), None);
        let other_node = driver.try_submit(request("SET {b}1"));
        assert_eq!(other_node.is_some(), config.limits_per_node);
        driver.settle();
        // A reply that is not polled still counts as a request.
        assert_eq!(driver.try_submit(request("GET")).is_some(), is_by_size);
        driver.is_polling = true;
        driver.settle();
    }
}

fn long_reply_fails_its_request(draw: &mut Draw, config: &mut Config) {
    config.max_reply_bytes = 1000 + draw.below(100);
    let mut driver = Driver::start(draw, config);
    driver.fault("{a}0", Fault::Hang);
    let (is_read, excess) = (draw.flag(), draw.below(2));
    let long = request("ANY {a}1");
    let requests = [
        request("GET {a}0"),
        if is_read { long.read_only() } else { long },
    ];
    let [_, long] = requests.map(|it| driver.submit(it));
    let next = driver.submit(request("GET {a}2").read_only());
    driver.settle();
    let (link, mut bytes) = (driver.link("{a}1"), b":0\r\n$5000\r\n".to_vec());
    bytes.resize(4 + config.max_reply_bytes + excess, b'x');
    bytes
        .chunks(draw.read_size(bytes.len()))
        .for_each(|read| driver.feed(link, read));
    assert_eq!(driver.links[&link].closed.is_some(), excess > 0);
    if let Some((_, Some(cause))) = driver.links[&link].closed.clone() {
        let error = if is_read {
            Error::NotApplied(cause)
        } else {
            Error::OutcomeUnknown(cause)
        };
        assert_eq!(driver.finish(long).0, Err(error));
        driver.position(next);
    }
}

/// The client replaces an input buffer that has held over 256 KiB, even inside a later reply.
fn replies_survive_the_release_of_a_large_buffer(draw: &mut Draw, config: &mut Config) {
    let mut driver = Driver::start(draw, config);
    driver.fault("{a}0", Fault::Hang);
    let mut replies = draw.list(3, |draw| Frame::bulk(draw.bytes(100)));
    let len = (256 << 10) - 100 + draw.below(1000);
    replies[draw.below(2)] = Frame::bulk(vec![b'x'; len]);
    let ids =
        [0, 1, 2].map(|serial| driver.submit(request(&format!("GET {{a}}{serial}")).read_only()));
    driver.settle();
    let (link, mut bytes) = (driver.link("{a}2"), Vec::new());
    for reply in &replies {
        encode(reply, config.protocol, &mut bytes);
    }
    let (start, end) = bytes.split_at(bytes.len() - 1 - draw.below(20));
    for read in start.chunks(draw.read_size(start.len())).chain([end]) {
        driver.feed(link, read);
    }
    for (id, expected) in ids.into_iter().zip(replies) {
        let (reply, _) = driver.replies.get(&id).expect("a reply is lost");
        assert!(reply.result == Ok(expected), "a reply differs");
    }
}

fn oldest_pushes_are_dropped(draw: &mut Draw, config: &mut Config) {
    (config.protocol, config.max_pushes) = (Version::Resp3, draw.below(4));
    let mut driver = Driver::start(draw, config);
    let mut pushed = Vec::new();
    for serial in 0..draw.below(6) {
        let prefix = draw.pick(&["", "P", "S", "UN", "PUN", "sUn"]);
        let command = format!("{prefix}SUBSCRIBE {{a}}{serial}");
        let error = draw.one_in(4).then(|| Frame::error("NOPERM denied"));
        match error.clone() {
            Some(error) => driver.fault(&command, Fault::Reply(error)),
            None => pushed.push(Frame::Push(vec![command.clone().into()].into())),
        }
        assert_eq!(
            driver.call(request(&command)),
            Ok(error.unwrap_or(Frame::Null))
        );
    }
    driver.run(request("GET {a}1"));
    let dropped = pushed.len().saturating_sub(config.max_pushes);
    assert_eq!(driver.client.dropped_pushes(), dropped as u64);
    for frame in pushed.drain(dropped..) {
        let push = driver.client.poll_push().unwrap();
        assert_eq!(
            (push.node, push.connection, push.frame),
            (address(0), driver.link("GET"), frame)
        );
    }
    assert_eq!(driver.client.poll_push(), None);
}

fn stateful_commands_are_unsupported(draw: &mut Draw, config: &mut Config) {
    const STATEFUL: &str = "ASKING,AUTH x,CLIENT REPLY OFF,DISCARD,EXEC,HELLO,MONITOR,MULTI,PSYNC,\
        QUIT,READONLY,READWRITE,REPLCONF,RESET,SCRIPT DEBUG YES,SELECT 1,SYNC,WATCH k";
    let mut driver = Driver::start(draw, config);
    let (mut refused, spelling) = (
        Vec::new(),
        draw.pick(&[str::to_lowercase, str::to_uppercase]),
    );
    for command in STATEFUL.split(',').map(spelling) {
        refused.push(draw.pick(&[
            request(&command),
            transaction(&["GET k", &command, "GET k"]),
        ]));
    }
    refused.extend([
        Request::new(Destination::any(), &[""; 0]),
        transaction(&["SUBSCRIBE c"]),
        request("SUBSCRIBE c").blocking(SECOND),
        request("SUBSCRIBE c").confirmed(1, SECOND),
        request("SET k").reserving().confirmed(1, SECOND),
    ]);
    refused.extend((config.protocol == Version::Resp2).then(|| request("SUBSCRIBE c")));
    for request in refused {
        assert_eq!(
            driver.call(request),
            Err(Error::NotApplied(Cause::Unsupported))
        );
    }
    assert_eq!(driver.nodes(""), [0_usize; 0]);
    for command in [
        "CLIENT LIST",
        "SCRIPT LOAD x",
        "GEORADIUSBYMEMBER k",
        "RESETS",
    ] {
        driver.run(request(command));
    }
}

fn destination_must_suit_request(draw: &mut Draw, config: &mut Config) {
    let mut driver = Driver::start(draw, config);
    let mut dress = |request: Request| match draw.below(4) {
        0 => (request, 0),
        1 => (request.confirmed(1, SECOND), 1),
        2 => (request.blocking(SECOND), 2),
        _ => (request.reserving(), 3),
    };
    // A shared, a confirming, a spare or a reserved connection.
    let (first, role) = dress(request("SET {a}0"));
    driver.run(first);
    let link = driver.link("{a}0");
    let (second, need) = dress(Request::new(
        Destination::connection(link),
        &["SET", "{a}1"],
    ));
    let is_suitable = need == 0 || (need, role) == (1, 1) || (role == 3 && need < 3);
    let unsupported = Error::NotApplied(Cause::Unsupported);
    assert_eq!(
        driver.call(second).err(),
        (!is_suitable).then_some(unsupported)
    );
    driver.disconnect(link);
    let late = Request::new(Destination::connection(link), &["GET"]);
    assert_eq!(driver.call(late), Err(Error::NotApplied(Cause::Closed)));
}
