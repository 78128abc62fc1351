//! Shows the plan and the progress of an operation of `shoal-lifecycle`.

use shoal_lifecycle::{Action, Error, Plan, Step};

use crate::console::{Console, PlanStep};
use crate::remote::OperationDriver;

/// Runs the operation until it has a plan. It has changed nothing by then.
pub(crate) async fn make_plan(
    driver: &mut OperationDriver,
    console: &Console,
) -> Result<Plan, String> {
    loop {
        match driver.next().await {
            Action::Confirm(plan) => return Ok(plan),
            Action::Progress(text) => console.progress(text),
            Action::Notice(text) => console.warn(&text),
            Action::Finished(Err(error)) => return Err(explain(&error)),
            _ => {}
        }
    }
}

pub(crate) fn steps_of(plan: &Plan) -> Vec<PlanStep> {
    plan.steps.iter().map(|step| describe(plan, step)).collect()
}

/// Runs the operation from its confirmed `plan` to its end.
pub(crate) async fn execute(
    driver: &mut OperationDriver,
    plan: &Plan,
    console: &Console,
) -> Result<Vec<String>, String> {
    let mut notices = Vec::new();
    let mut planned = Vec::from_iter(plan.steps.iter().map(ToString::to_string).zip(1..));
    loop {
        match driver.next().await {
            // The operation skips a step that has become unnecessary, and adds any that it needs.
            // The texts are compared, because a node can get a new ID when it joins.
            Action::Begin(step) => {
                let text = step.to_string();
                let index = planned.iter().position(|(other, _)| *other == text);
                let number = index.map(|index| planned.remove(index).1);
                console.begin_numbered(&describe(plan, &step), number);
            }
            Action::Progress(text) => {
                console.progress_with(text, driver.counters().iter().copied().collect());
            }
            Action::Notice(text) => notices.push(text),
            Action::Finished(Ok(())) => return Ok(notices),
            Action::Finished(Err(error)) => return Err(explain(&error)),
            _ => {}
        }
    }
}

fn explain(error: &Error) -> String {
    match error {
        Error::Unfit(text) => {
            format!("{text}\nTo accept the differences instead, add --allow-differences")
        }
        error => error.to_string(),
    }
}

fn describe(plan: &Plan, step: &Step) -> PlanStep {
    let described = PlanStep::new(step.kind(), plan.describe(step));
    match step {
        Step::Migrate {
            slots,
            source,
            target,
            ..
        } => described
            .with("slots", slots)
            .with("source", source)
            .with("node", target),
        Step::CopyFunctions { source, target }
        | Step::Replicate {
            primary: source,
            replica: target,
        } => described.with("source", source).with("node", target),
        Step::AssignSlots { slots, node } => described.with("slots", slots).with("node", node),
        Step::CloseSlot { slot, node } => described.with("slots", slot).with("node", node),
        Step::Shard(databases) | Step::Unshard(databases) => described.with("databases", databases),
        Step::Join(node)
        | Step::AwaitSync(node)
        | Step::AwaitAof(node)
        | Step::Promote(node)
        | Step::TakeOver(node)
        | Step::Elect(node)
        | Step::PromoteUnclean(node)
        | Step::PinToShard(node)
        | Step::AddVoter(node)
        | Step::RemoveVoter(node)
        | Step::Reset(node)
        | Step::Drain { node, .. }
        | Step::Undrain(node)
        | Step::Forget(node) => described.with("node", node),
        _ => described,
    }
}
