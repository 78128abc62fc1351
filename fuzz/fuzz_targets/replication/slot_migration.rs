//! Fuzzes both sides of a slot migration, and the journal, with arbitrary input and events.
//!
//! The source must not resume writes after a grant without a reason, and its behavior must not
//! depend on the read size. The target must take over only with a valid grant and after its
//! replicas have the data. Messages and journals must round-trip.
//!
//! The input consists of steps that are separated by `|`. The first byte of a step selects the
//! operation, and the remaining bytes are its argument. Unknown operations are ignored.
//!
//! Each input also seeds generated messages, a journal, and a scripted peer for each side.
#![no_main]

#[path = "generated/basics.rs"]
mod basics;
#[path = "../shared/draw.rs"]
mod draw;
#[path = "generated/slot_migration/mod.rs"]
mod generated;
#[path = "../shared/multibulk.rs"]
mod multibulk;

use std::time::Duration;

use libfuzzer_sys::fuzz_target;
use shoal_migration::{
    Args, Bytes, Export, ExportEvent, Import, ImportEvent, Journal, Message, MigrationConfig,
    MigrationId, NodeId, Now, Outcome, Owner, Plan, SlotSet, SourceStatus,
};
use shoal_resp::{Limits, RequestParser};

/// An export, and the output that it has produced.
#[derive(Clone)]
struct Source {
    export: Export,
    sent: Vec<Bytes>,
    events: Vec<ExportEvent>,
}

impl Source {
    fn step(&mut self, now: Now, status: SourceStatus, step: Step<'_>, read_len: usize) {
        let (operation, argument) = step;
        let export = &mut self.export;
        let (was_granted, earlier_outcome) = (export.is_granted(), export.outcome().cloned());
        match operation {
            b'c' => export.handle_connected(None, argument.get(1..)),
            b'b' => (argument.chunks(read_len)).for_each(|read| export.handle_bytes(now, read)),
            b'd' => export.send_changes(vec![0; argument.len().min(64) << 14].into()),
            b's' => export.send_snapshot(vec![0; argument.len().min(64) << 14].into()),
            b'w' => export.handle_written(number(argument) << 14),
            b'e' => export.handle_closed(now),
            b'o' => export.handle_owner(now, owner(argument)),
            b'n' => export.handle_fenced(now),
            b'x' => export.cancel(now),
            b'f' => export.fail(now, "local failure".into()),
            _ => {}
        }
        export.advance(now, status);
        while let Some(bytes) = export.poll_transmit() {
            self.sent.extend(bytes.starts_with(b"*").then_some(bytes));
        }
        self.events
            .extend(std::iter::from_fn(|| export.poll_event()));

        assert!(export.poll_timeout().is_none_or(|at| at > now.instant));
        let is_fencing = self.events.contains(&ExportEvent::Fence);
        assert!(export.poll_timeout().is_some() || export.is_finished() || is_fencing);
        if earlier_outcome.is_some() {
            assert_eq!(export.outcome(), earlier_outcome.as_ref());
        } else if export.outcome() == Some(&Outcome::Success) {
            assert!(was_granted && operation == b'o' && owner(argument) == Owner::Target);
        }
        if was_granted && !export.pauses_writes() {
            match operation {
                b'o' => assert!(matches!(owner(argument), Owner::Target | Owner::Other)),
                b'n' => assert!(is_fencing),
                // Only `ABORT` ends a grant, and the target closes the connection after it.
                _ => assert!(operation == b'b' && export.is_finished()),
            }
        }
        let count = |event| self.events.iter().filter(|it| **it == event).count();
        assert!(count(ExportEvent::Fence) <= 1 && count(ExportEvent::Close) <= 1);
    }
}

/// An import, and the inputs and events that its rules depend on.
struct Target {
    import: Import,
    has_extensions: bool,
    is_complete: bool,
    is_replicated: bool,
    is_granted: bool,
    is_taking_over: bool,
    is_closed: bool,
}

impl Target {
    fn step(&mut self, now: Now, (operation, argument): Step<'_>, message: Option<&Message>) {
        let import = &mut self.import;
        match (operation, message) {
            (b'M', Some(message)) => {
                self.has_extensions |= *message == Message::Capa { extensions: true };
                self.is_granted |= *message == Message::FailoverGranted && self.is_replicated;
                import.handle_message(now, message);
            }
            (b'R', _) => {
                self.is_replicated |= self.is_complete;
                import.handle_replicated(now);
            }
            (b'D', _) => import.handle_processed(number(argument) << 14),
            (b'T', _) if argument.is_empty() => import.handle_takeover(now, Ok(())),
            (b'T', _) => import.handle_takeover(now, Err("refused".into())),
            (b'O', _) => import.handle_owner(owner(argument)),
            (b'E', _) => import.handle_closed(),
            (b'F', _) => import.fail("local failure".into()),
            _ => {}
        }
        import.advance(now, !argument.ends_with(b" "));
        while let Some(event) = import.poll_event() {
            assert!(!self.is_closed, "{event:?} follows Close");
            match event {
                ImportEvent::Send(Message::Abort(_)) => {
                    assert!(self.has_extensions);
                    // `ABORT` promises that the target has not claimed the slots.
                    assert!(!self.is_taking_over || (operation == b'T' && !argument.is_empty()));
                }
                ImportEvent::Send(Message::Processed(_) | Message::Capa { .. }) => {
                    assert!(self.has_extensions);
                }
                ImportEvent::Replicate { complete } => self.is_complete = complete,
                ImportEvent::TakeOver { deadline } => {
                    assert!(self.is_granted && !self.is_taking_over && now.instant < deadline);
                    self.is_taking_over = true;
                }
                ImportEvent::Close => self.is_closed = true,
                _ => {}
            }
        }
        assert!(import.poll_timeout().is_none_or(|at| at > now.instant));
        assert_eq!(
            import.accepts_data(),
            !self.is_taking_over && !self.is_closed
        );
        assert_eq!(
            import.pauses_writes(),
            self.is_taking_over && !self.is_closed
        );
        assert!(self.is_taking_over || import.outcome() != Some(&Outcome::Success));
        assert!(!self.is_closed || import.outcome().is_some());
    }
}

