use shoal_slots::NodeId;

use super::*;

const X: ClusterId = ClusterId::new(0xa);
const Y: ClusterId = ClusterId::new(0xb);
const UNUSED: ClusterId = ClusterId::new(0xc);

fn id(number: u8) -> NodeId {
    NodeId::parse(&[b'0' + number; 40]).unwrap()
}

/// Returns the machine of node 0, which has stored the ID `X` with `stage`, or no ID.
fn started(stage: Option<&str>, local: &Local) -> Membership {
    let file = stage.map(|it| format!("shoal-cluster-id 1\n{X} {} {it}\n", id(0)));
    let stored = file.map(|it| Identity::decode(it.as_bytes()).unwrap());
    let mut machine = Membership::new(stored.unwrap_or_default(), true, local);
    settle(&mut machine, local);
    machine
}

fn settle(machine: &mut Membership, local: &Local) {
    while machine.observe(local).is_some() {
        machine.handle_saved(true);
    }
}

/// Returns a survey of the nodes from `first` on, of which those up to 2 are founders.
fn survey(first: u8, standings: &[Standing]) -> Survey {
    let answers = (first..).zip(standings).map(|(number, standing)| {
        let mut report = Report::new(id(number), *standing);
        (report.has_majority, report.has_autopilot) = (true, true);
        let founder = (number < 3).then_some(number.into());
        Answer::new(format!("node-{number}"), founder, Ok(report))
    });
    Survey {
        answers: answers.collect(),
        is_complete: true,
    }
}

fn member() -> Local {
    let mut local = Local::new(id(0));
    local.peers = vec![id(1), id(2)];
    local.record = Some(RecordState {
        cluster: Some(X),
        ..RecordState::default()
    });
    local
}

/// Returns the reason why `machine` takes no step.
#[track_caller]
fn obstacle(machine: &mut Membership, local: &Local, survey: &Survey) -> String {
    machine.decide(local, survey, UNUSED).unwrap_err().text
}

#[test]
fn stored_file_of_the_first_format_loads() {
    let content = include_str!("../../tests/data/nodes.conf.cluster-id");
    let identity = Identity::decode(content.as_bytes()).unwrap();
    let expected = ClusterId::parse("0681b43b8df2a65708a3222ad96af259").unwrap();
    assert_eq!(identity.cluster(), Some(expected));
    assert_eq!(identity.encode(), content);
    for len in 0..content.len() {
        assert!(
            Identity::decode(&content.as_bytes()[..len]).is_err(),
            "{len}"
        );
    }
    assert!(Identity::decode(content.replace("id 1", "id 2").as_bytes()).is_err());
}

#[test]
fn first_founder_founds_only_if_all_nodes_are_fresh() {
    let local = Local::new(id(0));
    let with_seed = |it| survey(0, &[Standing::Fresh, Standing::Fresh, Standing::Fresh, it]);
    let decide = |survey: &Survey| started(None, &local).decide(&local, survey, UNUSED);
    let mut fresh = with_seed(Standing::Fresh);
    assert!(matches!(decide(&fresh), Ok(Action::Save(it)) if it.cluster() == Some(UNUSED)));
    fresh.is_complete = false;
    assert!(decide(&fresh).is_err());
    for standing in [
        Standing::Busy,
        Standing::Occupied,
        Standing::Bound(X),
        Standing::Left(X),
    ] {
        assert!(
            decide(&with_seed(standing))
                .unwrap_err()
                .text
                .starts_with("node-3")
        );
    }
}

#[test]
fn node_with_keys_slots_or_peers_is_not_fresh_and_joins_no_cluster() {
    let changes: [fn(&mut Local); 4] = [
        |it| it.data = Data::Unknown,
        |it| it.data = Data::Keys,
        |it| it.has_slots = true,
        |it| it.peers.push(id(9)),
    ];
    for change in changes {
        let mut local = Local::new(id(0));
        change(&mut local);
        let mut machine = started(None, &local);
        assert_ne!(machine.standing(&local), Standing::Fresh);
        assert_eq!(machine.handle_offer(&local, X), None);
        obstacle(
            &mut machine,
            &local,
            &survey(1, &[Standing::Established(X)]),
        );
    }
}

