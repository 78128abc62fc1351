//! Members on loopback ports, in one process.

#![allow(clippy::unwrap_used, reason = "a test may fail")]

use std::fs;
use std::path::Path;
use std::pin::pin;
use std::task::{Context, Poll, Waker};
use std::time::Duration;

use shoal_group_tokio::{Config, Error, Event, StartError, TcpGroup};
use tempfile::tempdir;
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::{TcpListener, TcpStream};
use tokio::sync::mpsc;
use tokio::{task, time};

const PATIENCE: Duration = Duration::from_secs(60);

async fn listener() -> TcpListener {
    TcpListener::bind("127.0.0.1:0").await.unwrap()
}

/// Starts a group of one. No member connects to its address, so that can stay the same.
async fn start_alone(path: &Path, listener: TcpListener) -> Result<TcpGroup, Error> {
    let address = "127.0.0.1:1".parse().unwrap();
    let mut config = Config::new(address, [address]);
    config.timeout = Duration::from_millis(500);
    TcpGroup::with_listener(config, path, listener).await
}

async fn next_token(group: &mut TcpGroup) -> u64 {
    loop {
        let event = time::timeout(PATIENCE, group.next_event()).await;
        if let Event::Elected(token) = event.unwrap().unwrap() {
            return token;
        }
    }
}

#[tokio::test]
async fn three_members_replace_a_leader_that_is_no_longer_run() {
    let directory = tempdir().unwrap();
    let listeners = [listener().await, listener().await, listener().await];
    let addresses = listeners.each_ref().map(|open| open.local_addr().unwrap());
    let (sender, mut leaders) = mpsc::channel(3);
    for (address, listener) in addresses.into_iter().zip(listeners) {
        let mut config = Config::new(address, addresses);
        config.timeout = Duration::from_millis(500);
        config.secret = Some("secret".into());
        let path = directory.path().join(address.port().to_string());
        let mut group = TcpGroup::with_listener(config, path, listener)
            .await
            .unwrap();
        let sender = sender.clone();
        tokio::spawn(async move { sender.send((next_token(&mut group).await, group)).await });
    }
    drop(sender);
    let (first, mut old) = leaders.recv().await.unwrap();
    let (second, new) = leaders.recv().await.unwrap();
    assert!(first < second);
    assert_ne!(old.myself(), new.myself());
    let resignation =
        async { while old.next_event().await.unwrap() != Event::LeadershipLost(first) {} };
    time::timeout(PATIENCE, resignation).await.unwrap();
}

#[tokio::test]
async fn member_whose_calls_are_canceled_is_elected_and_keeps_its_id_in_a_restart() {
    let directory = tempdir().unwrap();
    let path = directory.path().join("state");
    let mut group = start_alone(&path, listener().await).await.unwrap();
    let canceling = async {
        loop {
            let poll = pin!(group.next_event()).poll(&mut Context::from_waker(Waker::noop()));
            match poll {
                Poll::Ready(Ok(Event::Elected(token))) => break token,
                _ => task::yield_now().await,
            }
        }
    };
    let first = time::timeout(PATIENCE, canceling).await.unwrap();
    let myself = group.myself();
    drop(group);
    let mut group = start_alone(&path, listener().await).await.unwrap();
    assert_eq!(group.myself(), myself);
    assert!(next_token(&mut group).await > first);
}

#[tokio::test]
async fn client_of_another_protocol_is_disconnected() {
    let (directory, listener) = (tempdir().unwrap(), listener().await);
    let mut client = TcpStream::connect(listener.local_addr().unwrap())
        .await
        .unwrap();
    let mut group = start_alone(&directory.path().join("state"), listener)
        .await
        .unwrap();
    tokio::spawn(async move { while group.next_event().await.is_ok() {} });
    client.write_all(b"GET / HTTP/1.1\r\n\r\n").await.unwrap();
    let reply = time::timeout(PATIENCE, client.read(&mut [0])).await;
    assert_eq!(reply.unwrap().unwrap(), 0);
}

#[tokio::test]
async fn failed_save_stops_the_member_for_good() {
    let directory = tempdir().unwrap();
    let obstacle = directory.path().join("state.tmp");
    fs::create_dir(&obstacle).unwrap();
    let mut group = start_alone(&directory.path().join("state"), listener().await)
        .await
        .unwrap();
    assert!(matches!(
        group.next_event().await,
        Err(Error::StateFile { .. })
    ));
    fs::remove_dir(&obstacle).unwrap();
    assert!(matches!(group.next_event().await, Err(Error::Stopped)));
}