/// An operation and its argument.
type Step<'a> = (u8, &'a [u8]);

fn number(argument: &[u8]) -> usize {
    argument
        .first()
        .map_or(0, |byte| usize::from(byte.wrapping_sub(b'0')))
}

fn owner(argument: &[u8]) -> Owner {
    [Owner::Source, Owner::Target, Owner::Split, Owner::Other][number(argument) % 4]
}

/// Parses the space-separated arguments that follow `CLUSTER SYNCSLOTS`, and checks the round trip.
/// Returns the message and its encoding.
fn parse(text: &[u8]) -> Option<(Message, Vec<u8>)> {
    let mut args: Vec<&[u8]> = vec![b"CLUSTER", b"SYNCSLOTS"];
    args.extend(text.split(|byte| *byte == b' '));
    let message = Message::parse(Args::from_slices(&args)).ok()?;
    let (mut bytes, mut parser) = (Vec::new(), RequestParser::new(Limits::default()));
    message.encode(&mut bytes);
    parser.parse(&bytes).unwrap();
    assert_eq!(Message::parse(parser.args(&bytes)).as_ref(), Ok(&message));
    Some((message, bytes))
}

fn check_journal(journal: &Journal) {
    let mut decoded = Journal::default();
    decoded.decode(&journal.encode()).unwrap();
    assert_eq!(decoded, *journal);
    for (index, record) in journal.records().iter().enumerate() {
        assert_eq!(record.copies(&SlotSet::new()), record.slots);
        assert_eq!(record.copies(&SlotSet::full()).is_empty(), record.complete);
        for earlier in &journal.records()[..index] {
            assert_ne!(earlier.id, record.id);
            assert!(
                earlier.direction != record.direction || !earlier.slots.intersects(&record.slots)
            );
        }
    }
}

fuzz_target!(|data: &[u8]| {
    generated::check(&mut draw::Draw::new(data));
    let (mut now, mut status) = (Now::default(), SourceStatus::default());
    let mut config = MigrationConfig::default();
    // Short timeouts and a small limit let short inputs reach them.
    config.node_timeout = Duration::from_millis(400);
    config.backlog_max = Some(1 << 20);
    let id = MigrationId::parse(&[b'a'; 40]).unwrap();
    let plan = Plan::new(id, NodeId::ZERO, NodeId::ZERO, "0".parse().unwrap());
    let mut source = Source {
        export: Export::new(now, plan, config),
        sent: Vec::new(),
        events: Vec::new(),
    };
    let mut bytewise = source.clone();
    let mut target = Target {
        import: Import::new(now, config),
        has_extensions: false,
        is_complete: false,
        is_replicated: false,
        is_granted: false,
        is_taking_over: false,
        is_closed: false,
    };
    let mut journal = Journal::default();

    for step in data.split(|byte| *byte == b'|') {
        let Some((&operation, argument)) = step.split_first() else {
            continue;
        };
        let is_message = matches!(operation, b'm' | b'M' | b'j');
        let (message, encoded) = is_message.then(|| parse(argument)).flatten().unzip();
        let mut step = (operation, argument);
        match (operation, &message, &encoded) {
            (b'm', _, Some(bytes)) => step = (b'b', bytes),
            (b'j', Some(message), _) => drop(journal.apply(message)),
            (b'J', ..) => drop(journal.decode(argument)),
            (b't', ..) => now.instant += Duration::from_millis(10) * number(argument).pow(2) as u32,
            (b'u', ..) => {
                let bit = |index: u8| number(argument) >> index & 1 == 1;
                (status.all_sent, status.may_pause) = (bit(0), bit(1));
                (status.cluster_ok, status.failing_over) = (bit(2), bit(3));
            }
            _ => {}
        }
        source.step(now, status, step, usize::MAX);
        bytewise.step(now, status, step, 1);
        assert_eq!(source.export.outcome(), bytewise.export.outcome());
        assert_eq!(source.export.state(), bytewise.export.state());
        target.step(now, step, message.as_ref());
    }
    assert_eq!(
        (source.sent, source.events),
        (bytewise.sent, bytewise.events)
    );
    check_journal(&journal);
});
