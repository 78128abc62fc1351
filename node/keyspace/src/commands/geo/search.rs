//! The GEOSEARCH and GEORADIUS commands.

use core::ops::Bound;

use shoal_rdb::listpack::Element;
use shoal_resp::ReplyWriter;

use super::area;
use super::distance::Shape;
use super::geohash::Point;
use super::options::{Form, Options, Order, Target};
use super::reply_point;
use crate::commands::zsets::{Destination, propagate_result, store_result, zset_at};
use crate::commands::{Outcome, bulk_item};
use crate::ctx::Ctx;
use crate::double;
use crate::encodings::zset::{Range, ScoreRange, Zset, ZsetRef};
use crate::error_reply::ErrorReply;
use crate::reply_room::bulk_len;
use crate::room::{ELEMENT_BYTES, Extent, Room, Shortage};

/// Implements `GEORADIUS key longitude latitude radius unit [options]`.
pub(crate) fn georadius(ctx: &mut Ctx<'_>) -> Outcome {
    search(ctx, Form::Around { may_store: true })
}

/// Implements `GEORADIUS_RO key longitude latitude radius unit [options]`.
pub(crate) fn georadius_ro(ctx: &mut Ctx<'_>) -> Outcome {
    search(ctx, Form::Around { may_store: false })
}

/// Implements `GEORADIUSBYMEMBER key member radius unit [options]`.
pub(crate) fn georadiusbymember(ctx: &mut Ctx<'_>) -> Outcome {
    search(ctx, Form::AroundMember { may_store: true })
}

/// Implements `GEORADIUSBYMEMBER_RO key member radius unit [options]`.
pub(crate) fn georadiusbymember_ro(ctx: &mut Ctx<'_>) -> Outcome {
    search(ctx, Form::AroundMember { may_store: false })
}

/// Implements `GEOSEARCH key FROMMEMBER member|FROMLONLAT longitude latitude BYRADIUS …|BYBOX …
/// [options]` and `GEOSEARCH key BYPOLYGON … [options]`.
pub(crate) fn geosearch(ctx: &mut Ctx<'_>) -> Outcome {
    search(ctx, Form::Search)
}

/// Implements `GEOSEARCHSTORE destination source FROMMEMBER … BYRADIUS … [options]`.
pub(crate) fn geosearchstore(ctx: &mut Ctx<'_>) -> Outcome {
    search(ctx, Form::SearchStore)
}

/// The most bytes that the distance, hash and coordinates of a member add to a reply.
const DETAILS_LEN: usize = 104;

/// A member inside the search area.
#[derive(Clone, Copy, Debug)]
struct Found<'z> {
    member: Element<'z>,
    score: f64,
    point: Point,
    /// Distance from the center, in meters.
    distance: f64,
    /// The number of members that were found before this one.
    index: usize,
}

