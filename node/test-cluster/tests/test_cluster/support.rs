//! Clients and assertions for the tests.

use std::fmt::Debug;
use std::io::{Read, Write};
use std::net::TcpStream;
use std::time::Duration;

use redis::cluster::{ClusterClient, ClusterConnection};
use redis::{Connection, FromRedisValue, RedisResult};
use shoal_test_cluster::{Error, ErrorKind, Node, TestCluster};

pub(crate) const TIMEOUT: Duration = Duration::from_secs(60);

/// Starts three shards with one replica each. The keys `b`, `c` and `a` belong to the first, second
/// and third shard.
pub(crate) fn start() -> TestCluster {
    TestCluster::start(3, 1).unwrap()
}

pub(crate) fn cluster_client(cluster: &TestCluster) -> ClusterConnection {
    let client = ClusterClient::new(cluster.urls()).unwrap();
    client.get_connection().unwrap()
}

pub(crate) fn client(node: Node) -> Connection {
    let client = redis::Client::open(node.url()).unwrap();
    let connection = client.get_connection().unwrap();
    connection.set_read_timeout(Some(TIMEOUT)).unwrap();
    connection
}

/// Sends a command, whose arguments are separated by spaces, on a new connection.
pub(crate) fn try_send<T: FromRedisValue>(node: Node, command: &str) -> RedisResult<T> {
    let args: Vec<&str> = command.split(' ').collect();
    redis::Cmd::new().arg(args).query(&mut client(node))
}

#[track_caller]
pub(crate) fn send(node: Node, command: &str) -> String {
    try_send(node, command).unwrap()
}

/// Returns the code of the error reply to a command, such as `READONLY`.
pub(crate) fn error_code(node: Node, command: &str) -> Option<String> {
    Some(try_send::<()>(node, command).err()?.code()?.to_owned())
}

/// Returns a field of the reply to `INFO` or `CLUSTER INFO`.
#[track_caller]
pub(crate) fn field(node: Node, command: &str, name: &str) -> String {
    let info = shoal_observer::Info::new(send(node, command));
    info.get(name).unwrap().to_owned()
}

/// Opens a plain socket and writes `bytes` to it.
pub(crate) fn socket(node: Node, bytes: &str) -> TcpStream {
    let mut stream = TcpStream::connect(node.address()).unwrap();
    stream.set_read_timeout(Some(TIMEOUT)).unwrap();
    stream.write_all(bytes.as_bytes()).unwrap();
    stream
}

#[track_caller]
pub(crate) fn expect(stream: &mut TcpStream, expected: &str) {
    let mut bytes = vec![0; expected.len()];
    stream.read_exact(&mut bytes).unwrap();
    assert_eq!(String::from_utf8_lossy(&bytes), expected);
}

/// Reads until the node closes the connection.
#[track_caller]
pub(crate) fn read_to_end(mut stream: TcpStream) -> String {
    let mut text = String::new();
    stream.read_to_string(&mut text).unwrap();
    text
}

pub(crate) fn wait_until(condition: impl FnMut() -> bool) {
    shoal_testkit::wait_up_to(TIMEOUT, "a condition", condition);
}

#[track_caller]
pub(crate) fn assert_error<T: Debug>(result: Result<T, Error>, kind: ErrorKind, text: &str) {
    let error = result.unwrap_err();
    assert_eq!(error.kind(), kind, "{error}");
    assert!(error.to_string().contains(text), "{error}");
}
