//! ZUNION, ZINTER, ZDIFF and ZINTERCARD, and the argument parsing of their STORE variants.

use super::algebra::{Aggregate, Source, difference, intersection, union};
use super::{Destination, Layout, inputs};
use crate::access::Location;
use crate::commands::{Outcome, is_word};
use crate::ctx::Ctx;
use crate::double;
use crate::encodings::lookups::Lookups;
use crate::encodings::zset::{Scored, sort};
use crate::error_reply::ErrorReply;
use crate::keyspace::Keyspace;

/// Implements `ZUNION numkeys key [key ...] [WEIGHTS weight [weight ...]] [AGGREGATE function]
/// [WITHSCORES]`.
pub(crate) fn zunion(ctx: &mut Ctx<'_>) -> Outcome {
    reply_combined(ctx, "zunion", Operation::Union)
}

/// Implements `ZINTER numkeys key [key ...] [WEIGHTS weight [weight ...]] [AGGREGATE function]
/// [WITHSCORES]`.
pub(crate) fn zinter(ctx: &mut Ctx<'_>) -> Outcome {
    reply_combined(ctx, "zinter", Operation::Intersection)
}

/// Implements `ZDIFF numkeys key [key ...] [WITHSCORES]`.
pub(crate) fn zdiff(ctx: &mut Ctx<'_>) -> Outcome {
    reply_combined(ctx, "zdiff", Operation::Difference)
}

fn reply_combined(ctx: &mut Ctx<'_>, name: &'static str, operation: Operation) -> Outcome {
    let form = Form {
        name,
        operation,
        numkeys_at: 1,
        replies: true,
        counts: false,
    };
    let request = Request::parse(ctx, form)?;
    operation.admit(ctx, &request.locations, Destination::Reply)?;
    let layout = Layout::new(request.with_scores, &ctx.reply);
    layout.write(&mut ctx.reply, request.combine(ctx.keyspace).into_iter());
    Ok(())
}

/// Implements `ZINTERCARD numkeys key [key ...] [LIMIT limit]`.
pub(crate) fn zintercard(ctx: &mut Ctx<'_>) -> Outcome {
    let form = Form {
        name: "zintercard",
        operation: Operation::Intersection,
        numkeys_at: 1,
        replies: false,
        counts: true,
    };
    Request::parse(ctx, form).map(|request| {
        let count = request.count(ctx);
        ctx.reply.integer(count as i64);
    })
}

#[derive(Clone, Copy, Debug, Eq, PartialEq)]
pub(crate) enum Operation {
    Union,
    Intersection,
    Difference,
}

/// The syntax of one command of the ZUNION, ZINTER and ZDIFF family. All of these commands share
/// one parser, which this struct configures.
#[derive(Clone, Copy, Debug)]
pub(super) struct Form {
    pub(super) name: &'static str,
    pub(super) operation: Operation,
    /// Argument index of `numkeys`.
    pub(super) numkeys_at: usize,
    /// Whether the command replies with the members, and therefore accepts WITHSCORES.
    pub(super) replies: bool,
    /// Whether the command replies with the cardinality, and therefore accepts LIMIT.
    pub(super) counts: bool,
}

/// The parsed arguments of a set operation.
#[derive(Debug)]
pub(super) struct Request {
    form: Form,
    pub(super) locations: Vec<Location>,
    weights: Vec<f64>,
    pub(super) aggregate: Aggregate,
    with_scores: bool,
    /// The LIMIT of ZINTERCARD, or 0 for no limit.
    limit: usize,
}

