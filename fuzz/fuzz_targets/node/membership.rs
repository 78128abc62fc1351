//! Fuzzes founding and joining on one node, whose peers answer arbitrarily.
//!
//! The input is parsed as a cluster ID file and as a standing, which must round-trip. It is also run
//! as a script of two-byte steps: a letter, and an operand.
//!
//! | Letter | Step |
//! | --- | --- |
//! | `a` to `d` | Node 1 to 4 gives the answer with this number from now on. |
//! | `r` | A round of questions. The survey is complete if the operand is even. |
//! | `o` | The first founder offers a cluster ID. |
//! | `s` | The pending save ends. It succeeds if the operand is even. |
//! | `k` | The node is loading, is empty, or has keys. |
//! | `x` | The node restarts, and has lost its nodes.conf if the operand is odd. |
//!
//! The node must never replace its cluster ID. It must meet only nodes with the ID that it has
//! stored, and choose a new ID only if all nodes are fresh.
#![no_main]

use libfuzzer_sys::fuzz_target;
use shoal_autopilot::NodeId;
use shoal_autopilot::membership::{
    Action, Answer, ClusterId, Data, Identity, Local, Membership, Report, Silence, Standing, Survey,
};

/// The first ID is the one that the node chooses if it founds a cluster.
const IDS: [ClusterId; 2] = [ClusterId::new(0), ClusterId::new(1)];

fuzz_target!(|data: &[u8]| {
    if let Ok(identity) = Identity::decode(data) {
        assert_eq!(Identity::decode(identity.encode().as_bytes()), Ok(identity));
    }
    let text = String::from_utf8_lossy(data);
    if let Some(standing) = Standing::parse(&text) {
        assert_eq!(standing.to_string(), text);
    }
    run(data);
});

fn run(script: &[u8]) {
    let mut local = Local::new(node_id(0));
    let (mut disk, mut saving) = (Identity::default(), None);
    let mut machine = Membership::new(disk, true, &local);
    let mut others = [Some(Standing::Fresh); 4];
    for (step, pair) in script.as_chunks::<2>().0.iter().enumerate() {
        let (letter, operand) = (pair[0], usize::from(pair[1]));
        let mut action = None;
        match letter {
            b'a'..=b'd' => others[usize::from(letter - b'a')] = standing(operand),
            b'r' => {
                let survey = survey(&machine, &local, &others, operand % 2 == 0);
                action = machine.decide(&local, &survey, IDS[0]).ok();
                if let Some(action) = &action {
                    check(action, &survey, &local, disk.cluster());
                }
            }
            b'o' => action = machine.handle_offer(&local, IDS[operand % 2]),
            b's' => {
                machine.handle_saved(operand % 2 == 0);
                disk = saving.take().filter(|_| operand % 2 == 0).unwrap_or(disk);
            }
            b'k' => local.data = [Data::Unknown, Data::Empty, Data::Keys][operand % 3],
            b'x' => {
                if operand % 2 == 1 {
                    local = Local::new(node_id(step + 5));
                }
                (machine, saving) = (Membership::new(disk, true, &local), None);
            }
            _ => {}
        }
        for action in action.into_iter().chain(machine.observe(&local)) {
            match action {
                Action::Save(identity) => {
                    assert!(disk.cluster().is_none() || disk.cluster() == identity.cluster());
                    assert_eq!(saving.replace(identity), None);
                }
                Action::Meet(nodes) => local.peers = nodes,
                _ => {}
            }
        }
        assert_eq!(machine.cluster(), disk.cluster());
    }
}

fn check(action: &Action, survey: &Survey, local: &Local, stored: Option<ClusterId>) {
    assert_eq!(local.data, Data::Empty);
    let mut reports = survey.answers.iter().map(|it| it.reply.as_ref().ok());
    match action {
        Action::Meet(nodes) | Action::AddVoters(nodes) => {
            let mut named = reports.flatten().filter(|it| nodes.contains(&it.node));
            assert!(stored.is_some() && named.all(|it| it.standing.cluster() == stored));
        }
        Action::Save(identity) if stored.is_none() => {
            let member = identity.cluster().map(Standing::Established);
            let joins = (reports.clone().flatten()).any(|it| Some(it.standing) == member);
            let is_fresh =
                |it: Option<&Report>| it.is_some_and(|it| it.standing == Standing::Fresh);
            assert!(joins || survey.is_complete && reports.all(is_fresh));
        }
        _ => {}
    }
}

/// Returns a survey in which this node is the first of three founders.
fn survey(machine: &Membership, local: &Local, others: &[Option<Standing>], all: bool) -> Survey {
    let own = Some(Report::new(local.node, machine.standing(local)));
    let others = (others.iter().zip(1..)).map(|(it, n)| Some(Report::new(node_id(n), (*it)?)));
    let mut survey = Survey::default();
    for (index, report) in [own].into_iter().chain(others).enumerate() {
        let reply = report.ok_or(Silence::Unreachable(String::new()));
        let founder = (index < 3).then_some(index);
        (survey.answers).push(Answer::new(index.to_string(), founder, reply));
    }
    survey.is_complete = all;
    survey
}

/// Decodes an answer. The digit `0` is a fresh node, and `1` a silent one.
fn standing(operand: usize) -> Option<Standing> {
    let id = IDS[operand % 2];
    Some(match operand % 12 {
        0 => Standing::Fresh,
        1 => return None,
        2 | 3 => Standing::Founding(id),
        4 | 5 => Standing::Established(id),
        6 | 7 => Standing::Left(id),
        8 | 9 => Standing::Bound(id),
        10 => Standing::Busy,
        _ => Standing::Occupied,
    })
}

fn node_id(number: usize) -> NodeId {
    NodeId::parse(format!("{number:040x}").as_bytes()).expect("40 digits are an ID")
}
