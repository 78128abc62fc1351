//! The regular expressions of the `=~` operator, with the syntax and the Unicode rules of Redis.

use std::collections::BTreeMap;

use regex_automata::nfa::thompson::pikevm::{Cache, PikeVM};
use regex_automata::nfa::thompson::{self, WhichCaptures};
use regex_syntax::hir::{Hir, HirKind};
use shoal_keyspace::extension::Error;

use crate::limits::Budget;

/// The size of the compiled form at which Redis refuses a pattern, in bytes.
const MAX_COMPILED_BYTES: usize = 10 << 20;
const MAX_CACHED: usize = 16;
/// The steps for parsing a character class, which can have hundreds of ranges.
const CLASS_STEPS: usize = 200;
/// The steps for parsing a class that may need case folding, which visits each of its characters.
const FOLDED_CLASS_STEPS: usize = 20_000;

/// The compiled patterns of one evaluation.
#[derive(Debug, Default)]
pub(super) struct Patterns(BTreeMap<Vec<u8>, Option<Compiled>>);

#[derive(Debug)]
struct Compiled {
    matcher: PikeVM,
    cache: Cache,
    steps_per_byte: usize,
}

impl Patterns {
    /// Returns whether `subject` contains a match. As in Redis, an invalid or huge pattern
    /// matches nothing.
    pub(super) fn is_match(
        &mut self,
        pattern: &[u8],
        subject: &[u8],
        budget: &mut Budget,
    ) -> Result<bool, Error> {
        if !self.0.contains_key(pattern) {
            if self.0.len() == MAX_CACHED {
                self.0.clear();
            }
            self.0.insert(pattern.to_vec(), compile(pattern, budget)?);
        }
        let Some(Some(compiled)) = self.0.get_mut(pattern) else {
            return Ok(false);
        };
        budget.spend(compiled.steps_per_byte.saturating_mul(subject.len() + 1))?;
        let subject = String::from_utf8_lossy(subject);
        Ok(compiled.matcher.is_match(&mut compiled.cache, &*subject))
    }
}

fn compile(pattern: &[u8], budget: &mut Budget) -> Result<Option<Compiled>, Error> {
    let pattern = String::from_utf8_lossy(pattern);
    let (classes, has_flags) = (pattern.matches(['[', '\\']).count(), pattern.contains("(?"));
    let class_steps = if has_flags {
        FOLDED_CLASS_STEPS
    } else {
        CLASS_STEPS
    };
    budget.spend(pattern.len() * 4 + classes.saturating_mul(class_steps))?;
    let Ok(parsed) = regex_syntax::parse(&pattern) else {
        return Ok(None);
    };
    let config = thompson::Config::new()
        .nfa_size_limit(Some(MAX_COMPILED_BYTES))
        .which_captures(WhichCaptures::Implicit);
    let nfa = thompson::Compiler::new()
        .configure(config)
        .build_from_hir(&parsed);
    budget.spend(
        nfa.as_ref()
            .map_or(MAX_COMPILED_BYTES, |nfa| nfa.memory_usage())
            / 16,
    )?;
    let matcher = nfa.ok().and_then(|nfa| PikeVM::new_from_nfa(nfa).ok());
    Ok(matcher.map(|matcher| Compiled {
        cache: matcher.create_cache(),
        matcher,
        steps_per_byte: 1 + active_states(&parsed) / 4,
    }))
}

/// Estimates the most states that the matcher visits for one byte. A class has many states, of
/// which few are active. The parser limits the nesting, and thus the recursion, to 250.
fn active_states(pattern: &Hir) -> usize {
    match pattern.kind() {
        HirKind::Empty | HirKind::Look(_) | HirKind::Class(_) => 1,
        HirKind::Literal(literal) => literal.0.len(),
        HirKind::Capture(group) => active_states(&group.sub),
        HirKind::Repetition(repetition) => {
            let copies = repetition.max.unwrap_or(repetition.min).max(1) as usize;
            active_states(&repetition.sub)
                .saturating_add(1)
                .saturating_mul(copies)
        }
        HirKind::Concat(parts) | HirKind::Alternation(parts) => parts
            .iter()
            .map(active_states)
            .fold(1, usize::saturating_add),
    }
}