#[test]
fn founder_name_must_stand_for_one_node_of_its_own() {
    let local = Local::new(id(0));
    let mut survey = survey(0, &[Standing::Fresh; 4]);
    survey.answers[3].founder = Some(2);
    let text = obstacle(&mut started(None, &local), &local, &survey);
    assert!(text.contains("node-2 and node-3"), "{text}");
    // One node at two addresses, such as one for IPv4 and one for IPv6.
    survey.answers[3].reply = survey.answers[2].reply.clone();
    assert!(
        started(None, &local)
            .decide(&local, &survey, UNUSED)
            .is_ok()
    );
    survey.answers[3].founder = Some(3);
    obstacle(&mut started(None, &local), &local, &survey);
}

#[test]
fn fresh_node_that_a_founder_has_met_by_mistake_resets_itself() {
    let mut local = Local::new(id(0));
    let mut machine = started(None, &local);
    local.peers.push(id(1));
    settle(&mut machine, &local);
    let unrelated = survey(1, &[Standing::Occupied, Standing::Established(X)]);
    obstacle(&mut machine, &local, &unrelated);
    let action = machine.decide(&local, &survey(1, &[Standing::Founding(X)]), UNUSED);
    assert_eq!(action, Ok(Action::Reset));
    let blank = Local::new(id(9));
    settle(&mut machine, &blank);
    assert_eq!(machine.standing(&blank), Standing::Fresh);
}

#[test]
fn founder_with_an_id_accepts_no_other() {
    let local = Local::new(id(0));
    let mut machine = started(None, &local);
    assert!(machine.handle_offer(&local, X).is_some());
    assert_eq!(machine.handle_offer(&local, Y), None);
    machine.handle_saved(true);
    assert_eq!(machine.handle_offer(&local, Y), None);
    let text = obstacle(
        &mut machine,
        &local,
        &survey(1, &[Standing::Established(Y)]),
    );
    assert!(text.contains("the seeds lead to the cluster"), "{text}");
}

#[test]
fn fresh_node_that_finds_two_clusters_joins_neither() {
    let local = Local::new(id(0));
    let both = survey(1, &[Standing::Established(Y), Standing::Established(X)]);
    let text = obstacle(&mut started(None, &local), &local, &both);
    assert!(text.contains("joins neither"), "{text}");
    let action = started(Some("joining"), &local).decide(&local, &both, UNUSED);
    assert_eq!(action, Ok(Action::Meet(vec![id(2)])));
}

#[test]
fn failed_save_leads_to_no_meet() {
    let (local, survey) = (Local::new(id(0)), survey(1, &[Standing::Established(X)]));
    let mut machine = started(None, &local);
    for _ in 0..2 {
        assert!(matches!(
            machine.decide(&local, &survey, UNUSED),
            Ok(Action::Save(_))
        ));
        obstacle(&mut machine, &local, &survey);
        machine.handle_saved(false);
    }
}

#[test]
fn member_asks_no_node_and_refuses_no_client() {
    let mut local = member();
    for _ in 0..2 {
        let machine = started(Some("member"), &local);
        assert_eq!(
            (machine.scope(&local), machine.refuses_clients()),
            (None, false)
        );
        // The same holds after `CLUSTER RESETVOTERS`.
        local.record = None;
    }
}

#[test]
fn hard_reset_clears_the_id_but_a_lost_nodes_conf_does_not() {
    let blank = Local::new(id(9));
    let mut machine = started(Some("member"), &member());
    settle(&mut machine, &blank);
    assert_eq!((machine.cluster(), machine.label(&blank)), (None, "out"));
    assert_eq!(machine.standing(&blank), Standing::Occupied);
    assert_eq!(
        started(Some("member"), &blank).standing(&blank),
        Standing::Left(X)
    );
}