#[cfg(unix)]
#[tokio::test]
async fn leader_whose_save_hangs_reports_its_loss() {
    let directory = tempdir().unwrap();
    let listeners = [listener().await, listener().await, listener().await];
    let addresses = listeners.each_ref().map(|open| open.local_addr().unwrap());
    let (sender, mut leaders) = mpsc::channel(3);
    for (address, listener) in addresses.into_iter().zip(listeners) {
        let mut config = Config::new(address, addresses);
        config.timeout = Duration::from_millis(500);
        let path = directory.path().join(address.port().to_string());
        let group = TcpGroup::with_listener(config, &path, listener).await;
        let (mut group, sender) = (group.unwrap(), sender.clone());
        tokio::spawn(async move {
            sender
                .send((next_token(&mut group).await, group, path))
                .await
        });
    }
    let (token, mut leader, path) = leaders.recv().await.unwrap();
    // Opening a pipe blocks until it has a reader.
    let pipe = path.with_added_extension("tmp");
    let created = std::process::Command::new("mkfifo").arg(&pipe).status();
    assert!(created.unwrap().success());
    // The leader saves its state when it meets a new process.
    let outsider = listener().await;
    let address = outsider.local_addr().unwrap();
    let config = Config::new(address, [address, leader.myself().address]);
    let outsider = TcpGroup::with_listener(config, directory.path().join("new"), outsider).await;
    let mut outsider = outsider.unwrap();
    tokio::spawn(async move { while outsider.next_event().await.is_ok() {} });

    let loss =
        async { while leader.next_event().await.unwrap() != Event::LeadershipLost(token) {} };
    let result = time::timeout(PATIENCE, loss).await;
    // The runtime waits for the blocked save when it shuts down.
    let _reader = fs::File::options()
        .read(true)
        .write(true)
        .open(pipe)
        .unwrap();
    result.unwrap();
}

#[tokio::test]
async fn unusable_state_file_is_refused() {
    let directory = tempdir().unwrap();
    let path = directory.path().join("state");
    let refusal = async |path: &Path| start_alone(path, listener().await).await.unwrap_err();
    let error = refusal(&path.join("state")).await;
    assert!(matches!(error, Error::StateFile { .. }), "{error}");

    let owner = start_alone(&path, listener().await).await.unwrap();
    assert!(matches!(refusal(&path).await, Error::StateInUse(_)));
    drop(owner);

    fs::write(&path, "").unwrap();
    let error = refusal(&path).await;
    assert!(matches!(error, Error::Start(StartError::DamagedState(_))));
    fs::write(&path, vec![b'\n'; 2 << 20]).unwrap();
    assert!(matches!(refusal(&path).await, Error::StateFile { .. }));
}

#[cfg(unix)]
#[tokio::test]
async fn state_file_behind_a_link_is_saved_and_locked_in_its_target() {
    let directory = tempdir().unwrap();
    let [link, target, cycle] = ["link", "target", "cycle"].map(|name| directory.path().join(name));
    std::os::unix::fs::symlink("target", &link).unwrap();
    let mut owner = start_alone(&link, listener().await).await.unwrap();
    next_token(&mut owner).await;
    assert!(link.is_symlink() && target.is_file());
    let rival = start_alone(&target, listener().await).await;
    assert!(matches!(rival, Err(Error::StateInUse(_))));

    std::os::unix::fs::symlink("cycle", &cycle).unwrap();
    let endless = start_alone(&cycle, listener().await).await;
    assert!(matches!(endless, Err(Error::StateFile { .. })));
}

#[tokio::test]
async fn listener_on_all_interfaces_needs_a_secret() {
    let directory = tempdir().unwrap();
    let listener = TcpListener::bind("0.0.0.0:0").await.unwrap();
    let result = start_alone(&directory.path().join("state"), listener).await;
    assert!(matches!(
        result,
        Err(Error::Start(StartError::MissingSecret(_)))
    ));
}

#[tokio::test]
async fn address_in_use_is_refused() {
    let (directory, taken) = (tempdir().unwrap(), listener().await);
    let address = taken.local_addr().unwrap();
    let result = TcpGroup::bind(
        Config::new(address, [address]),
        directory.path().join("state"),
    );
    assert!(
        matches!(result.await, Err(Error::Listen { address: failed, .. }) if failed == address)
    );
}

#[tokio::test]
async fn unspecified_address_is_refused_with_advice() {
    let directory = tempdir().unwrap();
    let member = "127.0.0.1:7101".parse().unwrap();
    let config = Config::new("0.0.0.0:0".parse().unwrap(), [member]);
    let result = TcpGroup::bind(config, directory.path().join("state")).await;
    let error = result.unwrap_err().to_string();
    assert!(error.contains("with_listener"), "{error}");
}
