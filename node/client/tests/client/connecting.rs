//! URLs, logins and runtimes.

use std::future::ready;
use std::io;
use std::sync::Mutex;

use shoal_client_tokio::{Applied, Builder, Client, Config, ErrorKind};
use shoal_test_cluster::TestCluster;
use tokio_rustls::LazyConfigAcceptor;
use tokio_rustls::rustls::CipherSuite;
use tokio_rustls::rustls::crypto::{CryptoProvider, ring};
use tokio_rustls::rustls::server::Acceptor;

fn config(url: &str) -> Config {
    let mut parsed = None;
    let builder = Builder::from_url(url).unwrap();
    let _ = builder.configure(|config| parsed = Some(config.clone()));
    parsed.unwrap()
}

#[test]
fn url_gives_the_nodes_and_the_database() {
    for (url, node, database) in [
        ("cache", "cache:6379", 0),
        (" cache:7000\n", "cache:7000", 0),
        ("redis://cache/", "cache:6379", 0),
        (
            "VALKEY://app:a@b/c?d@cache:7000/3?protocol=2&",
            "cache:7000",
            3,
        ),
        ("redis://cache?db=2&protocol=resp3", "cache:6379", 2),
        (
            "unix:///run/a@b%20c.sock?db=1&pass=x",
            "/run/a@b c.sock:0",
            1,
        ),
        ("redis+unix://app:x@/run/a.sock", "/run/a.sock:0", 0),
        ("redis://[::1]", "::1:6379", 0),
        ("redis://[::1]:7000/1", "::1:7000", 1),
    ] {
        let config = config(url);
        assert_eq!(
            (config.seed_node.to_string().as_str(), config.database),
            (node, database)
        );
    }
    assert_eq!(config("a?node=b&node=c:1").extra_seed_nodes.len(), 2);
    assert!(config("a?cluster=no").standalone);
}

#[test]
fn invalid_url_is_explained_without_quoting_it() {
    for (url, reason) in [
        ("http://:secret@cache", "scheme"),
        ("", "<host>"),
        ("redis://app:secret", "<host>"),
        ("redis://cache:70000", "<host>"),
        ("redis://a:1,b:2", "<host>"),
        ("redis://::1", "IPv6"),
        ("redis://cache/secret", "database"),
        ("redis://cache?token=secret", "options"),
        ("unix://?pass=secret", "path"),
    ] {
        let error = Builder::from_url(url).unwrap_err();
        let text = error.to_string();
        assert_eq!(error.kind(), ErrorKind::Config);
        assert!(text.contains(reason) && !text.contains("secret"), "{text}");
    }
}

#[tokio::test]
async fn login_from_the_url_is_used_and_never_printed() {
    let conf = "requirepass s3cret\nuser app on >s3c:ret ~* +@all";
    let cluster = TestCluster::builder(1, 0).config(conf).start().unwrap();
    let node = cluster.nodes()[0].address();
    for (login, user) in [
        (":s3cret", "default"),
        ("s3cret", "default"),
        ("app:s3c%3Aret", "app"),
    ] {
        let client = Client::connect(&format!("redis://{login}@{node}"))
            .await
            .unwrap();
        assert_eq!(client.query(["ACL", "WHOAMI"]).await, Ok(user.to_owned()));
        assert!(!format!("{client:?}").contains("s3c"));
    }
    for url in [
        format!("{node}?user=app&pass=s3c:ret"),
        format!("app@{node}?password=s3c:ret"),
    ] {
        let client = Client::connect(&url).await.unwrap();
        assert_eq!(client.query(["ACL", "WHOAMI"]).await, Ok("app".to_owned()));
    }
    for url in [
        format!("{node}"),
        format!("{node}?protocol=2"),
        format!("app:wrong@{node}"),
    ] {
        let error = Client::connect(&url).await.unwrap_err();
        assert_eq!(error.kind(), ErrorKind::Login, "{error}");
    }
}

#[tokio::test]
async fn second_node_of_the_url_replaces_one_that_is_down() {
    let cluster = TestCluster::start(3, 0).unwrap();
    let [down, up] = [0, 1].map(|index| cluster.nodes()[index]);
    cluster.kill(down).unwrap();
    let error = Client::connect(&down.address().to_string())
        .await
        .unwrap_err();
    assert_eq!(error.kind(), ErrorKind::Connection);
    let url = format!("{}?node={}", down.address(), up.address());
    assert_eq!(
        Client::connect(&url).await.unwrap().slot_map().covered(),
        16384
    );
}

#[test]
fn client_whose_runtime_has_shut_down_fails_instead_of_hanging() {
    let runtime = || {
        tokio::runtime::Builder::new_current_thread()
            .enable_all()
            .build()
            .unwrap()
    };
    let cluster = TestCluster::start(1, 0).unwrap();
    let client = runtime()
        .block_on(Client::connect(&cluster.urls()[0]))
        .unwrap();
    runtime().block_on(async {
        let error = client.query::<()>(("INCR", "a")).await.unwrap_err();
        assert_eq!(
            (error.kind(), error.applied()),
            (ErrorKind::Connection, Applied::No)
        );
        assert!(client.refresh().await.is_err());
        assert!(client.subscriber().next().await.is_err());
    });
}

#[tokio::test]
async fn tls_offers_the_cipher_suites_of_the_applications_provider() {
    #[expect(deprecated, reason = "ring lacks only post-quantum algorithms")]
    let provider = CryptoProvider {
        cipher_suites: vec![ring::cipher_suite::TLS13_CHACHA20_POLY1305_SHA256],
        ..ring::default_provider()
    };
    provider.install_default().unwrap();
    let (near, far) = tokio::io::duplex(16 << 10);
    let near = Mutex::new(Some(near));
    let connect = move |_| {
        ready(
            near.lock()
                .unwrap()
                .take()
                .ok_or(io::Error::other("closed")),
        )
    };
    let builder = Builder::from_url("rediss://cache")
        .unwrap()
        .connector(connect);
    let builder = builder.root_certificates(include_str!("../data/root.crt"));
    let server = async {
        let start = LazyConfigAcceptor::new(Acceptor::default(), far).await;
        start.unwrap().client_hello().cipher_suites().to_vec()
    };
    let (_, mut suites) = tokio::join!(builder.connect(), server);
    suites.retain(|it| *it != CipherSuite::TLS_EMPTY_RENEGOTIATION_INFO_SCSV);
    assert_eq!(suites, [CipherSuite::TLS13_CHACHA20_POLY1305_SHA256]);
}
