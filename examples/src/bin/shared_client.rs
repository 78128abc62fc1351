//! A service whose 100 tasks share one client. It needs only `shoal-client-tokio` and tokio.
//!
//! `cargo run -p shoal-examples --bin shared_client -- redis://127.0.0.1:7000`
#![allow(clippy::print_stdout, reason = "a program that prints")]

use shoal_client_tokio::{Client, Error};
use std::time::Duration;

#[tokio::main(flavor = "current_thread")]
async fn main() -> Result<(), Box<dyn std::error::Error>> {
    let url = std::env::args().nth(1).ok_or("usage: shared_client URL")?;
    let client = Client::connect(&url).await?;
    let mut tasks = tokio::task::JoinSet::new();
    for user in 0..100 {
        tasks.spawn(visit(client.with_timeout(Duration::from_secs(5)), user));
    }
    let visits = tasks.join_all().await.into_iter();
    println!("{} visits", visits.sum::<Result<u64, _>>()?);
    Ok(())
}

/// Counts a visit, and returns the user's total.
async fn visit(client: Client, user: u32) -> Result<u64, Error> {
    client.query(("INCR", format!("visits:{user}"))).await
}
