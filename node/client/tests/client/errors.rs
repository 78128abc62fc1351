//! The meaning of error replies for the command that gets them.

use std::time::Duration;

use shoal_client_tokio::{Applied, Builder, ToArgs};
use tokio::io::{AsyncReadExt, AsyncWriteExt};

use crate::network::simulate_recommended;

/// Returns the client's verdict on `command`, which a mock server answers with `error`.
async fn verdict(command: impl ToArgs, error: &str) -> Applied {
    let reply = format!("-{error}\r\n");
    let connect = move |_| {
        let ((near, mut far), reply) = (tokio::io::duplex(1024), reply.clone());
        tokio::spawn(async move {
            for reply in ["+PONG\r\n", &reply] {
                assert_ne!(far.read(&mut [0; 1024]).await.unwrap(), 0);
                far.write_all(reply.as_bytes()).await.unwrap();
            }
        });
        std::future::ready(Ok(near))
    };
    let builder = Builder::from_url("cache?cluster=no&protocol=2").unwrap();
    let builder = builder.configure(|it| it.max_attempts = 1);
    let client = builder.connector(connect).connect().await.unwrap();
    let failure = client.query::<()>(command).await.unwrap_err();
    assert!(failure.to_string().contains(error), "{failure}");
    failure.applied()
}

#[tokio::test]
async fn error_of_an_extension_is_not_taken_for_an_unknown_command() {
    for (error, applied) in [
        ("ERR unknown command 'CART.ADD'", Applied::No),
        ("ERR unknown product", Applied::Maybe),
        ("ERR wrong number of items", Applied::Maybe),
    ] {
        assert_eq!(verdict(("CART.ADD", "a"), error).await, applied, "{error}");
    }
}

#[tokio::test]
async fn each_error_in_the_manual_gets_the_verdict_that_its_row_describes() {
    const POSSIBLE_EFFECTS: [&str; 5] = [
        "stay applied",
        "may have missed keys",
        "is permanent",
        "may still take effect",
        "outcome is unknown",
    ];
    let rows = include_str!("../data/errors.md").lines();
    let mut uncertain = 0;
    for row in rows.filter_map(|line| line.strip_prefix("| `")) {
        let (errors, meaning) = row.split_once("` | ").unwrap();
        let errors = Vec::from_iter(errors.split("`<br>`"));
        let may_have_effect = POSSIBLE_EFFECTS.iter().any(|it| meaning.contains(it));
        for (index, error) in errors.iter().enumerate() {
            let is_exempt = meaning.contains("in the last case") && index + 1 < errors.len();
            let expected = match may_have_effect && !is_exempt {
                true => Applied::Maybe,
                false => Applied::No,
            };
            // The manual shows only the beginning of a reply.
            let error = format!("{error} x");
            assert_eq!(verdict(("INCR", "a"), &error).await, expected, "{error}");
            uncertain += usize::from(expected == Applied::Maybe);
        }
    }
    assert!(uncertain >= 8, "{uncertain}");
}

#[test]
fn function_that_a_silent_node_has_not_confirmed_may_have_been_loaded() {
    simulate_recommended(async |network| {
        let client = network.client().await.with_timeout(Duration::from_secs(20));
        // A change does not wait for a node that is considered failing.
        let patience = ("CONFIG", "SET", "cluster-node-timeout", 30_000);
        client.query::<()>(patience).await.unwrap();
        let silent = *network.replicas_of("a").last().unwrap();
        network.world().suspend_process(silent);
        let library = "#!lua name=lib\nredis.register_function('seven', function() return 7 end)";
        let result = client.query::<()>(("FUNCTION", "LOAD", library)).await;
        let error = result.unwrap_err();
        assert!(error.to_string().contains("is committed"), "{error}");
        assert_eq!(error.applied(), Applied::Maybe);
        assert_eq!(client.query(("FCALL", "seven", 0)).await, Ok(7));
    });
}
