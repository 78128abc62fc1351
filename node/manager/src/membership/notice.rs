//! Reports obstacles in `CLUSTER INFO` and in the log.

use core::time::Duration;
use std::collections::VecDeque;

use shoal_autopilot::membership::{Obstacle, Standing};
use shoal_core::LogLevel;
use shoal_slots::Instant;

use crate::context::Context;

/// The time for which an obstacle must last before it is logged. Nodes that start together meet
/// many that end sooner.
const LOG_DELAY: Duration = Duration::from_secs(1);
/// The number of recent lines that are not logged again.
const REMEMBERED_MAX: usize = 32;

/// The current obstacle.
#[derive(Default)]
pub(super) struct Notice {
    current: Option<(Obstacle, Instant)>,
    logged: VecDeque<String>,
}

impl Notice {
    pub(super) fn text(&self) -> Option<&str> {
        self.current.as_ref().map(|it| &*it.0.text)
    }

    /// Replaces the obstacle, and logs it if it has lasted.
    pub(super) fn set(&mut self, cx: &mut Context, obstacle: Option<Obstacle>) {
        self.replace(cx, obstacle, LOG_DELAY);
    }

    /// Replaces the obstacle, and logs it at once.
    pub(super) fn set_now(&mut self, cx: &mut Context, obstacle: Option<Obstacle>) {
        self.replace(cx, obstacle, Duration::ZERO);
    }

    pub(super) fn log_once(&mut self, cx: &mut Context, level: LogLevel, line: &str) {
        if !self.logged.iter().any(|it| it == line) {
            if self.logged.len() == REMEMBERED_MAX {
                self.logged.pop_front();
            }
            self.logged.push_back(line.into());
            cx.log(level, line);
        }
    }

    fn replace(&mut self, cx: &mut Context, obstacle: Option<Obstacle>, delay: Duration) {
        let old = self.current.take();
        let Some(obstacle) = obstacle else { return };
        let since = old.filter(|it| it.0 == obstacle).map_or(cx.now, |it| it.1);
        if cx.now.since(since) >= delay {
            let level = match obstacle.needs_operator {
                true => LogLevel::Warning,
                false => LogLevel::Notice,
            };
            self.log_once(cx, level, &format!("Cluster membership: {}", obstacle.text));
        }
        self.current = Some((obstacle, since));
    }
}

/// Logs the milestones of founding and joining.
pub(super) fn log_standing(cx: &mut Context, standing: Standing) {
    let text = match standing {
        Standing::Founding(id) => format!("Founding the cluster {id}"),
        Standing::Established(id) => format!("This node is a member of the cluster {id}"),
        Standing::Left(id) => format!("This node has left the cluster {id}"),
        _ => return,
    };
    cx.log(LogLevel::Notice, text);
}
