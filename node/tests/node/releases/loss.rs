//! The record of a loss of data in a snapshot, an archive and a series of backups.

use super::{files_of, releases_from};
use crate::harness::{Server, expect_failure, expect_success, run_shoal, shoal};

#[test]
fn snapshots_of_earlier_releases_keep_their_empty_start() {
    for release in releases_from("157bf771") {
        let files = files_of(release).join("loss");
        let recorded = std::fs::read_to_string(files.join("empty_start_ms")).unwrap();
        let server = Server::start_on(&shoal(), &[], &files);
        let mut client = server.client();
        client.wait_for_reply(&["GET", "after"], "loss");
        assert_eq!(client.info("empty_start_ms"), recorded.trim(), "{release}");
    }
}

#[test]
fn losses_that_earlier_releases_have_recorded_stop_a_restore() {
    for release in releases_from("157bf771") {
        let files = files_of(release).join("loss");
        let backups = std::fs::read_dir(files.join("backups")).unwrap();
        let newest = backups.map(|entry| entry.unwrap().path()).max().unwrap();
        let sources = [
            (files.join("archive"), &["--until", "latest"][..]),
            (newest, &[]),
        ];
        for (source, options) in sources {
            let name = source.display();
            let server = Server::start(&[]);
            let address = server.address();
            let command = ["restore", source.to_str().unwrap(), &address, "--yes"];
            let mut args = [&command, options].concat();
            expect_failure(run_shoal(&args), "--accept-loss");
            assert_eq!(server.text(&["DBSIZE"]), "0", "{name}");

            args.push("--accept-loss");
            expect_success(run_shoal(&args));
            let values = server.text(&["MGET", "after", "later"]);
            assert_eq!(values, "loss loss", "{name}");
        }
    }
}
