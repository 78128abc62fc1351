use core::time::Duration;
use std::collections::BTreeSet;

use bytes::BytesMut;
use shoal_resp::{Decoder, Limits};

use super::*;
use crate::{Extensions, HostId, Options, World};

const PRIMARY: HostId = HostId(0);
const REPLICA: HostId = HostId(1);
const TARGET: Target<'_> = Target {
    tag: "t",
    unix_millis: 1_700_000_000_000,
    databases: 2,
};

fn all_extensions() -> Extensions {
    Extensions::new([&shoal_json::JSON, &shoal_bloom::BLOOM]).unwrap()
}

fn generator() -> Generator {
    Generator::new(all_extensions().catalog())
}

fn shard(seed: u64) -> World {
    let conf = "cluster-databases 2\nbusy-reply-threshold 1\n".to_owned();
    let options = Options {
        nodes: 2,
        conf,
        ..Options::default()
    };
    let mut world = World::stopped(seed, options);
    for host in world.hosts() {
        world.set_extensions(host, all_extensions());
    }
    world.start_preconfigured(1).unwrap();
    world.run_for(Duration::from_secs(5)).unwrap();
    for args in Generator::setup() {
        assert_eq!(
            call(&mut world, PRIMARY, "", &args).unwrap().as_error(),
            None
        );
    }
    world
}

/// Sends the inline commands `before` and then `args` on a new connection, and returns the first
/// reply to `args` that arrives within a second.
fn call(world: &mut World, host: HostId, before: &str, args: &[Vec<u8>]) -> Option<Frame> {
    let client = world.connect(host).unwrap();
    world.send(client, before.as_bytes());
    world.receive(client);
    let mut reply = world.request(client, args);
    for _ in 0..100 {
        if reply.is_empty() {
            world.run_for(Duration::from_millis(10)).unwrap();
            reply = world.receive(client);
        }
    }
    world.disconnect(client);
    Decoder::new(Limits::default())
        .decode(&mut BytesMut::from(&reply[..]))
        .unwrap()
}

fn target(world: &World) -> Target<'static> {
    let unix_millis = TARGET.unix_millis + world.elapsed().as_millis() as u64;
    Target {
        unix_millis,
        ..TARGET
    }
}

/// Returns whether a request succeeds on a new shard that is in the state which it requires.
fn succeeds_when_prepared(request: &Request) -> bool {
    let mut world = shard(1);
    let other = world.connect(PRIMARY).unwrap();
    let (host, before) = match request.spec.name {
        "exec" | "discard" => (PRIMARY, "MULTI\n"),
        "client|caching" => (PRIMARY, "CLIENT TRACKING ON OPTIN\n"),
        "xidmprecord" => (PRIMARY, "XADD {t}stream0 1-1 f v\n"),
        "cluster|failover" => (REPLICA, ""),
        "script|kill" => {
            world.request(other, &["EVAL", "while true do end", "0"]);
            (PRIMARY, "")
        }
        "function|kill" => {
            let library =
                "#!lua name=l\nredis.register_function('f', function() while true do end end)";
            world.request(other, &["FUNCTION", "LOAD", library]);
            world.request(other, &["FCALL", "f", "0"]);
            (PRIMARY, "")
        }
        _ => (PRIMARY, ""),
    };
    match call(&mut world, host, before, &request.args) {
        Some(reply) => reply.as_error().is_none(),
        None => request.spec.name == "shutdown" && !world.is_running(host),
    }
}

