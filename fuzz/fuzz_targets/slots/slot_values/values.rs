//! Identifiers, times, addresses, options and error replies.

use std::convert::Infallible;
use std::net::{Ipv6Addr, SocketAddr};
use std::time::Duration;

use shoal_slots::rand_core::TryRng;
use shoal_slots::{
    Address, Epoch, Incarnation, Instant, NodeId, Now, Rejection, ReplId, ReplOffset, SyncMode,
    SyncOptions, UnixMillis, UnresolvedAddress,
};

use super::draw::Draw;

pub fn check(draw: &mut Draw) {
    check_ids(draw);
    check_numbers(draw);
    check_addresses(draw);
    check_sync(draw);
    check_rejections(draw);
}

/// A source of randomness that returns the given bytes.
struct Fixed(Vec<u8>);

impl TryRng for Fixed {
    type Error = Infallible;

    fn try_next_u32(&mut self) -> Result<u32, Infallible> {
        unreachable!("an ID is made of bytes")
    }

    fn try_next_u64(&mut self) -> Result<u64, Infallible> {
        unreachable!("an ID is made of bytes")
    }

    fn try_fill_bytes(&mut self, target: &mut [u8]) -> Result<(), Infallible> {
        target.copy_from_slice(&self.0);
        Ok(())
    }
}

fn check_ids(draw: &mut Draw) {
    let bytes = draw.list(20, |draw| draw.word() as u8);
    let text = String::from_iter(bytes.iter().map(|byte| format!("{byte:02x}")));
    let id = NodeId::random(&mut Fixed(bytes));
    assert_eq!((id.to_string(), text.parse()), (text.clone(), Ok(id)));

    let (mut other, position) = (*id.as_bytes(), draw.below(39));
    other[position..][..2].fill_with(|| draw.pick(b"/0099:`aazz{A\xb0"));
    let is_valid = other
        .iter()
        .all(|it| it.is_ascii_digit() || it.is_ascii_lowercase());
    let order = NodeId::parse(&other).ok().map(|it| (it.cmp(&id), it < id));
    assert_eq!(
        order,
        is_valid.then(|| (other.cmp(id.as_bytes()), other < *id.as_bytes()))
    );
    assert!(text[1..].parse::<NodeId>().is_err() && (text + "0").parse::<NodeId>().is_err());
    assert_eq!(
        [NodeId::ZERO.as_bytes(), ReplId::NONE.as_bytes()],
        [&[b'0'; 40]; 2]
    );
}

fn check_numbers(draw: &mut Draw) {
    let (a, b) = (draw.number(u64::MAX), draw.number(u64::MAX));
    assert_eq!(Epoch(a).next(), a.checked_add(1).map(Epoch));
    assert_eq!(ReplOffset(a).advance(b).0, a.saturating_add(b));
    assert_eq!(Epoch(a).to_string().parse(), Ok(ReplOffset(a)));
    assert_eq!(ReplOffset(a).to_string().parse(), Ok(Epoch(a)));

    let duration = draw.pick(&[Duration::from_micros(b), Duration::from_secs(b)]);
    let (start, mut end) = (Instant::from_micros(a), Instant::from_micros(a));
    end += duration;
    let sum = (u128::from(a) + duration.as_micros()).min(u64::MAX.into());
    assert_eq!(u128::from(end.as_micros()), sum);
    assert_eq!(
        ((end - start).as_micros(), start - end),
        (sum - u128::from(a), Duration::ZERO)
    );

    let millis = draw.signed();
    let remainder = i128::from(millis) - i128::from(UnixMillis(millis).secs()) * 1000;
    assert!((0..1000).contains(&remainder));
    let added = duration.as_millis().min(i64::MAX as u128) as i64;
    assert_eq!(
        (UnixMillis(millis) + duration).0,
        millis.saturating_add(added)
    );
    let now = Now {
        instant: start,
        unix_micros: b,
    };
    assert_eq!(now.unix().0 as u64, b / 1000);
}

