//! Compares the adapter with the `redis` crate's own connection, each on a server of its own.

use std::collections::BTreeSet;

use redis::aio::{ConnectionLike, MultiplexedConnection};
use redis::{
    AsyncTypedCommands, Cmd, Direction, Pipeline, RedisFuture, RedisResult, Script, Value, cmd,
    pipe,
};
use shoal_client_tokio::{Client, Frame};
use shoal_test_cluster::{Extensions, TestCluster};

/// Each command that a typed method sends, including those of the optional features of `redis`, and
/// some whose replies differ between the protocols. Keys start with `@`. A command with a random
/// reply has only one choice. The list omits the commands that Shoal lacks, and those whose reply
/// can differ between two servers: `CLIENT ID` and `ACL GENPASS`. It also omits `HOTKEYS`, whose
/// methods `redis` implements only for its own connections.
const COMMANDS: &str = include_str!("../data/typed-commands.txt");

/// A connection that sends everything through both, and requires equal replies. A typed method
/// depends only on that reply, whichever type its caller asks for.
struct Both {
    own: MultiplexedConnection,
    adapter: Client,
    _servers: [TestCluster; 2],
}

impl Both {
    async fn start(is_standalone: bool, options: &str) -> Self {
        let servers = [(); 2].map(|()| {
            let extensions = Extensions::new([&shoal_json::JSON, &shoal_bloom::BLOOM]).unwrap();
            let builder = TestCluster::builder(1, 0).extensions(extensions);
            match is_standalone {
                true => builder.standalone().start().unwrap(),
                false => builder.start().unwrap(),
            }
        });
        let url =
            |server: &TestCluster| format!("redis://{}{options}", server.nodes()[0].address());
        let own = redis::Client::open(url(&servers[0])).unwrap();
        let patient = redis::AsyncConnectionConfig::new()
            .set_connection_timeout(None)
            .set_response_timeout(None);
        let own = own.get_multiplexed_async_connection_with_config(&patient);
        Self {
            own: own.await.unwrap(),
            adapter: Client::connect(&url(&servers[1])).await.unwrap(),
            _servers: servers,
        }
    }
}

impl ConnectionLike for Both {
    fn req_packed_command<'a>(&'a mut self, cmd: &'a Cmd) -> RedisFuture<'a, Value> {
        Box::pin(async move {
            let reply = self.adapter.req_packed_command(cmd).await;
            let expected = self.own.req_packed_command(cmd).await;
            let sent = cmd.get_packed_command();
            assert_eq!(reply, expected, "{}", sent.escape_ascii());
            reply
        })
    }

    fn req_packed_commands<'a>(
        &'a mut self,
        pipeline: &'a Pipeline,
        offset: usize,
        count: usize,
    ) -> RedisFuture<'a, Vec<Value>> {
        Box::pin(async move {
            let replies = self
                .adapter
                .req_packed_commands(pipeline, offset, count)
                .await;
            let expected = self.own.req_packed_commands(pipeline, offset, count).await;
            assert_eq!(replies, expected);
            replies
        })
    }

    fn get_db(&self) -> i64 {
        self.own.get_db()
    }
}

async fn use_typed_commands(both: &mut Both) -> RedisResult<()> {
    both.zadd_multiple("due", &[(1, "job"), (2, "next")])
        .await?;
    assert_eq!(both.zpopmin("due", 1).await?, ["job", "1"]);
    assert_eq!(both.zpopmax("due", 1).await?, ["next", "2"]);
    both.rpush("list", "a").await?;
    both.lmpop(1, "list", Direction::Left, 1).await?;

    both.hset("hash", "field", 1).await?;
    let fields: Vec<String> = redis::AsyncCommands::hgetall(both, "hash").await?;
    assert_eq!(fields, ["field", "1"]);
    let mut pipeline = pipe();
    pipeline.zadd("due", "job", 1).ignore().zpopmin("due", 1);
    for _ in 0..2 {
        let (popped,): (Vec<String>,) = pipeline.query_async(both).await?;
        assert_eq!(popped, ["job", "1"]);
        pipeline.atomic();
    }
    let script = Script::new("return {false, {double = 1.5}, {map = {a = 1}}}");
    script.invoke_async(both).await.map(|_: Value| ())
}

#[tokio::test]
async fn typed_commands_with_the_default_url_return_what_they_have_removed() {
    for is_standalone in [true, false] {
        let mut both = Both::start(is_standalone, "").await;
        use_typed_commands(&mut both).await.unwrap();
        let direct = both.adapter.query(("HGETALL", "hash")).await;
        assert!(matches!(direct, Ok(Frame::Map(_))), "{direct:?}");
    }
}

#[tokio::test]
async fn command_of_every_typed_method_gets_the_reply_of_the_own_connection() {
    for is_standalone in [true, false] {
        for options in ["", "?protocol=2", "?protocol=3"] {
            let mut both = Both::start(is_standalone, options).await;
            for line in COMMANDS.split([';', '\n']).filter(|line| !line.is_empty()) {
                // Only a cluster needs the keys in one slot.
                let line = line.replace('@', if is_standalone { "" } else { "{tag}" });
                let mut command = Cmd::new();
                command.arg(Vec::from_iter(line.split_whitespace()));
                let reply = both.req_packed_command(&command).await.unwrap();
                let is_unknown = format!("{reply:?}").contains("unknown command");
                assert!(!is_unknown, "{line}: {reply:?}");
            }
        }
    }
}

#[tokio::test]
async fn typed_scan_covers_one_shard_and_is_refused_for_several() {
    let mut both = Both::start(false, "").await;
    let keys = BTreeSet::from_iter((0..100).map(|number| format!("key{number}")));
    for key in &keys {
        both.adapter.set(key, 1).await.unwrap();
    }
    let mut scan = both.adapter.scan_match::<_, String>("key*").await.unwrap();
    let mut found = BTreeSet::new();
    while let Some(key) = scan.next_item().await {
        found.insert(key.unwrap());
    }
    assert_eq!(found, keys);

    let cluster = TestCluster::start(2, 0).unwrap();
    let mut client = Client::connect(&cluster.urls()[0]).await.unwrap();
    let refused = cmd("SCAN").arg(0).exec_async(&mut client).await;
    assert!(refused.unwrap_err().to_string().contains("Client::scan"));
}
