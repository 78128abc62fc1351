//! Short deterministic scripts, which also form a function library.

pub(super) const LIBRARY_NAME: &str = "generated";

#[derive(Clone, Copy)]
pub(super) struct Script {
    pub(super) function: &'static str,
    pub(super) body: &'static str,
    /// The template for the keys and arguments.
    pub(super) arguments: &'static str,
}

pub(super) const READ_ONLY: Script = Script {
    function: "generated_read",
    body: "return {redis.call('GET', KEYS[1]), redis.call('LRANGE', KEYS[2], 0, 3)}",
    arguments: "2 <counter> <list>",
};

pub(super) const ALL: [Script; 4] = [
    READ_ONLY,
    Script {
        function: "generated_count",
        body: "return redis.call('RPUSH', KEYS[2], redis.call('INCR', KEYS[1]))",
        arguments: "2 <counter> <list>",
    },
    Script {
        function: "generated_move",
        body: "return redis.call('SADD', KEYS[2], redis.call('LPOP', KEYS[1]) or ARGV[1])",
        arguments: "2 <list> <set> <member>",
    },
    // The write must stay, although the script usually replies with an error.
    Script {
        function: "generated_fail",
        body: "redis.call('SET', KEYS[1], ARGV[1]) return redis.pcall('INCR', KEYS[1])",
        arguments: "1 <string> <value>",
    },
];

pub(super) fn library() -> String {
    let functions = ALL.map(|Script { function, body, .. }| {
        let is_read_only = function == READ_ONLY.function;
        let flags = if is_read_only { "'no-writes'" } else { "" };
        format!(
            "redis.register_function{{function_name='{function}', flags={{{flags}}}, \
             callback=function(KEYS, ARGV) {body} end}}\n"
        )
    });
    format!("#!lua name={LIBRARY_NAME}\n{}", functions.concat())
}
