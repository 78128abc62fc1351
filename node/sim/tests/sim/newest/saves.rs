//! A save of a replica's old data does not overwrite the file of a full resync.

use core::time::Duration;

use super::*;

#[test]
fn save_during_a_full_resync_leaves_the_newer_file() {
    let mut resynced = 0;
    for (command, delay) in [("SAVE", 2000), ("SHUTDOWN SAVE", 2000), ("BGSAVE", 0)] {
        for micros in (0..36_000).step_by(1500) {
            let mut world = preconfigured(1, 4, 3, "save \"\"\nrepl-diskless-load disabled\n");
            for key in 0..10 {
                write(&mut world, A, &format!("{{b}}{key}"), "old", 1);
            }
            ok(
                &mut world,
                D,
                &format!("CONFIG SET rdb-key-save-delay {delay}"),
            );
            // The command arrives from before the resync until after it.
            let client = world.client(D);
            for time in (0..36_000).step_by(1500) {
                if time == micros {
                    world.send(client, format!("{command}\r\n").as_bytes());
                }
                if time == 21_000 && world.is_running(D) {
                    world.cmd(A, "DEBUG CHANGE-REPL-ID");
                    world.reset_replication_link(D).unwrap();
                    world.cmd(A, "SET b new");
                }
                world.run_for(Duration::from_micros(1500)).unwrap();
            }
            world.advance_ms(500);
            match command {
                "SHUTDOWN SAVE" => assert!(!world.is_running(D)),
                _ => assert!(world.receive(client).starts_with(b"+")),
            }
            let is_resynced = world
                .log()
                .to_string()
                .matches("Finished with success")
                .count()
                > 1;
            resynced += u32::from(is_resynced);
            world.kill(A);
            world.reboot(D);
            world.advance_ms(100);
            let keys = world.data(D).unwrap().keyspace().total_keys();
            assert_eq!(
                keys,
                10 + usize::from(is_resynced),
                "{command} at {micros}\n{}",
                world.log()
            );
        }
    }
    assert!(resynced >= 32, "{resynced}");
}
