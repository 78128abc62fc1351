//! Argument parser for the geospatial search commands.

use super::distance::Shape;
use super::geohash::Point;
use super::options::{Form, Options, Order, Region, Target};
use super::polygon::Polygon;
use super::{point_arg, unit_arg};
use crate::access::Location;
use crate::commands::zsets::zset_at;
use crate::commands::{int_of, is_word};
use crate::ctx::Ctx;
use crate::double;
use crate::encodings::zset::ZsetRef;
use crate::error_reply::ErrorReply;
use crate::numbers::parse_int;

pub(super) struct Reader<'c, 'a> {
    pub(super) ctx: &'c Ctx<'a>,
    pub(super) form: Form,
    pub(super) location: Location,
    /// Index of the next argument.
    pub(super) at: usize,
}

impl<'a> Reader<'_, 'a> {
    fn zset(&self) -> Option<ZsetRef<'_>> {
        zset_at(self.ctx.keyspace, self.location)
    }

    /// Parses the center and radius that GEORADIUS and GEORADIUSBYMEMBER take before their options.
    pub(super) fn region(&self) -> Result<Region, ErrorReply> {
        let nothing = Region {
            center: None,
            shape: None,
            unit: 1.0,
        };
        let around = |center, at| {
            let (shape, unit) = self.circle(at)?;
            Ok(Region {
                center: Some(center),
                shape: Some(shape),
                unit,
            })
        };
        match self.form {
            Form::Search | Form::SearchStore => Ok(nothing),
            Form::Around { .. } => around(point_arg(self.ctx, 2)?, 4),
            // GEORADIUSBYMEMBER on a missing key has no center. In that case, the radius and the
            // unit are not validated.
            Form::AroundMember { .. } => match self.member(2)? {
                Some(center) => around(center, 3),
                None => Ok(nothing),
            },
        }
    }

    pub(super) fn target(&self) -> Option<Target<'a>> {
        (self.form == Form::SearchStore).then(|| Target {
            key: self.ctx.arg(1),
            distances: false,
        })
    }

    /// Returns the position of the member at argument `at`, or `None` if the key does not exist.
    fn member(&self, at: usize) -> Result<Option<Point>, ErrorReply> {
        let Some(zset) = self.zset() else {
            return Ok(None);
        };
        let score = zset.score(self.ctx.arg(at), self.ctx.keyspace.hasher());
        let text = "ERR could not decode requested zset member";
        let score = score.ok_or(ErrorReply::Text(text))?;
        Ok(Some(Point::of_score(score)))
    }

    fn number(&self, at: usize, error: &'static str) -> Result<f64, ErrorReply> {
        double::parse(self.ctx.arg(at)).ok_or(ErrorReply::Text(error))
    }

    /// Parses `radius unit`. Returns the shape and the unit's length in meters.
    fn circle(&self, at: usize) -> Result<(Shape, f64), ErrorReply> {
        let radius = self.number(at, "ERR need numeric radius")?;
        if radius < 0.0 {
            return Err(ErrorReply::Text("ERR radius cannot be negative"));
        }
        let unit = unit_arg(self.ctx, at + 1)?;
        let radius = radius * unit;
        Ok((Shape::Circle { radius }, unit))
    }

    /// Parses `width height unit`. Returns the shape and the unit's length in meters.
    fn rectangle(&self, at: usize) -> Result<(Shape, f64), ErrorReply> {
        let width = self.number(at, "ERR need numeric width")?;
        let height = self.number(at + 1, "ERR need numeric height")?;
        if width < 0.0 || height < 0.0 {
            return Err(ErrorReply::Text("ERR height or width cannot be negative"));
        }
        let unit = unit_arg(self.ctx, at + 2)?;
        let shape = Shape::Box {
            width: width * unit,
            height: height * unit,
        };
        Ok((shape, unit))
    }

    /// Parses `num-vertices longitude latitude ...` at the next argument.
    fn polygon(&self) -> Result<Polygon, ErrorReply> {
        let count = parse_int(self.ctx.arg(self.at))
            .and_then(|count| i32::try_from(count).ok())
            .ok_or(ErrorReply::Text("ERR invalid number of vertices"))?;
        let count = usize::try_from(count).unwrap_or(0);
        if count < 3 || !self.has(1 + 2 * count) {
            return Err(ErrorReply::Text(
                "ERR GEOSEARCH BYPOLYGON must have at least 3 vertices",
            ));
        }
        let vertices = (0..count).map(|nth| point_arg(self.ctx, self.at + 1 + 2 * nth));
        Ok(Polygon {
            vertices: vertices.collect::<Result<_, _>>()?,
        })
    }

    pub(super) fn read(mut self, options: &mut Options<'a>) -> Result<(), ErrorReply> {
        while self.at < self.ctx.args.len() {
            let word = self.ctx.arg(self.at);
            self.at += 1;
            let known = Self::flag(options, word)
                || self.limit(options, word)?
                || self.destination(options, word)?
                || (self.form.is_search() && self.area(options, word)?);
            if !known {
                return Err(ErrorReply::Syntax);
            }
        }
        Ok(())
    }

    /// Returns whether at least `count` arguments remain.
    fn has(&self, count: usize) -> bool {
        self.at + count <= self.ctx.args.len()
    }

    fn flag(options: &mut Options<'_>, word: &[u8]) -> bool {
        if is_word(word, "WITHDIST") {
            options.with_distance = true;
        } else if is_word(word, "WITHHASH") {
            options.with_hash = true;
        } else if is_word(word, "WITHCOORD") {
            options.with_point = true;
        } else if is_word(word, "ANY") {
            options.any = true;
        } else if is_word(word, "ASC") {
            options.order = Order::NearestFirst;
        } else if is_word(word, "DESC") {
            options.order = Order::FarthestFirst;
        } else {
            return false;
        }
        true
    }

    fn limit(&mut self, options: &mut Options<'_>, word: &[u8]) -> Result<bool, ErrorReply> {
        if !is_word(word, "COUNT") || !self.has(1) {
            return Ok(false);
        }
        let count = int_of(self.ctx.arg(self.at))?;
        if count <= 0 {
            return Err(ErrorReply::Text("ERR COUNT must be > 0"));
        }
        options.count = usize::try_from(count).unwrap_or(usize::MAX);
        self.at += 1;
        Ok(true)
    }

    fn destination(&mut self, options: &mut Options<'a>, word: &[u8]) -> Result<bool, ErrorReply> {
        let distances = is_word(word, "STOREDIST");
        if let Some(target) = &mut options.target
            && self.form == Form::SearchStore
        {
            target.distances |= distances;
            return Ok(distances);
        }
        let stores = (distances || is_word(word, "STORE")) && self.form.may_store() && self.has(1);
        if stores {
            // Reject a second STORE or STOREDIST. With two destinations, ACL checks and slot
            // routing could see one key while this handler writes the other.
            if options.target.is_some() {
                return Err(ErrorReply::Syntax);
            }
            options.target = Some(Target {
                key: self.ctx.arg(self.at),
                distances,
            });
            self.at += 1;
        }
        Ok(stores)
    }

    /// Parses FROMMEMBER, FROMLONLAT, BYRADIUS, BYBOX or BYPOLYGON. Returns whether `word` was
    /// accepted.
    fn area(&mut self, options: &mut Options<'_>, word: &[u8]) -> Result<bool, ErrorReply> {
        let region = &mut options.region;
        let is_box = matches!(region.shape, Some(Shape::Box { .. }));
        let is_circle = matches!(region.shape, Some(Shape::Circle { .. }));
        let is_polygon = matches!(region.shape, Some(Shape::Polygon(_)));
        let has_other_area = is_box || is_circle || options.from_member || options.from_point;
        if is_word(word, "BYPOLYGON") && self.has(2) && !has_other_area {
            let polygon = self.polygon()?;
            self.at += 1 + 2 * polygon.vertices.len();
            region.center = Some(polygon.center());
            region.shape = Some(Shape::Polygon(polygon));
        } else if is_polygon {
            return Ok(false);
        } else if is_word(word, "FROMMEMBER") && self.has(1) && !options.from_point {
            region.center = self.member(self.at)?;
            options.from_member = true;
            self.at += 1;
        } else if is_word(word, "FROMLONLAT") && self.has(2) && !options.from_member {
            region.center = Some(point_arg(self.ctx, self.at)?);
            options.from_point = true;
            self.at += 2;
        } else if is_word(word, "BYRADIUS") && self.has(2) && !is_box {
            let (shape, unit) = self.circle(self.at)?;
            (region.shape, region.unit) = (Some(shape), unit);
            self.at += 2;
        } else if is_word(word, "BYBOX") && self.has(3) && !is_circle {
            let (shape, unit) = self.rectangle(self.at)?;
            (region.shape, region.unit) = (Some(shape), unit);
            self.at += 3;
        } else {
            return Ok(false);
        }
        Ok(true)
    }
}
