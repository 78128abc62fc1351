//! Runs the first command and the transcript of the top-level README.

use super::recommended::{connect, free_base_port};
use crate::harness::local::Local;
use crate::harness::{Client, WAIT_TIMEOUT, words};

const README: &str = include_str!("../../../../README.md");

/// Returns the lines of the first code block of `language`.
fn block(language: &str) -> Vec<&'static str> {
    let (_, rest) = README.split_once(&format!("```{language}\n")).unwrap();
    rest.lines().take_while(|line| *line != "```").collect()
}

/// Returns the words of a line, with `#` in place of each number, because ports and times vary.
fn pattern(line: &str) -> String {
    let mut chars = Vec::from_iter(line.replace(|it: char| it.is_ascii_digit(), "#").chars());
    chars.dedup_by(|next, previous| *next == '#' && *previous == '#');
    Vec::from_iter(String::from_iter(chars).split_whitespace()).join(" ")
}

/// Types each line that starts with `>`, and expects the others in order. Further output may
/// come between them.
#[test]
#[ignore = "slow"]
fn first_command_prints_the_transcript() {
    let args = block("sh")[0].strip_prefix("cargo run --release -- local ");
    let (first, home) = (free_base_port(), tempfile::tempdir().unwrap());
    let mut local = Local::start(first, home.path(), &words(args.unwrap()));
    let mut output = Vec::new();
    for line in block("text") {
        let Some(input) = line.strip_prefix("> ") else {
            loop {
                let next = local.output.recv_timeout(3 * WAIT_TIMEOUT);
                let next = next.unwrap_or_else(|error| panic!("{line}: {error}: {output:#?}"));
                let is_expected = pattern(&next) == pattern(line);
                output.push(next);
                if is_expected {
                    break;
                }
            }
            continue;
        };
        // Replication is asynchronous, and a test types faster than a reader.
        if input == "k" {
            for port in first..first + 3 {
                let mut node = Client::try_connect(port).unwrap();
                node.wait_for_reply(&["DBSIZE"], "1");
            }
        }
        local.process.enter(input);
    }
    assert_eq!(connect(&output).text(&["DBSIZE"]), "1");
    local.interrupt();
}
