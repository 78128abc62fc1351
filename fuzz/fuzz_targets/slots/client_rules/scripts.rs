//! The transaction around a script, and calls by digest.

use shoal_client::{Cause, Config, Error, Frame, Request};

use super::Rule;
use super::draw::Draw;
use super::model::{Driver, address, request, transaction};

pub const RULES: &[Rule] = &[
    source_follows_ask_of_digest,
    script_result_is_final,
    refused_transaction_is_removed,
    digest_follows_source,
    digest_needs_allowed_check,
    digests_are_forgotten_at_the_limit,
];

fn by_digest() -> Request {
    request("EVAL source 1 {a}1").or_by_digest(&["EVALSHA", &"f".repeat(40), "1", "{a}1"])
}

/// Calls a script that must run once. Returns the names of the commands that were sent for it.
fn names(driver: &mut Driver, script: Request) -> String {
    driver.forget();
    let before = driver.executions("EVAL");
    let result = driver.call(script);
    let position = Frame::Integer(driver.cluster.executed.len() as i64 - 1);
    assert_eq!(
        result,
        Ok(driver.cluster.script_result.clone().unwrap_or(position))
    );
    assert_eq!(driver.executions("EVAL"), before + 1);
    let commands = driver.commands("");
    let names = commands.iter().filter_map(|it| it.split(' ').next());
    Vec::from_iter(names.filter(|it| *it != "CLUSTER")).join(" ")
}

fn script_result_is_final(draw: &mut Draw, config: &mut Config) {
    let mut driver = Driver::start(draw, config);
    let (error, refreshes) = draw.pick(&[
        ("MOVED 15495 host-1:7001", 1),
        ("READONLY no", 1),
        ("BUSY now", 0),
        ("OOM now", 0),
    ]);
    driver.cluster.script_result = Some(Frame::error(error));
    assert_eq!(
        names(&mut driver, request("EVAL source 1 {a}1")),
        "MULTI EVAL EXEC"
    );
    assert_eq!(driver.refreshes.len(), refreshes);

    let mut driver = Driver::start(draw, config);
    driver.cluster.script_result = Some(Frame::error(error));
    let result = driver.call(transaction(&["EVAL source 1 {a}1"]));
    assert_eq!(result, Ok(Frame::array([Frame::error(error)])));
    assert_eq!(
        driver.refreshes.len(),
        usize::from(error.starts_with("READONLY"))
    );

    for name in [
        "eval",
        "EVAL_RO",
        "evalsha",
        "EVALSHA_RO",
        "FCALL",
        "FCALL_RO",
    ] {
        driver.forget();
        driver.call(request(&format!("{name} {{a}}1"))).unwrap();
        assert_eq!(driver.nodes("MULTI"), [0], "{name}");
    }
}

fn refused_transaction_is_removed(draw: &mut Draw, config: &mut Config) {
    let mut driver = Driver::start(draw, config);
    let (text, error, retry) = draw.pick(&[
        ("MULTI", "NOPERM denied", ""),
        ("EVAL", "OOM now", " EVAL"),
        (
            "EXEC",
            "EXECABORT Transaction discarded because of: OOM now",
            " EVAL",
        ),
        (
            "EXEC",
            "EXECABORT Transaction discarded because of: NOPERM denied",
            " EVAL",
        ),
    ]);
    driver.refuse(text, error);
    driver.cluster.script_result = draw.maybe(|_| Frame::error("BUSY now"));
    assert_eq!(
        names(&mut driver, request("EVAL source 1 {a}1")),
        format!("MULTI EVAL EXEC{retry}")
    );

    driver.refuse(text, error);
    let expected = match text {
        "MULTI" => Err(Error::OutcomeUnknown(Cause::Rejected(
            address(0),
            error.into(),
        ))),
        _ => Ok(Frame::error(error)),
    };
    assert_eq!(
        driver.call(transaction(&["SET {a}1", "EVAL source 1 {a}1"])),
        expected
    );
}

fn digest_follows_source(draw: &mut Draw, config: &mut Config) {
    const SOURCE: &str = "MULTI EVAL EXEC";
    const DIGEST: &str = "MULTI SCRIPT EVALSHA EXEC";
    // The change to the source is not an attempt of its own.
    config.max_attempts = 1;
    let mut driver = Driver::start(draw, config);
    assert_eq!(
        names(&mut driver, by_digest()),
        format!("MULTI SCRIPT EXEC {SOURCE}")
    );
    assert_eq!(names(&mut driver, by_digest()), DIGEST);
    let other = request("EVAL other 1 {a}1").or_by_digest(&["EVALSHA", &"0".repeat(40)]);
    assert_eq!(names(&mut driver, other.clone()), SOURCE);
    let fallback = format!("{DIGEST} {SOURCE}");
    let (now, next) = match draw.below(3) {
        0 => {
            driver.cluster.has_script = false;
            (&fallback[..], DIGEST)
        }
        1 => {
            driver.refuse(
                "EVALSHA",
                draw.pick(&["ERR unknown", "NOPERM no right to run the command"]),
            );
            (&fallback[..], SOURCE)
        }
        _ => {
            driver.cluster.script_result = Some(Frame::error("NOSCRIPT from the script"));
            (DIGEST, DIGEST)
        }
    };
    assert_eq!(names(&mut driver, by_digest()), now);
    assert_eq!(names(&mut driver, by_digest()), next);
    assert_eq!(
        names(&mut driver, other),
        if now == DIGEST { DIGEST } else { SOURCE }
    );
    driver.refuse("EVALSHA", "PARTIAL effect");
    assert_eq!(
        driver.call(by_digest()) == Ok(Frame::error("PARTIAL effect")),
        next == DIGEST
    );
}

/// A connection remembers 400 digests.
fn digests_are_forgotten_at_the_limit(draw: &mut Draw, config: &mut Config) {
    let mut driver = Driver::start(draw, config);
    driver.run(by_digest());
    let others = draw.pick(&[1, 399, 400]);
    for serial in 0..others {
        let digest = format!("{serial:040}");
        driver.run(request("EVAL other 1 {a}1").or_by_digest(&["EVALSHA", &digest]));
    }
    let sent = names(&mut driver, by_digest());
    assert_eq!(sent.contains("EVALSHA"), others < 400);
}

fn digest_needs_allowed_check(draw: &mut Draw, config: &mut Config) {
    let mut driver = Driver::start(draw, config);
    let trial = "MULTI SCRIPT EXEC MULTI EVAL EXEC";
    let (text, error, first, second) = draw.pick(&[
        ("SCRIPT", "ERR unknown", "", "MULTI EVAL EXEC"),
        ("MULTI", "NOPERM denied", "", "MULTI EVAL EXEC"),
        ("SCRIPT", "LOADING now", "", trial),
        (
            "EVAL",
            "NOPERM no right to run the 'eval' command",
            " MULTI SCRIPT EVALSHA EXEC",
            "MULTI SCRIPT EVALSHA EXEC",
        ),
    ]);
    driver.cluster.has_script = true;
    driver.refuse(text, error);
    assert_eq!(names(&mut driver, by_digest()), format!("{trial}{first}"));
    assert_eq!(names(&mut driver, by_digest()), second);
}

fn source_follows_ask_of_digest(draw: &mut Draw, config: &mut Config) {
    let mut driver = Driver::start(draw, config);
    driver.cluster.migration = Some((5, ["{a}1".into()].into()));
    driver.run(by_digest());
    driver.cluster.has_script = false;
    driver.forget();
    driver.run(by_digest());
    assert_eq!(driver.nodes("{a}1"), [0, 5, 5]);
}
