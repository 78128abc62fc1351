//! The facts about a command that the client derives from its name.

/// The sequence of frames that a node sends in response to a request.
#[derive(Clone, Copy, Debug, Eq, PartialEq)]
pub(crate) enum Shape {
    /// One reply.
    Command,
    /// One reply for MULTI, one for each command, and one for EXEC.
    Transaction { commands: u32 },
    /// One reply each for MULTI, the script call and EXEC. A script can return any error text, but
    /// its reply is nested in that of EXEC, where it cannot be mistaken for a rejection.
    Script,
    /// Like `Script`, with SCRIPT EXISTS before the call.
    CheckedScript,
    /// One reply to a script call. The reply is final, whatever its text.
    BareScript,
    /// An optional error, and then the reply to an appended `HELLO 3`. A successful subscription
    /// command sends only pushes, so HELLO marks its end. Unlike PING, HELLO cannot be denied by an
    /// ACL or by the state of the server.
    Subscription,
    /// The request is never sent.
    Unsupported,
}

/// A reason to send a command in an unusual way.
#[derive(Clone, Copy, Debug, Eq, PartialEq)]
pub(crate) enum Quirk {
    /// The command is a read whose state, such as a cursor, is valid on only one node.
    NeedsPrimary,
    /// The command waits for entries after its own start. A repetition would skip those in between.
    StartsNow,
    /// The command must reach a node that is running a script, and therefore refuses SELECT.
    Interrupts,
    /// The command succeeds on a replica, but does not reach the subscribers of the primary.
    Publishes,
}

pub(crate) fn classify(args: &[impl AsRef<[u8]>]) -> (Shape, Option<Quirk>) {
    let Some(name) = args.first().map(AsRef::as_ref) else {
        return (Shape::Unsupported, None);
    };
    let mut buffer = [0; b"PUNSUBSCRIBE".len()];
    let Some(upper) = buffer.get_mut(..name.len()) else {
        return (Shape::Command, None);
    };
    upper.copy_from_slice(name);
    upper.make_ascii_uppercase();
    let has_subcommand = |name: &[u8]| {
        args.get(1)
            .is_some_and(|arg| arg.as_ref().eq_ignore_ascii_case(name))
    };
    let command = |quirk| (Shape::Command, Some(quirk));
    match &*upper {
        b"SUBSCRIBE" | b"PSUBSCRIBE" | b"SSUBSCRIBE" | b"UNSUBSCRIBE" | b"PUNSUBSCRIBE"
        | b"SUNSUBSCRIBE" => (Shape::Subscription, None),
        b"EVAL" | b"EVAL_RO" | b"EVALSHA" | b"EVALSHA_RO" | b"FCALL" | b"FCALL_RO" => {
            (Shape::Script, None)
        }
        b"ASKING" | b"AUTH" | b"DISCARD" | b"EXEC" | b"HELLO" | b"MONITOR" | b"MULTI"
        | b"PSYNC" | b"QUIT" | b"READONLY" | b"READWRITE" | b"REPLCONF" | b"RESET" | b"SELECT"
        | b"SYNC" | b"WATCH" => (Shape::Unsupported, None),
        b"CLIENT" if has_subcommand(b"REPLY") => (Shape::Unsupported, None),
        b"SCRIPT" if has_subcommand(b"DEBUG") => (Shape::Unsupported, None),
        b"SCRIPT" | b"FUNCTION" if has_subcommand(b"KILL") => command(Quirk::Interrupts),
        b"CLUSTERSCAN" | b"HSCAN" | b"SCAN" | b"SSCAN" | b"ZSCAN" => command(Quirk::NeedsPrimary),
        b"PUBLISH" | b"SPUBLISH" => command(Quirk::Publishes),
        b"XREAD" if args.iter().any(|arg| matches!(arg.as_ref(), b"$" | b"+")) => {
            command(Quirk::StartsNow)
        }
        _ => (Shape::Command, None),
    }
}
