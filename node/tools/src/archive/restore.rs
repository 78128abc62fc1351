//! `shoal restore --until`: writes the keys as they were at a point in time.

use serde_json::json;
use shoal_archive::{DatabaseMap, Error, Event, Plan, RestoreConfig, Task};

use super::session::{Session, show};
use super::time::{Until, timestamp};
use crate::console::{Console, PlanStep};
use crate::extensions::extensions;
use crate::kept_keys::KeptKeys;
use crate::terminal::{interruptible, plural};

const INCOMPLETE: &str =
    "The restore is incomplete. Run the command again with --replace or --keep";

/// The keys to restore, and the treatment of those that the target has.
pub(crate) struct Scope<'a> {
    pub(crate) until: Until,
    pub(crate) allows_stale: bool,
    pub(crate) accepts_loss: bool,
    pub(crate) before_flush: bool,
    pub(crate) patterns: &'a [String],
    pub(crate) databases: DatabaseMap,
    pub(crate) replace: bool,
    pub(crate) keep: bool,
}

pub(crate) async fn run(session: &Session<'_>, scope: &Scope<'_>) -> Result<String, String> {
    let (console, mut config) = (session.console, RestoreConfig::new(session.node.clone()));
    config.extensions = extensions().clone();
    config.patterns = scope.patterns.iter().map(|it| it.clone().into()).collect();
    config.databases = scope.databases.clone();
    (config.until, config.replace) = (scope.until.0, scope.replace);
    (config.allows_stale, config.before_flush) = (scope.allows_stale, scope.before_flush);
    config.accepts_loss = scope.accepts_loss;
    config.keep = scope.keep;
    let (mut driver, mut stale) = (session.start(Task::restore, config), Vec::new());
    let plan = loop {
        match driver
            .next()
            .await
            .map_err(|it| explain_refusal(&it, scope))?
        {
            Some(Event::Plan(plan)) => break plan,
            Some(Event::Stale { slots, time }) => stale.push(format!(
                "The slots {slots} are stale: they get their state of {}",
                timestamp(time)
            )),
            Some(event) => show(console, event),
            None => return Ok("Nothing to do".into()),
        }
    };
    if let Some(ending) = confirm(session, scope, &plan, stale)? {
        return Ok(ending);
    }
    let write = async {
        let (mut summary, time) = (String::new(), timestamp(plan.time));
        let mut kept_keys = KeptKeys::default();
        while let Some(event) = driver.next().await.map_err(|error| error.to_string())? {
            match event {
                Event::Kept { database, key, .. } => kept_keys.add(database, &key),
                Event::Restored { written, kept, .. } => {
                    list_kept_keys(console, &kept_keys, kept);
                    summary = format!("Restored {} as of {time}", plural(written, "key", "keys"));
                    let keys = plural(kept, "existing key", "existing keys");
                    summary.extend((kept > 0).then(|| format!(", and kept {keys}")));
                }
                event => show(console, event),
            }
        }
        Ok(summary)
    };
    (interruptible("Stopped", write).await).map_err(|why| format!("{why}\n{INCOMPLETE}"))
}

/// Names the first of the `count` keys that the restore has skipped.
fn list_kept_keys(console: &Console, keys: &KeptKeys, count: u64) {
    for key in keys.listed() {
        let event = json!({"event": "kept", "database": key.database, "key": key.name});
        console.emit(event, &key.to_string());
    }
    if count > 0 {
        console.warn(&format!(
            "The archived values of those keys were not restored{}. To restore one, repeat the \
             command with --replace in place of --keep, and with --match and its name. That is a \
             pattern, so put a backslash before any of * ? [ \\",
            keys.nor_the_rest(count)
        ));
    }
}

/// Returns the message for an error before the first write.
fn explain_refusal(error: &Error, scope: &Scope<'_>) -> String {
    let is_exact = scope.until.0.is_some() && !scope.allows_stale && !scope.before_flush;
    let advice = match error {
        Error::Missing(_) | Error::Damaged(_) => {
            ", or choose another time. `backup --verify` names all such objects".into()
        }
        Error::Gap(_) if is_exact => {
            ", or add --allow-stale to take the last earlier state of those slots".into()
        }
        Error::FollowsLoss { before, .. } => {
            let choice = |time| {
                format!(
                    "\nFor the last state before a loss, use --until {}",
                    timestamp(time)
                )
            };
            let choices = String::from_iter(before.iter().copied().map(choice));
            format!("{choices}\nFor the newest state, add --accept-loss")
        }
        _ => String::new(),
    };
    format!("{error}{advice}\nNothing was changed")
}

/// Shows the plan and asks. Returns the closing message for a dry run.
fn confirm(
    session: &Session<'_>,
    scope: &Scope<'_>,
    plan: &Plan,
    mut warnings: Vec<String>,
) -> Result<Option<String>, String> {
    let Session { node, console, .. } = session;
    let warning = match plan.existing_keys {
        0 => None,
        _ if scope.replace => {
            Some("Keys that are in the target and in the archive are overwritten")
        }
        _ if scope.keep => None,
        _ if !scope.patterns.is_empty() => {
            Some("Existing keys are kept. To overwrite them, add --replace")
        }
        count => {
            return Err(format!(
                "The target already has {}. Add --replace to overwrite keys of the same name, or \
                 --keep to keep them",
                plural(count, "key", "keys")
            ));
        }
    };
    if plan.conflicting_libraries > 0 && !scope.replace {
        let count = plan.conflicting_libraries as u64;
        let libraries = plural(count, "function library", "function libraries");
        if !scope.keep {
            return Err(format!(
                "The target already has {libraries} with other code. Add --replace to overwrite \
                 libraries of the same name, or --keep to keep them"
            ));
        }
        warnings.push(format!("The target keeps {libraries} with other code"));
    }
    let (mut content, time) = (plural(plan.keys, "key", "keys"), timestamp(plan.time));
    content.extend((plan.libraries > 0).then_some(" and the functions"));
    let expired = plural(plan.expired, "other key has", "other keys have");
    let text = format!("Restore {content} as of {time} to {node}. {expired} expired since");
    let step = PlanStep::new("restore", text).with("time", time);
    let steps = [step.with("keys", plan.keys).with("expired", plan.expired)];
    warnings.extend(warning.map(String::from));
    let ending = console.confirm(&steps, &warnings)?;
    if ending.is_none() {
        console.begin(&steps[0]);
    }
    Ok(ending)
}
