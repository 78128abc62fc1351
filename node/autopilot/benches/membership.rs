//! Measures the decisions of founding and joining, by the number of seeds.

#![allow(missing_docs, reason = "criterion generates a public function")]

use criterion::{Criterion, criterion_group, criterion_main};
use shoal_autopilot::NodeId;
use shoal_autopilot::membership::{
    Answer, ClusterId, Identity, Local, Membership, Report, Standing, Survey,
};

fn node_id(number: usize) -> NodeId {
    NodeId::parse(format!("{number:040x}").as_bytes()).expect("40 digits are an ID")
}

fn decide(criterion: &mut Criterion) {
    let (local, cluster) = (Local::new(node_id(0)), ClusterId::new(1));
    let machine = Membership::new(Identity::default(), true, &local);
    for (name, standing) in [
        ("found", Standing::Fresh),
        ("join", Standing::Established(cluster)),
    ] {
        for count in [6, 200] {
            let mut survey = Survey::default();
            survey.is_complete = true;
            survey.answers.extend((0..count).map(|number| {
                let standing = if number == 0 {
                    Standing::Fresh
                } else {
                    standing
                };
                let report = Report::new(node_id(number), standing);
                Answer::new(
                    number.to_string(),
                    (number < 3).then_some(number),
                    Ok(report),
                )
            }));
            criterion.bench_function(&format!("{name}/{count}"), |bencher| {
                bencher.iter(|| {
                    machine
                        .clone()
                        .decide(&local, &survey, cluster)
                        .expect("a step")
                });
            });
        }
    }
}

criterion_group!(benches, decide);
criterion_main!(benches);
