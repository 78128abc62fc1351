//! Each message has its documented text, is read in any letter case and order of its fields, and is
//! refused with the right error after damage.

use shoal_migration::{Args, Message, MessageError, MigrationId, RangeError, Slot, SlotSet};
use shoal_slots::UnixMillis;

use super::basics::{any_case, node, slices, words};
use super::draw::Draw;
use super::multibulk;

pub fn encode(text: &str) -> Vec<u8> {
    multibulk(&words(&format!("CLUSTER SYNCSLOTS {text}")))
}

fn parse(text: &str) -> Result<Message, MessageError> {
    Message::parse(Args::from_slices(&slices(&words(text))))
}

pub fn check(draw: &mut Draw) {
    let (message, name, mut fields) = message(draw);
    let text = |fields: &[(&str, String)]| {
        let fields = fields
            .iter()
            .flat_map(|(name, value)| [*name, value.as_str()]);
        Vec::from_iter([name].into_iter().chain(fields).filter(|it| !it.is_empty())).join(" ")
    };
    let mut encoded = Vec::new();
    message.encode(&mut encoded);
    assert_eq!(encoded, encode(&text(&fields)), "{message:?}");

    draw.shuffle(&mut fields);
    let mut line = format!("CLUSTER SYNCSLOTS {}", text(&fields));
    let keywords = fields.iter().map(|it| it.0).filter(|it| !it.is_empty());
    for word in keywords.chain(["CLUSTER", "SYNCSLOTS", name]) {
        line = line.replacen(word, &any_case(draw, word), 1);
    }
    assert_eq!(parse(&line).as_ref(), Ok(&message), "{line}");
    assert_eq!(parse(&line[1..]), Err(MessageError::Syntax));
    assert_eq!(
        parse(&format!("CLUSTER OTHER {}", text(&fields))),
        Err(MessageError::Syntax)
    );

    if let Some(field) = fields
        .last()
        .filter(|it| !["", "MESSAGE"].contains(&it.0))
        .cloned()
    {
        match draw.below(4) {
            0 => drop(fields.pop()),
            1 => fields.push(field),
            2 if field.0 != "SLOTSRANGE" => fields.last_mut().unwrap().1.push('x'),
            _ => fields.push(draw.pick(&[("OTHER", "x".into()), ("MESSAGE", String::new())])),
        }
        assert_eq!(
            parse(&format!("CLUSTER SYNCSLOTS {}", text(&fields))),
            Err(MessageError::Syntax)
        );
    }
    check_special_forms(draw);
}

