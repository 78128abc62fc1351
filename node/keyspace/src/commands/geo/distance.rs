//! Great-circle distances, computed with the haversine formula.

use core::f64::consts::PI;

use super::geohash::Point;
use super::polygon::Polygon;

/// The Earth's radius in meters, as defined by Redis.
pub(super) const EARTH_RADIUS: f64 = 6_372_797.560_856;
const RADIANS_PER_DEGREE: f64 = PI / 180.0;

pub(super) fn radians(degrees: f64) -> f64 {
    degrees * RADIANS_PER_DEGREE
}

pub(super) fn degrees(radians: f64) -> f64 {
    radians / RADIANS_PER_DEGREE
}

/// Returns the distance in meters between two latitudes on one meridian.
fn along_meridian(from: f64, to: f64) -> f64 {
    EARTH_RADIUS * (radians(to) - radians(from)).abs()
}

/// Returns the distance in meters between two points.
pub(super) fn between(from: Point, to: Point) -> f64 {
    let v = ((radians(to.longitude) - radians(from.longitude)) / 2.0).sin();
    if v == 0.0 {
        return along_meridian(from.latitude, to.latitude);
    }
    let (from_latitude, to_latitude) = (radians(from.latitude), radians(to.latitude));
    let u = ((to_latitude - from_latitude) / 2.0).sin();
    let a = u * u + from_latitude.cos() * to_latitude.cos() * v * v;
    2.0 * EARTH_RADIUS * a.sqrt().asin()
}

/// Returns `true` only if the points are more than `radius` meters apart.
///
/// This is much faster than [`between`], because it replaces each function in the haversine formula
/// with a partial Taylor series that is never greater. A margin covers rounding errors.
fn is_clearly_beyond(from: Point, to: Point, radius: f64) -> bool {
    let half_sine = |degrees: f64| {
        let x = radians(degrees).abs() / 2.0;
        (x - x * x * x * (1.0 / 6.0)).max(0.0)
    };
    let cosine = |degrees: f64| {
        let y = radians(degrees) * radians(degrees);
        (1.0 - y * (0.5 - y * (1.0 / 24.0 - y * (1.0 / 720.0)))).max(0.0)
    };
    let u = half_sine(to.latitude - from.latitude);
    let v = half_sine(to.longitude - from.longitude);
    let limit = (radius * 1.000_001 + 0.001) / (2.0 * EARTH_RADIUS);
    u * u + cosine(from.latitude) * cosine(to.latitude) * v * v > limit * limit
}

/// The shape of a search area, with dimensions in meters.
#[derive(Clone, Debug, PartialEq)]
pub(super) enum Shape {
    Circle { radius: f64 },
    Box { width: f64, height: f64 },
    Polygon(Polygon),
}

impl Shape {
    /// Returns the distance in meters from `center` to `point`, if `point` is inside the shape.
    pub(super) fn distance(&self, center: Point, point: Point) -> Option<f64> {
        match *self {
            Self::Polygon(ref polygon) => polygon.contains(point).then(|| between(center, point)),
            Self::Circle { radius } if is_clearly_beyond(center, point, radius) => None,
            Self::Circle { radius } => Some(between(center, point)).filter(|&far| far <= radius),
            Self::Box { width, height } => {
                if along_meridian(point.latitude, center.latitude) > height / 2.0 {
                    return None;
                }
                // The box's width is a distance along the Earth's surface, so it spans different
                // longitudes at different latitudes. Measure the east-west distance at the point's
                // own latitude.
                let same_row = Point {
                    longitude: center.longitude,
                    latitude: point.latitude,
                };
                (between(point, same_row) <= width / 2.0).then(|| between(center, point))
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn distances_match_redis() {
        let palermo = Point::of_score(3_479_099_956_230_698.0);
        let catania = Point::of_score(3_479_447_370_796_909.0);
        assert_eq!(
            crate::double::four_places(between(palermo, catania)),
            b"166274.1516"
        );
        assert_eq!(between(palermo, palermo), 0.0);
        let north = Point {
            latitude: palermo.latitude + 1.0,
            ..palermo
        };
        assert!((between(palermo, north) - 111_226.3).abs() < 0.1);
    }

    #[test]
    fn box_excludes_points_beyond_width_or_height() {
        let center = Point::new(10.0, 50.0).unwrap();
        let shape = Shape::Box {
            width: 20_000.0,
            height: 2000.0,
        };
        let inside = |longitude, latitude| {
            shape
                .distance(center, Point::new(longitude, latitude).unwrap())
                .is_some()
        };
        assert!(inside(10.1, 50.0) && inside(10.0, 50.005));
        assert!(!inside(10.2, 50.0) && !inside(10.0, 50.02));
    }

    proptest::proptest! {
        #[test]
        fn point_on_the_circle_is_never_rejected_by_the_estimate(
            from in (-180.0..=180.0, -85.0..=85.0),
            to in (-180.0..=180.0, -85.0..=85.0),
            nearness in 0..30,
        ) {
            let toward = |from: f64, to: f64| from + (to - from) / 2_f64.powi(nearness);
            let to = Point { longitude: toward(from.0, to.0), latitude: toward(from.1, to.1) };
            let from = Point { longitude: from.0, latitude: from.1 };
            proptest::prop_assert!(!is_clearly_beyond(from, to, between(from, to)));
        }
    }
}