#[test]
fn every_command_is_excluded_or_is_drawn_and_succeeds() {
    let (mut generator, mut draw, mut world) = (generator(), Draw::new(1), shard(1));
    let (mut succeeded, mut errors) = (BTreeSet::new(), BTreeMap::new());
    let (requests, mut successes) = (28_000, 0);
    for _ in 0..requests {
        let request = generator.draw(&mut draw, &target(&world));
        let name = request.spec.name;
        let reply = (request.class.scope != Scope::Disruptive)
            .then(|| call(&mut world, PRIMARY, "", &request.args));
        match reply.flatten() {
            Some(reply) if reply.as_error().is_none() => {
                generator.learn(&request, &reply);
                succeeded.insert(name);
                successes += 1;
            }
            reply => errors
                .entry(name)
                .or_insert_with(Vec::new)
                .push((request, reply)),
        }
    }
    let failing = commands(&generator.catalog).filter_map(|spec| {
        let errors = errors.remove(spec.name).unwrap_or_default();
        let is_covered = exclusion(spec.name).is_some()
            || succeeded.contains(spec.name)
            || errors
                .iter()
                .any(|(request, _)| succeeds_when_prepared(request));
        (!is_covered).then(|| format!("{}: {:?}", spec.name, errors.last().map(|it| &it.1)))
    });
    let failing: Vec<String> = failing.collect();
    assert!(
        failing.is_empty(),
        "these commands need a template or an exclusion: {failing:#?}"
    );
    assert!(
        successes > requests * 4 / 5,
        "only {successes} requests succeeded"
    );
}

#[test]
fn nodes_with_different_seeds_behave_as_the_class_predicts() {
    let (generator, mut draw) = (generator(), Draw::new(2));
    let mut worlds = [shard(1), shard(2)];
    let is_predictable = |_, class: &Class| {
        matches!(class.scope, Scope::Keys | Scope::Dataset)
            && class.effect != Effect::Random
            && !class.blocks
    };
    for _ in 0..5000 {
        let request = generator.draw_where(&mut draw, &target(&worlds[0]), is_predictable);
        let Request { spec, args, class } = request.unwrap();
        let offset = |world: &World| world.data(PRIMARY).unwrap().replication_status().offset;
        // Even a read deletes the expired keys that it finds.
        for world in &mut worlds {
            world.command(PRIMARY, &["SCAN", "0", "COUNT", "1000"]);
        }
        let before = offset(&worlds[0]);
        let [one, other] = worlds
            .each_mut()
            .map(|world| call(world, PRIMARY, "", &args).unwrap());
        if matches!(class.reply, Reply::Deterministic | Reply::TimeDependent) {
            assert_eq!(one, other, "{}", spec.name);
        }
        if class.effect == Effect::None {
            assert_eq!(offset(&worlds[0]), before, "{}", spec.name);
        }
    }
    assert_eq!(worlds[0].digest_of(PRIMARY), worlds[1].digest_of(PRIMARY));

    let [world, _] = &mut worlds;
    for key in generator.keys(TARGET.tag) {
        world.command(PRIMARY, &["DEL", &key]);
    }
    assert_eq!(world.command(PRIMARY, &["DBSIZE"]).unwrap(), b":0\r\n");
}

#[test]
fn extension_values_exceed_the_size_of_a_separate_export() {
    let (generator, mut draw, mut world) = (generator(), Draw::new(3), shard(1));
    for (name, key) in [("json.set", "{t}@json0"), ("bf.insert", "{t}@bloom0")] {
        let mut sizes = (0..200).map(|_| {
            let request = generator.draw_where(&mut draw, &TARGET, |spec, _| spec.name == name);
            world.command(PRIMARY, &["DEL", key]);
            call(&mut world, PRIMARY, "", &request.unwrap().args);
            let usage = ["MEMORY", "USAGE", key].map(Vec::from);
            call(&mut world, PRIMARY, "", &usage).unwrap().as_integer()
        });
        assert!(sizes.any(|size| size > Some(17 * 1024)), "{name}");
    }
}

#[test]
fn filter_header_creates_a_filter() {
    let args = [b"BF.LOADCHUNK", &b"f"[..], b"1", extensions::FILTER_HEADER];
    let reply = call(&mut shard(1), PRIMARY, "", &args.map(Vec::from));
    assert_eq!(reply.unwrap().as_error(), None);
}

#[test]
fn fuzzer_input_can_select_every_command() {
    let generator = generator();
    let drawn = (0..generator.commands.len() as u16).map(|number| {
        let mut draw = Draw::from_bytes(&number.to_be_bytes());
        let request = generator.draw(&mut draw, &TARGET);
        assert!(draw.is_exhausted());
        request.spec.name
    });
    let all = commands(&generator.catalog)
        .map(|spec| spec.name)
        .filter(|name| exclusion(name).is_none());
    assert_eq!(BTreeSet::from_iter(drawn), all.collect());
}
