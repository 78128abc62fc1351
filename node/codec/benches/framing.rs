//! The codec, compared with the RESP2 and RESP3 codecs of `redis-protocol` on the same input.

#![allow(missing_docs)]

use std::fmt::Debug;
use std::hint::black_box;

use criterion::{BatchSize, Criterion, Throughput, criterion_group, criterion_main};
use redis_protocol::codec::{Resp2, Resp3};
use shoal_codec::bytes::BytesMut;
use shoal_codec::tokio_util::codec::{Decoder, Encoder};
use shoal_codec::{Frame, RespCodec};

/// The bytes that one read from a socket returns.
const READ_LEN: usize = 8192;

fn inputs() -> [(&'static str, Vec<u8>); 4] {
    let command = "*3\r\n$3\r\nSET\r\n$12\r\nkey:00000001\r\n$16\r\nxxxxxxxxxxxxxxxx\r\n";
    let replies = "+OK\r\n:1234\r\n$16\r\nxxxxxxxxxxxxxxxx\r\n";
    let array = Frame::array(vec![Frame::bulk("member:000000001"); 2000]);
    let encode = |frame| {
        let mut bytes = Vec::new();
        let result = RespCodec::default().encode_into(&frame, &mut bytes);
        result.expect("a vector grows");
        bytes
    };
    let value = encode(Frame::bulk(vec![b'x'; 16 << 10]));
    [
        ("commands", command.repeat(256).into()),
        ("short replies", replies.repeat(256).into()),
        ("long array", encode(array)),
        ("16 KiB values", value.repeat(16)),
    ]
}

#[inline(never)]
fn decode_all<C>(codec: &mut C, input: &[u8], mut take: impl FnMut(C::Item))
where
    C: Decoder<Error: Debug>,
{
    let mut buffer = BytesMut::new();
    for read in input.chunks(READ_LEN) {
        buffer.extend_from_slice(read);
        while let Some(frame) = codec.decode(&mut buffer).expect("the input is valid") {
            take(frame);
        }
    }
    assert!(buffer.is_empty());
}

#[inline(never)]
fn encode_all<F>(codec: &mut impl Encoder<F, Error: Debug>, frames: Vec<F>, out: &mut BytesMut) {
    out.clear();
    for frame in frames {
        codec.encode(frame, out).expect("the buffer grows");
    }
    black_box(out);
}

fn measure<C, F: Clone>(criterion: &mut Criterion, name: &str, mut codec: C)
where
    C: Decoder<Item = F, Error: Debug> + Encoder<F, Error: Debug>,
{
    for (kind, input) in inputs() {
        let (mut frames, mut out) = (Vec::new(), BytesMut::new());
        decode_all(&mut codec, &input, |frame| frames.push(frame));
        encode_all(&mut codec, frames.clone(), &mut out);
        assert_eq!(out, input);

        let mut group = criterion.benchmark_group(kind);
        group.throughput(Throughput::Bytes(input.len() as u64));
        group.bench_function(format!("decode/{name}"), |b| {
            b.iter(|| decode_all(&mut codec, &input, |frame| drop(black_box(frame))));
        });
        group.bench_function(format!("encode/{name}"), |b| {
            let encode = |frames| encode_all(&mut codec, frames, &mut out);
            b.iter_batched(|| frames.clone(), encode, BatchSize::LargeInput);
        });
        group.finish();
    }
}

fn codecs(criterion: &mut Criterion) {
    measure(criterion, "shoal-codec", RespCodec::default());
    measure(criterion, "redis-protocol Resp2", Resp2::default());
    measure(criterion, "redis-protocol Resp3", Resp3::default());
}

criterion_group!(benches, codecs);
criterion_main!(benches);
