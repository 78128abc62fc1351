//! The tools of Redis against a server on the codec.

use std::pin::pin;
use std::process::Command;

use futures_util::future::{Either, select};
use futures_util::{SinkExt, StreamExt};
use shoal_codec::bytes::Bytes;
use shoal_codec::tokio_util::codec::Framed;
use shoal_codec::{Frame, RequestCodec};
use shoal_testkit::{WAIT_TIMEOUT, run_with_input, succeeded, tool};
use tokio::net::{TcpListener, TcpStream};
use tokio::task::{JoinSet, spawn_blocking};
use tokio::time::timeout;

/// Answers every request of a connection, and returns the requests.
async fn serve(stream: TcpStream) -> Vec<Vec<Bytes>> {
    let mut client = Framed::new(stream, RequestCodec::default());
    let mut requests = Vec::new();
    while let Some(request) = client.next().await {
        let request = match request {
            // redis-benchmark does not always read the last replies.
            Err(error) if error.kind() == std::io::ErrorKind::ConnectionReset => break,
            request => request.unwrap(),
        };
        let reply = match &request[..] {
            [name, text] if name == "ECHO" => text.clone().into(),
            [name, _, option] if name == "CONFIG" => Frame::from_iter([option.clone(), "".into()]),
            _ => "OK".into(),
        };
        requests.push(request);
        if client.send(reply).await.is_err() {
            break;
        }
    }
    requests
}

/// Runs a tool against a new server. Returns its output, and the requests of all its connections.
async fn run(name: &str, args: &[&str], input: String) -> (String, Vec<Vec<Bytes>>) {
    let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
    let port = listener.local_addr().unwrap().port().to_string();
    let mut command = Command::new(tool(name));
    command.args(["-h", "127.0.0.1", "-p", &port]).args(args);
    let mut process = spawn_blocking(move || run_with_input(&mut command, &input));
    let mut connections = JoinSet::new();
    let output = timeout(WAIT_TIMEOUT, async {
        loop {
            match select(pin!(listener.accept()), &mut process).await {
                Either::Left((accepted, _)) => {
                    let (stream, _) = accepted.unwrap();
                    connections.spawn(serve(stream));
                }
                Either::Right((output, _)) => break output.unwrap(),
            }
        }
    });
    let output = output.await.expect("the tool does not finish");
    (succeeded(&output), connections.join_all().await.concat())
}

#[tokio::test]
#[ignore = "needs redis-cli"]
async fn redis_cli_pipes_arrays_and_inline_commands() {
    let input = "*3\r\n$3\r\nSET\r\n$1\r\nk\r\n$3\r\na b\r\nSET k 'a b'\n".repeat(2000);
    let (output, mut requests) = run("redis-cli", &["--pipe"], input).await;
    assert!(output.contains("errors: 0, replies: 4000"), "{output}");
    // The tool ends its input with an empty line and this command.
    assert_eq!(requests.pop().unwrap()[0], "ECHO");
    assert_eq!(requests, [["SET", "k", "a b"]; 4000]);
}

#[tokio::test]
#[ignore = "needs redis-benchmark"]
async fn redis_benchmark_completes_its_default_tests() {
    let args = ["--csv", "-n", "100", "-c", "4"];
    let (output, requests) = run("redis-benchmark", &args, String::new()).await;
    for test in ["PING_INLINE", "PING_MBULK", "SET", "LRANGE_600", "MSET"] {
        assert!(output.contains(&format!("\n\"{test}")), "{output}");
    }
    let pings = requests.iter().filter(|request| **request == ["PING"]);
    assert_eq!(pings.count(), 200);
}
