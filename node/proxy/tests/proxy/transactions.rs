//! The commands that a transaction may contain.

use crate::{on_both, on_both_with};

#[test]
fn select_of_the_current_database_is_queued() {
    on_both(|mut net| {
        let client = net.client();
        assert_eq!(
            net.call(client, "MULTI; EVAL x 1 b; SELECT 0; EXEC"),
            "OK; QUEUED; QUEUED; [b OK]"
        );
        assert_eq!(
            net.call(client, "SELECT 2; MULTI; SELECT 2; GET c; EXEC"),
            "OK; OK; QUEUED; QUEUED; [OK c]"
        );
    });
}

#[test]
fn select_of_another_database_fails_the_transaction() {
    on_both(|mut net| {
        let client = net.client();
        assert_eq!(net.call(client, "SELECT 2"), "OK");
        for database in ["0", "02", "-2", "x"] {
            let commands = format!("MULTI; SELECT {database}; EXEC");
            assert_eq!(net.call(client, &commands), "OK; -ERR; -EXECABORT");
        }
    });
}

#[test]
fn select_keeps_its_place_in_a_split_transaction() {
    on_both_with(
        |config| config.splits_transactions = true,
        |mut net| {
            let client = net.client();
            assert_eq!(
                net.call(client, "MULTI; GET a; SELECT 0; GET b; EXEC"),
                "OK; QUEUED; QUEUED; QUEUED; [a OK b]"
            );
        },
    );
}