fn check_addresses(draw: &mut Draw) {
    let (port, bus) = (draw.short(), draw.short());
    let port = draw.pick(&[port, port, 55535, 55536]);
    let (text, host) = draw.pick(&[
        ("db-1.a_b", Some("db-1.a_b")),
        ("[fe80::1%eth0]", Some("fe80::1%eth0")),
        ("0", Some("0")),
        ("127.1", Some("127.1")),
        ("1", None),
        ("a b", None),
        ("[::1]x", None),
        ("", None),
    ]);
    let default_bus = port.checked_add(10_000).unwrap_or(0);
    for (text, host, ports) in [
        (format!("{text}:{port}@{bus}"), host, (port, bus)),
        (format!("{text}:{port}"), host, (port, default_bus)),
        (format!("{port}@{bus}"), Some("127.0.0.1"), (port, bus)),
        (format!("{port}"), Some("127.0.0.1"), (port, default_bus)),
    ] {
        let found = UnresolvedAddress::parse(text.as_bytes());
        let expected = host
            .filter(|_| ports.0 > 0 && ports.1 > 0)
            .map(|it| (it.into(), ports));
        assert_eq!(
            found.map(|it| (it.host, (it.port, it.bus_port))),
            expected,
            "{text}"
        );
    }
    for (text, host) in [("db", "db"), ("[::1]", "::1")] {
        let found = UnresolvedAddress::parse(text.as_bytes()).unwrap();
        assert_eq!((&found.host[..], found.port, found.bus_port), (host, 0, 0));
    }
    assert!(UnresolvedAddress::is_bare_number(" 7100 "));

    let socket = SocketAddr::from((Ipv6Addr::LOCALHOST, port));
    assert_eq!(Address::from(socket).to_string(), format!("::1:{port}"));
    let bad = draw.pick(&[
        "a", ":1", "[]:1", "a:+1", "a:65536", "a b:1", "a/b:1", "u@a:1", "[a:1", "a]:1",
    ]);
    assert!(bad.parse::<Address>().is_err(), "{bad}");
}

fn check_sync(draw: &mut Draw) {
    let number = draw.number(u64::MAX);
    let text = format!("{number:016x}");
    assert_eq!(Incarnation(number).to_string(), text);
    assert_eq!(
        Incarnation::parse(text.as_bytes()),
        Some(Incarnation(number))
    );

    let modes = [
        ("no", SyncMode::No),
        ("yes", SyncMode::Yes),
        ("optin", SyncMode::OptIn),
    ];
    let (text, mode) = draw.pick(&modes);
    assert_eq!((mode.as_str(), mode.is_on()), (text, text != "no"));
    assert_eq!(SyncMode::parse(text.to_uppercase().as_bytes()), Some(mode));
    assert_eq!(SyncMode::parse(&text.as_bytes()[1..]), None);
    let fields = |it: SyncOptions| (it.mode, it.min_replicas, it.read_lease_ms);
    assert_eq!(fields(SyncOptions::new(mode, 2)), (mode, 2, 0));
    assert_eq!(fields(SyncOptions::default()), (SyncMode::No, 1, 0));
}

fn check_rejections(draw: &mut Draw) {
    for (error, rejection) in [
        ("TRYAGAIN Multiple keys request", Rejection::Busy),
        ("LOADING now", Rejection::Busy),
        ("BUSY now", Rejection::Busy),
        ("ERR max number of clients reached", Rejection::Busy),
        ("CLUSTERDOWN now", Rejection::Unavailable),
        ("MASTERDOWN now", Rejection::Unavailable),
        ("NOSYNCREPLICAS now", Rejection::Unavailable),
        ("READONLY now", Rejection::Unavailable),
        ("UNBLOCKED force unblock", Rejection::Demoted),
    ] {
        let wrapped = [draw.pick(&["", Rejection::ABORTED]), error].concat();
        assert_eq!(Rejection::parse(wrapped.as_bytes()), Some(rejection));
        assert!(!Rejection::may_follow_effect(error.as_bytes()));
    }
    for error in [
        "PARTIAL result",
        "ERR The change is committed but not saved",
        "ERR The voters have not confirmed the change",
        "TRYAGAIN The voters have not confirmed the change",
        "TRYAGAIN A majority of the voters did not respond",
        "TRYAGAIN The removal of voter 1",
        "TRYAGAIN Voter mode was turned off meanwhile",
    ] {
        assert!(Rejection::may_follow_effect(error.as_bytes()), "{error}");
        assert_eq!(Rejection::parse(error.as_bytes()), None);
    }
}
