//! `shoal backup --verify` for an archive.

use serde_json::json;
use shoal_archive::{Error, Event, Task};

use super::Driver;
use super::session::show;
use super::time::timestamp;
use crate::console::Console;
use crate::extensions::extensions;
use crate::remote::Access;
use crate::store::Store;
use crate::terminal::plural;

pub(crate) async fn run(store: &Store, console: &Console) -> Result<String, String> {
    let task = Task::verify(extensions().clone());
    let mut driver = Driver::new(task, Access::default()).with_store(store);
    let mut verdict =
        "The newest state cannot be restored. For new snapshots, send SIGUSR1 to the archiver";
    loop {
        match driver.next().await {
            Ok(Some(Event::Plan(plan))) => {
                let (keys, time) = (
                    plural(plan.keys, "key", "keys"),
                    timestamp(plan.time).to_string(),
                );
                let event = json!({"event": "verified", "dir": store.to_string(), "time": time, "keys": plan.keys});
                console.emit(
                    event,
                    &format!("The newest state is that of {time}, with {keys}"),
                );
                verdict = "Only earlier times are affected";
            }
            Ok(Some(event)) => show(console, event),
            Ok(None) => return Ok("The archive is intact".into()),
            Err(error @ (Error::Missing(_) | Error::Damaged(_) | Error::Replay(_))) => {
                return Err(format!("{error}\n{verdict}"));
            }
            Err(error) => return Err(error.to_string()),
        }
    }
}
