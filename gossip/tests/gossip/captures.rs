//! Packets captured from Redis and Valkey clusters must parse to the recorded fields and encode to
//! the same bytes.

use std::fs;
use std::path::{Path, PathBuf};

use bytes::{Bytes, BytesMut};
use serde_json::{Value, json};
use shoal_gossip::wire::{
    Body, Dialect, Extension, Framer, GossipEntry, Header, LightMessage, Message, NodeFlags,
    Packet, Publication,
};
use shoal_slots::{ClusterState, SlotSet};

/// Returns the name, dialect, bytes and expected fields of every captured packet.
fn captures() -> Vec<(String, Dialect, Vec<u8>, Value)> {
    let root = Path::new(env!("CARGO_MANIFEST_DIR")).join("tests/data/bus");
    let folders = [
        ("redis-7.0.15", Dialect::Redis70),
        ("redis-7.2.6", Dialect::Redis72),
        ("valkey-8.0.1", Dialect::Valkey8),
        ("mixed", Dialect::Valkey8),
    ];
    let mut all = Vec::new();
    for (folder, dialect) in folders {
        let mut files: Vec<PathBuf> = fs::read_dir(root.join(folder))
            .unwrap()
            .map(|entry| entry.unwrap().path())
            .collect();
        files.retain(|path| path.extension().is_some_and(|extension| extension == "bin"));
        files.sort();
        for file in files {
            let json: Value =
                serde_json::from_slice(&fs::read(file.with_extension("json")).unwrap()).unwrap();
            let name = format!("{folder}/{}", file.file_name().unwrap().to_string_lossy());
            all.push((
                name,
                dialect,
                fs::read(&file).unwrap(),
                json["packet"].clone(),
            ));
        }
    }
    assert!(all.len() >= 127, "only {} captures found", all.len());
    all
}

#[test]
fn captured_packets_parse_to_expected_fields() {
    for (name, dialect, bytes, expected) in captures() {
        let message =
            Message::parse(&bytes, dialect).unwrap_or_else(|error| panic!("{name}: {error}"));
        assert_eq!(describe(&message, bytes.len()), expected, "{name}");
    }
}

#[test]
fn captured_packets_round_trip() {
    for (name, dialect, bytes, _) in captures() {
        let message = Message::parse(&bytes, dialect).unwrap();
        assert_eq!(message.encode(), bytes, "{name}");
    }
}

/// Packets with Valkey's light header are skipped.
#[test]
fn captured_packets_round_trip_under_redis_7_0_redis_7_2_and_valkey_8_rules() {
    for (name, _, bytes, expected) in captures() {
        if expected["light"] == true {
            continue;
        }
        for dialect in [Dialect::Redis70, Dialect::Redis72, Dialect::Valkey8] {
            let packet =
                Packet::parse(&bytes, dialect).unwrap_or_else(|error| panic!("{name}: {error}"));
            assert_eq!(packet.encode(), bytes, "{name} as {dialect:?}");
        }
    }
}

#[test]
fn pubsub_message_is_parsed_from_a_shared_buffer_without_copying() {
    for (_, dialect, bytes, _) in captures() {
        let bytes = Bytes::from(bytes);
        let message = Message::parse_shared(&bytes, dialect).unwrap();
        assert_eq!(message, Message::parse(&bytes, dialect).unwrap());
        let publication = match message {
            Message::Light(LightMessage::Publish(publication)) => publication,
            Message::Full(packet) => match packet.body {
                Body::Publish(publication) => publication,
                _ => continue,
            },
            Message::Light(_) => continue,
        };
        assert!(bytes.as_ptr_range().contains(&publication.message.as_ptr()));
    }
}

#[test]
fn framer_output_is_independent_of_chunk_size() {
    for folder in ["redis-7.0.15", "valkey-8.0.1"] {
        let of_folder: Vec<_> = captures()
            .into_iter()
            .filter(|(name, ..)| name.starts_with(folder))
            .collect();
        let framer = Framer::new(of_folder[0].1);
        let packets: Vec<&[u8]> = of_folder
            .iter()
            .map(|(_, _, bytes, _)| &bytes[..])
            .collect();
        let stream = packets.concat();
        for chunk in [1, 7, 8, 13, 2256, 5000, stream.len()] {
            let mut input = BytesMut::new();
            let mut cut = Vec::new();
            for bytes in stream.chunks(chunk) {
                input.extend_from_slice(bytes);
                while let Some(packet) = framer.next(&mut input).unwrap() {
                    cut.push(packet);
                }
            }
            assert_eq!(cut, packets, "{folder} in chunks of {chunk}");
            assert!(input.is_empty());
        }
    }
}

/// Converts a message to the JSON format of the captures.
fn describe(message: &Message, total: usize) -> Value {
    match message {
        Message::Light(light) => describe_light(light, total),
        Message::Full(packet) => describe_full(packet, total),
    }
}

fn describe_light(light: &LightMessage, total: usize) -> Value {
    let (kind, name, publication) = match light {
        LightMessage::Publish(publication) => (4, "PUBLISH", publication),
        LightMessage::PublishShard(publication) => (10, "PUBLISHSHARD", publication),
    };
    let mut fields = json!({
        "totlen": total, "ver": 1, "type": kind, "type_name": name,
        "light": true, "notused1": 0, "notused2": 0,
    });
    describe_publication(publication, &mut fields);
    fields
}