fn search(ctx: &mut Ctx<'_>, form: Form) -> Outcome {
    let location = ctx.locate_for_read::<Zset>(ctx.arg(form.key_at()))?;
    let options = Options::parse(ctx, form, location)?;
    let zset = zset_at(ctx.keyspace, location);
    let found = zset.map_or(Ok(Vec::new()), |zset| find(zset, &options, ctx.room()))?;
    let Some(target) = options.target else {
        // `GEORADIUS` counts as a write, so the host does not limit its reply.
        if let Form::Around { may_store: true } | Form::AroundMember { may_store: true } = form {
            let len = found
                .iter()
                .map(|it| bulk_len(it.member) + DETAILS_LEN)
                .sum();
            ctx.room()
                .admit_reply(&mut ctx.reply, len, size_of_val(&found[..]))?;
        }
        reply(&mut ctx.reply, &found, &options);
        return Ok(());
    };
    // Some replicas lack polygons, and the last bit of a distance depends on the C library.
    let sends_result = matches!(options.region.shape, Some(Shape::Polygon(_))) || target.distances;
    let to = if sends_result {
        Destination::PropagatedKey
    } else {
        Destination::Key
    };
    let extent = Extent::of(found.iter().map(|it| it.member));
    to.admit(ctx, extent, size_of::<Found<'_>>() + ELEMENT_BYTES)?;
    let result = to_store(&found, &options, target, ctx)?;
    if sends_result {
        propagate_result(ctx, target.key, &result);
    }
    let event = if form.is_search() {
        "geosearchstore"
    } else {
        "georadiusstore"
    };
    store_result(ctx, target.key, result, event);
    Ok(())
}

/// Returns the members inside the search area, sorted and truncated according to `options`.
fn find<'z>(
    zset: ZsetRef<'z>,
    options: &Options<'_>,
    room: Room,
) -> Result<Vec<Found<'z>>, Shortage> {
    let (Some(center), Some(shape)) = (options.region.center, &options.region.shape) else {
        return Ok(Vec::new());
    };
    let limit = match options.count {
        count if options.any => count,
        _ => usize::MAX,
    };
    let size = size_of::<Found<'_>>();
    let fitting = room.total() / size;
    let mut found = collect(zset, center, shape, limit.min(fitting + 1));
    if found.len() > fitting {
        return Err(Shortage::new(0, zset.len().min(limit) * size));
    }
    // Members at the same distance stay in the order in which they were found.
    let compare = |a: &Found<'_>, b: &Found<'_>| {
        let (left, right) = if matches!(options.order, Order::FarthestFirst) {
            (b, a)
        } else {
            (a, b)
        };
        left.distance
            .total_cmp(&right.distance)
            .then(a.index.cmp(&b.index))
    };
    if !matches!(options.order, Order::Any) {
        if (1..found.len()).contains(&options.count) {
            found.select_nth_unstable_by(options.count, compare);
            found.truncate(options.count);
        }
        found.sort_unstable_by(compare);
    }
    if options.count > 0 {
        found.truncate(options.count);
    }
    Ok(found)
}

/// Returns up to `limit` members inside the search area, in the order in which the geohash cells
/// are scanned rather than by distance.
fn collect<'z>(zset: ZsetRef<'z>, center: Point, shape: &Shape, limit: usize) -> Vec<Found<'z>> {
    let mut found = Vec::new();
    for cell in area::cells(center, shape) {
        let (first, end) = cell.scores();
        let range = ScoreRange {
            min: Bound::Included(first),
            max: Bound::Excluded(end),
        };
        let ranks = zset.ranks(&Range::Scores(range));
        for (member, score) in zset.walk(ranks, false) {
            let point = Point::of_score(score);
            if let Some(distance) = shape.distance(center, point) {
                found.push(Found {
                    member,
                    score,
                    point,
                    distance,
                    index: found.len(),
                });
                if found.len() >= limit {
                    return found;
                }
            }
        }
    }
    found
}

fn reply(reply: &mut ReplyWriter<'_>, found: &[Found<'_>], options: &Options<'_>) {
    let details = [options.with_distance, options.with_hash, options.with_point];
    let details = details.into_iter().filter(|&wanted| wanted).count();
    reply.array(found.len());
    for found in found {
        if details > 0 {
            reply.array(1 + details);
        }
        bulk_item(reply, found.member);
        if options.with_distance {
            reply.bulk(&double::four_places(found.distance / options.region.unit));
        }
        if options.with_hash {
            reply.integer(found.score as i64);
        }
        if options.with_point {
            reply_point(reply, found.point);
        }
    }
}

fn to_store(
    found: &[Found<'_>],
    options: &Options<'_>,
    target: Target<'_>,
    ctx: &Ctx<'_>,
) -> Result<Zset, ErrorReply> {
    let members = found.iter().map(|found| match target.distances {
        true => (found.member, found.distance / options.region.unit),
        false => (found.member, found.score),
    });
    let context = ctx.keyspace.edit_context();
    Ok(Zset::from_members(members.collect(), context)?)
}
