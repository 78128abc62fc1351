//! Options of the GEOSEARCH and GEORADIUS commands, which differ mainly in argument layout.

use super::distance::Shape;
use super::geohash::Point;
use super::reader::Reader;
use crate::access::Location;
use crate::ctx::Ctx;
use crate::error_reply::ErrorReply;

/// The argument layout of a search command.
#[derive(Clone, Copy, Debug, Eq, PartialEq)]
pub(super) enum Form {
    /// GEORADIUS: key, longitude, latitude, radius, unit.
    Around { may_store: bool },
    /// GEORADIUSBYMEMBER: key, member, radius, unit.
    AroundMember { may_store: bool },
    /// GEOSEARCH: the key, followed by keyword options such as FROMMEMBER and BYRADIUS.
    Search,
    /// GEOSEARCHSTORE: the destination and source keys, followed by keyword options.
    SearchStore,
}

impl Form {
    /// Returns the argument index of the source key.
    pub(super) const fn key_at(self) -> usize {
        match self {
            Self::SearchStore => 2,
            _ => 1,
        }
    }

    /// Returns the argument index of the first option.
    const fn options_at(self) -> usize {
        match self {
            Self::Around { .. } => 6,
            Self::AroundMember { .. } => 5,
            Self::Search => 2,
            Self::SearchStore => 3,
        }
    }

    pub(super) const fn is_search(self) -> bool {
        matches!(self, Self::Search | Self::SearchStore)
    }

    pub(super) const fn may_store(self) -> bool {
        matches!(
            self,
            Self::Around { may_store: true } | Self::AroundMember { may_store: true }
        )
    }
}

#[derive(Clone, Copy, Debug, Eq, PartialEq)]
pub(super) enum Order {
    Any,
    NearestFirst,
    FarthestFirst,
}

/// The destination key of a search that stores its result.
#[derive(Clone, Copy, Debug)]
pub(super) struct Target<'a> {
    pub(super) key: &'a [u8],
    /// Whether to store distances instead of geohashes as the scores (STOREDIST).
    pub(super) distances: bool,
}

#[derive(Clone, Debug)]
pub(super) struct Region {
    /// The center of the search. Once parsing has succeeded, this is `None` only if the center is
    /// given as a member and the source key does not exist.
    pub(super) center: Option<Point>,
    pub(super) shape: Option<Shape>,
    /// Length in meters of the unit in which distances are returned.
    pub(super) unit: f64,
}

#[derive(Clone, Debug)]
pub(super) struct Options<'a> {
    pub(super) region: Region,
    pub(super) order: Order,
    /// Maximum number of results (COUNT), or 0 for no limit.
    pub(super) count: usize,
    /// Whether to stop at the first `count` matches instead of finding the nearest (ANY).
    pub(super) any: bool,
    pub(super) with_distance: bool,
    pub(super) with_hash: bool,
    pub(super) with_point: bool,
    pub(super) target: Option<Target<'a>>,
    pub(super) from_member: bool,
    pub(super) from_point: bool,
}

impl<'a> Options<'a> {
    /// Parses the arguments of a search command. The caller must look up the key first, so that a
    /// WRONGTYPE error takes precedence over argument errors.
    pub(super) fn parse(ctx: &Ctx<'a>, form: Form, location: Location) -> Result<Self, ErrorReply> {
        let reader = Reader {
            ctx,
            form,
            location,
            at: form.options_at(),
        };
        let mut options = Self {
            region: reader.region()?,
            order: Order::Any,
            count: 0,
            any: false,
            with_distance: false,
            with_hash: false,
            with_point: false,
            target: reader.target(),
            from_member: false,
            from_point: false,
        };
        reader.read(&mut options)?;
        options.check(ctx, form)?;
        if options.count > 0 && options.order == Order::Any && !options.any {
            options.order = Order::NearestFirst;
        }
        Ok(options)
    }

    fn check(&self, ctx: &Ctx<'_>, form: Form) -> Result<(), ErrorReply> {
        let quoting =
            |text: &str, name: &[u8]| ErrorReply::Quoting([text.as_bytes(), name].concat());
        if self.target.is_some() && (self.with_distance || self.with_hash || self.with_point) {
            return Err(ErrorReply::Text(if form == Form::SearchStore {
                "ERR GEOSEARCHSTORE is not compatible with WITHDIST, WITHHASH and WITHCOORD options"
            } else {
                "ERR STORE option in GEORADIUS is not compatible with WITHDIST, WITHHASH and WITHCOORD options"
            }));
        }
        let is_polygon = matches!(self.region.shape, Some(Shape::Polygon(_)));
        if form.is_search() && !self.from_member && !self.from_point && !is_polygon {
            let text = "ERR exactly one of FROMMEMBER or FROMLONLAT can be specified for ";
            return Err(quoting(text, ctx.arg(0)));
        }
        if form.is_search() && self.region.shape.is_none() {
            let text = "ERR exactly one of BYRADIUS and BYBOX can be specified for ";
            return Err(quoting(text, ctx.arg(0)));
        }
        if self.any && self.count == 0 {
            let text = "ERR the ANY argument requires COUNT argument";
            return Err(ErrorReply::Text(text));
        }
        Ok(())
    }
}
