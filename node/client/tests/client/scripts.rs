//! Scripts that are called by their digest, in virtual time.

use shoal_client_tokio::{Applied, ErrorKind, Script};

use crate::network::{Network, Setup, failure, simulate, simulate_setups};

const INCREMENT: &str = "return redis.call('INCR', KEYS[1])";

/// Returns the number of times that the owner of the key `a` has executed `command`.
fn calls(network: &Network, command: &str) -> u32 {
    let stats = network.command(network.owner_of("a"), "INFO commandstats");
    let rest = stats.split_once(&format!("cmdstat_{command}:calls="));
    rest.map_or(0, |(_, it)| it.split(',').next().unwrap().parse().unwrap())
}

#[test]
fn script_keeps_its_order_with_a_concurrent_call() {
    simulate_setups(3, async |network| {
        let client = network.client().await;
        let script = Script::new("return redis.call('SET', KEYS[1], 'first')");
        for _ in 0..5 {
            let set = client.query(("SET", "a", "second"));
            let results = tokio::join!(biased; client.eval(&script, "a", ()), set);
            assert_eq!(results, (Ok(()), Ok(())));
            assert_eq!(client.query(("GET", "a")).await, Ok("second".to_owned()));
        }
        let sources = if network.setup == Setup::Sharded {
            5
        } else {
            1
        };
        assert_eq!(calls(network, "eval"), sources);
        assert_eq!(calls(network, "evalsha"), 5 - sources);
    });
}

#[test]
fn script_runs_once_after_a_flush_and_if_it_returns_noscript_itself() {
    simulate_setups(3, async |network| {
        let client = network.client().await;
        let script = Script::new(
            "local count = redis.call('INCR', KEYS[1])
            if ARGV[1] then return {err = ARGV[1]} else return count end",
        );
        for count in [1, 3, 5] {
            assert_eq!(client.eval(&script, "a", ()).await, Ok(count));
            let forged = "NOSCRIPT No matching script. Please use EVAL.";
            let result = client.eval(&script, "a", forged).await;
            assert_eq!(failure(result), (ErrorKind::Reply, Applied::Maybe));
            client.query::<()>(["SCRIPT", "FLUSH"]).await.unwrap();
        }
        assert_eq!(client.query(("GET", "a")).await, Ok(6));
    });
}

#[test]
fn loaded_script_runs_for_a_user_who_may_not_send_sources() {
    simulate(1, 3, async |network| {
        let (client, script) = (network.client().await, Script::new(INCREMENT));
        let load = ["SCRIPT", "LOAD", INCREMENT];
        client.query::<()>(load).await.unwrap();
        network.command(network.owner_of("a"), "ACL SETUSER default -eval");
        for count in 1..=2 {
            assert_eq!(client.eval(&script, "a", ()).await, Ok(count));
        }
        let result = client.eval::<()>(&Script::new("return 1"), "a", ()).await;
        assert_eq!(result.unwrap_err().code(), Some("NOPERM"));
    });
}

#[test]
fn connection_stops_using_digests_once_they_are_denied() {
    simulate(1, 3, async |network| {
        let (client, script) = (network.client().await, Script::new(INCREMENT));
        network.command(network.owner_of("a"), "ACL SETUSER default -evalsha");
        for count in 1..=5 {
            assert_eq!(client.eval(&script, "a", ()).await, Ok(count));
        }
        let errors = network.command(network.owner_of("a"), "INFO errorstats");
        assert!(errors.contains("NOPERM:count=1\r"), "{errors}");
    });
}