#[test]
fn register_takes_the_id_that_the_members_have_stored() {
    let mut local = member();
    local.record = Some(RecordState {
        is_leader: true,
        ..RecordState::default()
    });
    let decide = |stage, survey: &Survey| started(stage, &local).decide(&local, survey, UNUSED);
    let register = |cluster, is_new| Ok(Action::Register { cluster, is_new });
    let mut others = survey(1, &[Standing::Occupied, Standing::Left(Y)]);
    assert_eq!(decide(None, &others), register(UNUSED, false));
    assert_eq!(
        decide(None, &survey(1, &[Standing::Bound(X)])),
        register(X, false)
    );
    assert!(decide(Some("member"), &survey(1, &[Standing::Bound(Y)])).is_err());
    others.answers[0].reply = Err(Silence::Unreachable(String::new()));
    assert!(decide(None, &others).is_err());
    assert_eq!(decide(Some("member"), &others), register(X, false));
    assert_eq!(decide(Some("cofounder"), &others), register(X, true));
    others.answers[0].reply = Err(Silence::Refused(String::new()));
    assert!(decide(Some("member"), &others).is_err());
}

#[test]
fn forgotten_node_starts_over_only_after_its_own_cluster_confirms_the_removal() {
    let mut local = member();
    (local.data, local.was_away) = (Data::Keys, true);
    local.record.as_mut().unwrap().is_forgotten = true;
    let confirmed = survey(1, &[Standing::Established(X)]);
    let doubts: [fn(&mut Report); 4] = [
        |it| it.standing = Standing::Established(Y),
        |it| it.knows_asker = true,
        |it| it.has_majority = false,
        |it| it.has_autopilot = false,
    ];
    let mut machine = started(Some("member"), &local);
    for doubt in doubts {
        let mut survey = confirmed.clone();
        doubt(survey.answers[0].reply.as_mut().unwrap());
        obstacle(&mut machine, &local, &survey);
    }
    assert_eq!(
        machine.decide(&local, &confirmed, UNUSED),
        Ok(Action::Discard(id(1)))
    );
    let blank = Local::new(id(9));
    settle(&mut machine, &blank);
    assert_eq!(
        (machine.cluster(), machine.label(&blank)),
        (Some(X), "searching")
    );
}

#[test]
fn lone_node_with_data_serves_only_until_it_finds_a_cluster() {
    let mut local = Local::new(id(0));
    (local.data, local.has_slots) = (Data::Keys, true);
    let mut machine = started(None, &local);
    assert!(machine.refuses_clients());
    let mut empty = survey(1, &[Standing::Fresh]);
    empty.is_complete = true;
    obstacle(&mut machine, &local, &empty);
    assert!(!machine.refuses_clients());
    for survey in [survey(1, &[Standing::Bound(X)]), empty] {
        obstacle(&mut machine, &local, &survey);
        assert!(machine.refuses_clients());
    }
}

#[test]
fn node_without_a_majority_starts_over_only_if_no_member_with_one_lists_it() {
    let mut local = member();
    local.was_away = true;
    local.record.as_mut().unwrap().is_cut_off = true;
    let mut machine = started(Some("member"), &local);
    for (reports, label) in [
        ([(true, true), (true, false)], "member"),
        ([(false, false), (false, false)], "member"),
        ([(false, true), (true, false)], "out"),
    ] {
        let mut survey = survey(1, &[Standing::Established(X); 2]);
        for (answer, flags) in survey.answers.iter_mut().zip(reports) {
            let report = answer.reply.as_mut().unwrap();
            (report.has_majority, report.knows_asker) = flags;
        }
        let action = machine.decide(&local, &survey, UNUSED).ok();
        assert_eq!(action, (label == "out").then_some(Action::Reset));
        assert_eq!(machine.label(&local), label);
    }
}

#[test]
fn reset_node_with_stray_peers_stays_out_until_it_restarts() {
    let mut local = member();
    let mut machine = started(Some("member"), &local);
    let peers = core::mem::take(&mut local.peers);
    (local.record, local.has_slots) = (None, false);
    assert!(matches!(machine.observe(&local), Some(Action::Save(_))));
    machine.handle_saved(true);

    (local.peers, local.is_unknown) = (peers, true);
    assert_eq!(machine.observe(&local), None);
    assert_eq!(machine.label(&local), "out");
    assert_eq!(machine.scope(&local), None);

    let mut machine = started(Some("left"), &local);
    assert!(machine.refuses_clients());
    let survey = survey(1, &[Standing::Established(X); 2]);
    let action = machine.decide(&local, &survey, UNUSED).ok();
    assert_eq!(action, Some(Action::Reset));
}
