//! Invalid configurations, states and connections of a single process.

use std::iter;
use std::net::SocketAddr;
use std::time::Duration;

use shoal_group::{Bytes, Config, Group, Now, Output, StartError};

use crate::world::{Clocks, World, address};

fn config() -> Config {
    with_secret(Config::new(address(0), (0..3).map(address)))
}

fn with_secret(mut config: Config) -> Config {
    config.secret = Some("secret".into());
    config
}

fn start(config: Config, saved: Option<&[u8]>) -> Result<Group, StartError> {
    Group::new(config, saved, 1, Now::default())
}

fn outputs(group: &mut Group) -> Vec<Output> {
    iter::from_fn(|| group.poll_output()).collect()
}

fn saved_state() -> Bytes {
    let world = World::settled(3, Clocks::Stopped, 1);
    world.hosts[0].disk.clone().unwrap()
}

#[test]
fn invalid_configuration_is_refused_with_its_reason() {
    let error = |change: &dyn Fn(&mut Config)| {
        let mut config = config();
        change(&mut config);
        start(config, None).unwrap_err()
    };
    for count in [0, 16] {
        let resize = |config: &mut Config| config.members = (0..count).map(address).collect();
        assert_eq!(error(&resize), StartError::MemberCount(count));
    }
    for text in ["0.0.0.0:1", "10.0.0.9:0", "[::]:1", "[fe80::1%2]:1"] {
        let unusable: SocketAddr = text.parse().unwrap();
        let expected = StartError::UnusableAddress(unusable);
        assert_eq!(error(&|config| config.members.push(unusable)), expected);
        assert_eq!(error(&|config| config.address = unusable), expected);
    }
    for timeout in [Duration::from_millis(499), Duration::MAX] {
        let expected = StartError::Timeout(timeout);
        assert_eq!(error(&|config| config.timeout = timeout), expected);
    }
    let repeated = StartError::RepeatedAddress(address(1));
    assert_eq!(error(&|config| config.members.push(address(1))), repeated);
    let absent = StartError::NotAMember(address(5));
    assert_eq!(error(&|config| config.address = address(5)), absent);
    assert_eq!(error(&|config| config.name.clear()), StartError::EmptyName);
    let empty = StartError::EmptySecret;
    assert_eq!(error(&|config| config.secret = Some(Vec::new())), empty);
}

#[test]
fn group_without_a_secret_starts_only_on_loopback() {
    let local = ["127.0.0.1:1", "[::1]:1", "[::ffff:127.0.0.2]:1"];
    let local = local.map(|text| text.parse::<SocketAddr>().unwrap());
    let mut config = Config::new(local[0], local);
    assert!(start(config.clone(), None).is_ok());
    config.members.push(address(1));
    let error = start(config.clone(), None).unwrap_err();
    assert_eq!(error, StartError::MissingSecret(address(1)));
    config.trusts_network = true;
    assert!(start(config, None).is_ok());
}

#[test]
fn truncated_state_is_refused() {
    let state = saved_state();
    assert!(start(config(), Some(&state)).is_ok());
    for len in 0..state.len() {
        let result = start(config(), Some(&state[..len]));
        assert!(matches!(result, Err(StartError::DamagedState(_))), "{len}");
    }
}

/// The last process may have crashed before its save was synced, although the file shows it.
#[test]
fn restarted_process_saves_its_state_before_any_other_output() {
    let mut group = start(config(), Some(&saved_state())).unwrap();
    assert!(matches!(group.poll_output(), Some(Output::Save(_))));
}

#[test]
fn state_of_another_process_is_refused() {
    let mut other = config();
    other.address = address(1);
    let error = start(other, Some(&saved_state())).unwrap_err();
    assert_eq!(error, StartError::ForeignState(address(0)));
}

#[test]
fn state_of_a_group_with_another_name_is_refused() {
    let mut other = config();
    other.name = "other".into();
    let error = start(other, Some(&saved_state())).unwrap_err();
    assert_eq!(error, StartError::OtherGroup);
}

#[test]
fn state_of_an_earlier_release_without_a_name_is_restored() {
    let state = saved_state();
    let text = str::from_utf8(&state).unwrap();
    let earlier = format!("{}\n", text.split_once(" groupName ").unwrap().0);
    let myself = |state| start(config(), Some(state)).unwrap().myself();
    assert_eq!(myself(earlier.as_bytes()), myself(&state));
}

#[test]
fn first_save_of_an_ipv6_process_restores_its_id() {
    let address = "[2001:db8::1]:65535".parse().unwrap();
    let config = with_secret(Config::new(address, [address]));
    let mut group = start(config.clone(), None).unwrap();
    let saved = match &outputs(&mut group)[..] {
        [Output::Save(state)] => Some(state.clone()),
        _ => None,
    };
    let restarted = Group::new(config, Some(&saved.unwrap()), 2, Now::default());
    assert_eq!(restarted.unwrap().myself(), group.myself());
}

#[test]
fn repeated_seed_gives_another_id_at_another_time_or_address() {
    let id = |host, unix_micros| {
        let config = with_secret(Config::new(address(host), (0..3).map(address)));
        let now = Now {
            unix_micros,
            ..Now::default()
        };
        Group::new(config, None, 1, now).unwrap().myself().id
    };
    assert_eq!(id(0, 1), id(0, 1));
    assert_ne!(id(0, 1), id(0, 2));
    assert_ne!(id(0, 1), id(1, 1));
}

#[test]
fn debug_output_omits_the_secret() {
    let mut config = config();
    config.secret = Some(vec![201, 202, 203]);
    let text = format!("{:?}", start(config, None).unwrap());
    assert!(text.contains("has_secret: true") && !text.contains("201, 202"));
}

#[test]
fn foreign_protocol_or_oversized_packet_closes_the_connection_once() {
    let oversized = [&b"RCmb"[..], &65_537_u32.to_be_bytes(), &[0; 8]].concat();
    for bytes in [&b"GET / HTTP/1.1\r\n"[..], &oversized, &[0; 200_000]] {
        let mut group = start(config(), None).unwrap();
        let link = group.handle_accepted(Now::default());
        outputs(&mut group);
        group.handle_bytes(Now::default(), link, bytes);
        assert_eq!(outputs(&mut group), [Output::Close { link }]);
        group.handle_bytes(Now::default(), link, bytes);
        group.handle_connected(Now::default(), link);
        group.handle_closed(Now::default(), link);
        assert_eq!(outputs(&mut group), []);
    }
}

#[test]
fn silent_connections_are_limited_and_expire() {
    let mut group = start(config(), None).unwrap();
    let mut now = Now::default();
    outputs(&mut group);
    let links: Vec<_> = (0..129).map(|_| group.handle_accepted(now)).collect();
    assert_eq!(outputs(&mut group), [Output::Close { link: links[128] }]);
    now.instant += 3 * config().timeout;
    group.handle_timeout(now);
    let outputs = outputs(&mut group);
    for &link in &links[..128] {
        assert!(outputs.contains(&Output::Close { link }));
    }
}