/// Returns a message, its name and its fields. A field without a name is positional.
fn message(draw: &mut Draw) -> (Message, &'static str, Vec<(&'static str, String)>) {
    let (text, source, number) = (draw.id(), node(draw.below(6)), draw.number(i64::MAX as u64));
    let (id, name) = (MigrationId::parse(text.as_bytes()).unwrap(), ("NAME", text));
    let starts = [0, 63, 16380].into_iter().skip(draw.below(3));
    let ranges = Vec::from_iter(starts.map(|first| first..=first + draw.below(4) as u16));
    let slots = Box::new(SlotSet::from_iter(
        ranges.iter().cloned().flatten().filter_map(Slot::new),
    ));
    let ranges = Vec::from_iter(
        ranges
            .iter()
            .map(|it| format!("{} {}", it.start(), it.end())),
    );
    let (ranges, state) = (("SLOTSRANGE", ranges.join(" ")), |it: &str| {
        ("STATE", it.to_string())
    });
    let (failure, reason) = (Some("why".into()), ("MESSAGE", "why".into()));
    match draw.below(18) {
        0 | 1 => (
            Message::Establish { id, source, slots },
            "ESTABLISH",
            vec![("SOURCE", source.to_string()), name, ranges],
        ),
        2 => (
            Message::Finish { id, failure: None },
            "FINISH",
            vec![state("success"), name],
        ),
        3 => (
            Message::Finish { id, failure },
            "FINISH",
            vec![state("failed"), name, reason],
        ),
        4 => (Message::Complete(id), "COMPLETE", vec![name]),
        5 => (
            Message::ExportBegin { id, slots },
            "EXPORT-BEGIN",
            vec![name, ranges],
        ),
        6 => (Message::ExportEnd(id), "EXPORT-END", vec![name]),
        7 => (Message::Departed(slots), "DEPARTED", vec![ranges]),
        8 => (
            Message::Processed(number),
            "PROCESSED",
            vec![("", number.to_string())],
        ),
        9 => (
            Message::Abort("why".into()),
            "ABORT",
            vec![("", "why".into())],
        ),
        10 => (
            Message::Capa { extensions: true },
            "CAPA",
            vec![("", "shoal-1".into())],
        ),
        11 => (
            Message::EmptyStart(UnixMillis(number.cast_signed())),
            "CAPA",
            vec![("", format!("shoal-empty-start {number}"))],
        ),
        _ => {
            let (message, name) = draw.pick(&[
                (Message::Capa { extensions: false }, "CAPA"),
                (Message::Ack, "ACK"),
                (Message::SnapshotEof, "SNAPSHOT-EOF"),
                (Message::RequestPause, "REQUEST-PAUSE"),
                (Message::Paused, "PAUSED"),
                (Message::RequestFailover, "REQUEST-FAILOVER"),
                (Message::FailoverGranted, "FAILOVER-GRANTED"),
                (Message::Confirm, "CONFIRM"),
            ]);
            (message, name, Vec::new())
        }
    }
}

fn check_special_forms(draw: &mut Draw) {
    let slot = |number| Slot::new(number).unwrap();
    let ranges = |text: &str, error| {
        (
            format!("DEPARTED SLOTSRANGE {text}"),
            Err(MessageError::Ranges(error)),
        )
    };
    let (text, expected) = match draw.below(14) {
        0 => ranges("NAME", RangeError::Empty),
        1 => ranges("1 2 3", RangeError::NoEnd),
        2 => ranges(
            draw.pick(&["0 16384", "-1 0", "65536 65537", "1 02", "1 x"]),
            RangeError::InvalidSlot,
        ),
        3 => ranges("5 4", RangeError::Reversed(slot(5), slot(4))),
        4 => ranges(
            "0 1 5 9 9 12",
            RangeError::Overlap(slot(9), slot(12), slot(5), slot(9)),
        ),
        5 => ranges(
            "20 21 5 9 2 5",
            RangeError::Overlap(slot(2), slot(5), slot(5), slot(9)),
        ),
        6 => (
            "DEPARTED SLOTSRANGE 2 2 0 1".into(),
            Ok(Message::Departed(Box::new((0..3).map(slot).collect()))),
        ),
        7 => (
            "CAPA other shoal-1".into(),
            Ok(Message::Capa { extensions: true }),
        ),
        8 => (
            "CAPA shoal-2".into(),
            Ok(Message::Capa { extensions: false }),
        ),
        9 => (
            "ABORT \ta\r\n\u{85}b\0".into(),
            Ok(Message::Abort("a   b".into())),
        ),
        10 => (
            format!("ABORT \n{}", "é".repeat(513)),
            Ok(Message::Abort("é".repeat(512))),
        ),
        11 => {
            let (id, failure) = (
                MigrationId::parse(node(0).as_bytes()).unwrap(),
                Some(String::new()),
            );
            (
                format!("FINISH STATE FAILED NAME {}", node(0)),
                Ok(Message::Finish { id, failure }),
            )
        }
        _ => (
            draw.pick(&[
                "ABORT",
                "PROCESSED",
                "PROCESSED -1",
                "PROCESSED 01",
                "OTHER",
            ])
            .into(),
            Err(MessageError::Syntax),
        ),
    };
    assert_eq!(
        parse(&format!("CLUSTER SYNCSLOTS {text}")),
        expected,
        "{text}"
    );
}
