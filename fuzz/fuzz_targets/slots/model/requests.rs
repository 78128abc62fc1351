//! Generated settings, and requests in the model's notation.

use std::time::Duration;

use shoal_client::{Config, Credentials, Destination, Request, Version};

use super::super::draw::Draw;
use super::address;

/// Returns settings in which `late_after`, the timeouts and `retry_timeout` are in ascending order.
pub fn configure(draw: &mut Draw) -> Config {
    let mut config = Config::new(address(draw.below(5)));
    config.strict_order = false;
    config.credentials = draw.maybe(|draw| match draw.flag() {
        true => Credentials::password("secret"),
        false => Credentials::user("app", "secret"),
    });
    config.protocol = draw.pick(&[Version::Resp2, Version::Resp3]);
    config.database = draw.pick(&[0, 0, 1, 9]);
    config.announce_cluster_capability = draw.one_in(4);
    config.ordered_replies = draw.flag();
    config.limits_per_node = draw.flag();
    if draw.flag() {
        config.min_backoff = Duration::from_millis(draw.pick(&[1, 5, 30]));
        config.max_backoff = config.min_backoff * draw.pick(&[1, 2, 16]);
        config.min_refresh_interval = Duration::from_millis(draw.pick(&[50, 310]));
        config.late_after = Duration::from_millis(draw.pick(&[700, 1300]));
        config.connect_timeout = Duration::from_millis(draw.pick(&[3001, 4500]));
        config.response_timeout = Duration::from_millis(draw.pick(&[6001, 8000]));
    }
    config
}

pub fn words(command: &str) -> Vec<&str> {
    command.split(' ').collect()
}

fn destination(command: &str) -> Destination {
    let key = command.split(' ').find(|word| word.starts_with('{'));
    key.map_or(Destination::any(), Destination::key)
}

/// Returns a request that is routed by its first key.
pub fn request(command: &str) -> Request {
    Request::new(destination(command), &words(command))
}

pub fn transaction(commands: &[&str]) -> Request {
    Request::transaction(
        destination(commands[0]),
        commands.iter().map(|it| words(it)),
    )
}

/// Returns a command, a transaction or a script with the arguments `keys`.
pub fn any_write(draw: &mut Draw, keys: &str) -> Request {
    match draw.below(3) {
        0 => request(&format!("SET {keys}")),
        1 => transaction(&[&format!("SET {keys}")]),
        _ => request(&format!("EVAL source 1 {keys}")),
    }
}