fn describe_full(packet: &Packet, total: usize) -> Value {
    let (kind, name) = (packet.body.kind(), type_name(&packet.body));
    let mut fields = describe_header(&packet.header);

    let heartbeat = packet.body.heartbeat();
    fields["totlen"] = json!(total);
    fields["ver"] = json!(1);
    fields["type"] = json!(kind);
    fields["type_name"] = json!(name);
    fields["count"] = json!(heartbeat.map_or(0, |body| body.gossip.len()));
    fields["extensions"] = json!(heartbeat.map_or(0, |body| body.extensions.len()));
    match &packet.body {
        Body::Ping(heartbeat) | Body::Pong(heartbeat) | Body::Meet(heartbeat) => {
            assert_eq!(heartbeat.malformed, 0);
            let gossip: Vec<Value> = heartbeat.gossip.iter().map(describe_entry).collect();
            let extensions: Vec<Value> = heartbeat
                .extensions
                .iter()
                .map(describe_extension)
                .collect();
            fields["gossip"] = json!(gossip);
            fields["ext"] = json!(extensions);
        }
        Body::Fail(node) => {
            fields["about"] = json!(node.as_str());
        }
        Body::Publish(publication) | Body::PublishShard(publication) => {
            describe_publication(publication, &mut fields)
        }
        Body::Update(update) => {
            let update = json!({
                "configEpoch": update.config_epoch.0,
                "nodename": update.node.as_str(),
                "slots": ranges(&update.slots),
            });
            fields["update"] = update;
        }
        Body::Module(module) => {
            let id: String = module
                .module_id
                .iter()
                .map(|byte| format!("{byte:02x}"))
                .collect();
            let module = json!({
                "module_id_hex": id, "len": module.payload.len(), "type": module.kind,
                "payload": latin(&module.payload),
            });
            fields["module"] = module;
        }
        _ => {}
    }
    fields
}

fn describe_header(header: &Header) -> Value {
    json!({
        "port": header.port, "pport": header.pport, "cport": header.cport,
        "currentEpoch": header.current_epoch.0, "configEpoch": header.config_epoch.0,
        "offset": header.offset.0, "sender": header.sender.as_str(), "myslots": ranges(&header.slots),
        "slaveof": header.primary.map(|primary| primary.to_string()), "myip": header.ip.as_str(),
        "flags": header.flags.bits(), "flag_names": flag_names(header.flags),
        "state": u8::from(header.state == ClusterState::Fail),
        "mflags": [header.mflags.bits(), 0, 0],
        "mflag_names": named(u16::from(header.mflags.bits()), &["PAUSED", "FORCEACK", "EXT_DATA"]),
    })
}

fn describe_entry(entry: &GossipEntry) -> Value {
    json!({
        "name": entry.node.as_str(), "ping_sent": entry.ping_sent, "pong_received": entry.pong_received,
        "ip": entry.ip.as_str(), "port": entry.port, "cport": entry.cport, "pport": entry.pport,
        "flags": entry.flags.bits(), "flag_names": flag_names(entry.flags), "notused1": 0,
    })
}

fn describe_extension(extension: &Extension) -> Value {
    let padded = |text: &str| 8 + (text.len() + 1).next_multiple_of(8);
    let text = |name: &str, value: &str| json!({ "type_name": name, "length": padded(value), "value": value });
    let mut fields = match extension {
        Extension::Hostname(name) => text("HOSTNAME", name.as_str()),
        Extension::HumanNodename(name) => text("HUMAN_NODENAME", name.as_str()),
        Extension::ClientIpv4(name) => text("CLIENT_IPV4", name.as_str()),
        Extension::ClientIpv6(name) => text("CLIENT_IPV6", name.as_str()),
        Extension::ForgottenNode { node, ttl_secs } => {
            json!({ "type_name": "FORGOTTEN_NODE", "length": 56, "name": node.as_str(), "ttl": ttl_secs })
        }
        Extension::ShardId(shard) => {
            json!({ "type_name": "SHARDID", "length": 48, "shard_id": shard.as_str() })
        }
        other => panic!("not in the captures: {other:?}"),
    };
    fields["type"] = json!(extension.number());
    fields["unused"] = json!(0);
    fields
}

fn describe_publication(publication: &Publication, fields: &mut Value) {
    fields["channel"] = json!(latin(&publication.channel));
    fields["message"] = json!(latin(&publication.message));
}

fn type_name(body: &Body) -> &'static str {
    let names = [
        "PING",
        "PONG",
        "MEET",
        "FAIL",
        "PUBLISH",
        "FAILOVER_AUTH_REQUEST",
        "FAILOVER_AUTH_ACK",
        "UPDATE",
        "MFSTART",
        "MODULE",
        "PUBLISHSHARD",
    ];
    names[usize::from(body.kind())]
}

fn flag_names(flags: NodeFlags) -> Vec<&'static str> {
    let names = [
        "MASTER",
        "SLAVE",
        "PFAIL",
        "FAIL",
        "MYSELF",
        "HANDSHAKE",
        "NOADDR",
        "MEET",
        "MIGRATE_TO",
        "NOFAILOVER",
        "EXTENSIONS_SUPPORTED",
        "LIGHT_HDR_SUPPORTED",
    ];
    named(flags.bits(), &names)
}

fn named(bits: u16, names: &[&'static str]) -> Vec<&'static str> {
    names
        .iter()
        .enumerate()
        .filter(|(bit, _)| bits & (1 << bit) != 0)
        .map(|(_, name)| *name)
        .collect()
}

fn ranges(slots: &SlotSet) -> Vec<[u16; 2]> {
    slots
        .ranges()
        .map(|range| [range.start().get(), range.end().get()])
        .collect()
}

/// Decodes bytes as Latin-1, which the captures use for binary data.
fn latin(bytes: &[u8]) -> String {
    bytes.iter().map(|&byte| char::from(byte)).collect()
}