impl Request {
    /// Parses the arguments. Keys are looked up first, so that WRONGTYPE precedes option errors.
    pub(super) fn parse(ctx: &mut Ctx<'_>, form: Form) -> Result<Self, ErrorReply> {
        let count = ctx.int_arg(form.numkeys_at)?;
        let Some(count) = usize::try_from(count).ok().filter(|&count| count > 0) else {
            let text = format!(
                "ERR at least 1 input key is needed for '{}' command",
                form.name
            );
            return Err(ErrorReply::Quoting(text.into_bytes()));
        };
        let first = form.numkeys_at + 1;
        if count > ctx.args.len() - first {
            return Err(ErrorReply::Syntax);
        }
        let keys = ctx.args.slice(first..first + count);
        let mut request = Self {
            form,
            locations: inputs::find(ctx, keys)?,
            weights: vec![1.0; count],
            aggregate: Aggregate::Sum,
            with_scores: false,
            limit: 0,
        };
        let mut at = first + count;
        while at < ctx.args.len() {
            at += request.option(ctx, at)?;
        }
        Ok(request)
    }

    /// Parses the option at index `at`. Returns the number of arguments consumed.
    fn option(&mut self, ctx: &Ctx<'_>, at: usize) -> Result<usize, ErrorReply> {
        let (word, left) = (ctx.arg(at), ctx.args.len() - at);
        let weighs = self.form.operation != Operation::Difference && !self.form.counts;
        if weighs && left > self.weights.len() && is_word(word, "WEIGHTS") {
            for (i, weight) in self.weights.iter_mut().enumerate() {
                let text = ErrorReply::Text("ERR weight value is not a float");
                *weight = double::parse(ctx.arg(at + 1 + i)).ok_or(text)?;
            }
            Ok(1 + self.weights.len())
        } else if weighs && left > 1 && is_word(word, "AGGREGATE") {
            self.aggregate = Aggregate::parse(ctx.arg(at + 1)).ok_or(ErrorReply::Syntax)?;
            Ok(2)
        } else if self.form.replies && is_word(word, "WITHSCORES") {
            self.with_scores = true;
            Ok(1)
        } else if self.form.counts && left > 1 && is_word(word, "LIMIT") {
            let limit = ctx.int_arg(at + 1).ok();
            let limit = limit.and_then(|limit| usize::try_from(limit).ok());
            self.limit = limit.ok_or(ErrorReply::Text("ERR LIMIT can't be negative"))?;
            Ok(2)
        } else {
            Err(ErrorReply::Syntax)
        }
    }

    fn sources<'k>(&self, keyspace: &'k Keyspace) -> Vec<Source<'k>> {
        let locations = self.locations.iter().zip(&self.weights);
        let sources = locations.map(|(&location, &weight)| Source {
            input: inputs::at(keyspace, location),
            weight,
        });
        sources.collect()
    }

    /// Computes the union, intersection or difference, in ascending order.
    pub(super) fn combine<'k>(&self, keyspace: &'k Keyspace) -> Vec<Scored<'k>> {
        let (mut sources, hasher) = (self.sources(keyspace), keyspace.hasher());
        if self.form.operation != Operation::Difference {
            // Process the inputs from smallest to largest, as Redis does. Floating-point addition
            // is not associative, so another order could round the scores differently.
            sources.sort_by_key(|source| source.len());
        }
        let mut result = match self.form.operation {
            Operation::Union => union(&sources, self.aggregate, hasher),
            Operation::Intersection => intersection(&sources, self.aggregate, hasher),
            Operation::Difference => difference(&sources, hasher),
        };
        sort(&mut result);
        result
    }

    /// Returns the cardinality of the intersection, capped at the LIMIT.
    fn count(&self, ctx: &Ctx<'_>) -> usize {
        let (mut sources, hasher) = (self.sources(ctx.keyspace), ctx.keyspace.hasher());
        sources.sort_by_key(|source| source.len());
        let Some((first, others)) = sources.split_first() else {
            return 0;
        };
        let mut lookups = Lookups::new(hasher);
        let mut in_all = |member| {
            others
                .iter()
                .enumerate()
                .all(|(input, other)| other.score(input, member, &mut lookups).is_some())
        };
        let most = if self.limit == 0 {
            usize::MAX
        } else {
            self.limit
        };
        first
            .iter()
            .filter(|&(member, _)| in_all(member))
            .take(most)
            .count()
    }
}
