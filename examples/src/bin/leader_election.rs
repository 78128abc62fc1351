//! A service of three processes, of which only the leader works. Run each in its own terminal:
//!
//! ```sh
//! members=127.0.0.1:7101,127.0.0.1:7102,127.0.0.1:7103
//! cargo run -p shoal-examples --bin leader_election -- a.state 127.0.0.1:7101 $members
//! cargo run -p shoal-examples --bin leader_election -- b.state 127.0.0.1:7102 $members
//! cargo run -p shoal-examples --bin leader_election -- c.state 127.0.0.1:7103 $members
//! ```
//!
//! Then kill or suspend the leader, or restart a process without its state file. On several
//! machines, give all processes the same random `GROUP_SECRET` in their environment.
#![allow(clippy::print_stdout, reason = "a program that prints")]

use std::time::Duration;

use shoal_group_tokio::{Config, Event, TcpGroup};

#[tokio::main(flavor = "current_thread")]
async fn main() -> Result<(), Box<dyn std::error::Error>> {
    let args: Vec<String> = std::env::args().collect();
    let [_, state_file, address, members] = &args[..] else {
        return Err("arguments: STATE_FILE ADDRESS ADDRESS,ADDRESS,...".into());
    };
    let members: Result<Vec<_>, _> = members.split(',').map(str::parse).collect();
    let mut config = Config::new(address.parse()?, members?);
    config.secret = std::env::var("GROUP_SECRET").ok().map(String::into_bytes);
    let group = TcpGroup::bind(config, state_file).await;
    let mut group = group.map_err(|error| error.to_string())?;

    let mut token = None;
    let mut schedule = tokio::time::interval(Duration::from_secs(1));
    loop {
        tokio::select! {
            event = group.next_event() => {
                let event = event?;
                println!("{event}");
                match event {
                    Event::Elected(new) => token = Some(new),
                    Event::LeadershipLost(_) => token = None,
                    _ => {}
                }
            }
            _ = schedule.tick() => {
                if let Some(token) = token {
                    // Send the token with each write to a shared resource.
                    println!("working with token {token}");
                }
            }
        }
    }
}
