//! The search area of `GEOSEARCH … BYPOLYGON`.
//!
//! As in Valkey, edges are straight lines in the plane of longitude and latitude, so a polygon
//! never crosses the antimeridian.

use super::distance::{between, degrees, radians};
use super::geohash::{Area, Point, Span};

/// A polygon, which may be concave or intersect itself.
#[derive(Clone, Debug, PartialEq)]
pub(super) struct Polygon {
    pub(super) vertices: Vec<Point>,
}

impl Polygon {
    /// Returns the point from which distances are measured: the mean of the vertices as unit
    /// vectors, projected onto the Earth's surface.
    pub(super) fn center(&self) -> Point {
        let [x, y, z] = self
            .vertices
            .iter()
            .fold([0.0_f64; 3], |[x, y, z], vertex| {
                let (east, north) = (radians(vertex.longitude), radians(vertex.latitude));
                [
                    x + north.cos() * east.cos(),
                    y + north.cos() * east.sin(),
                    z + north.sin(),
                ]
            });
        let (longitude, latitude) = (
            degrees(y.atan2(x)),
            degrees(z.atan2((x * x + y * y).sqrt())),
        );
        // The mean can be closer to a pole than any vertex, and geohashes end at about 85 degrees.
        Point::new(longitude, latitude).unwrap_or(Point {
            longitude,
            latitude: latitude.clamp(-85.0, 85.0),
        })
    }

    /// Returns the bounding box of the vertices.
    pub(super) fn bounds(&self) -> Area {
        let span = |coordinate: fn(&Point) -> f64| {
            let values = || self.vertices.iter().map(coordinate);
            Span {
                min: values().fold(f64::INFINITY, f64::min),
                max: values().fold(f64::NEG_INFINITY, f64::max),
            }
        };
        Area {
            longitudes: span(|vertex| vertex.longitude),
            latitudes: span(|vertex| vertex.latitude),
        }
    }

    /// Returns the distance in meters from `center` to the farthest corner of the bounding box.
    pub(super) fn reach(&self, center: Point) -> f64 {
        let Area {
            longitudes,
            latitudes,
        } = self.bounds();
        let corners = [longitudes.min, longitudes.max].map(|longitude| {
            [latitudes.min, latitudes.max].map(|latitude| Point {
                longitude,
                latitude,
            })
        });
        let distances = corners
            .as_flattened()
            .iter()
            .map(|corner| between(center, *corner));
        distances.fold(0.0, f64::max)
    }

    /// Returns `true` if a ray from `point` to the east crosses an odd number of edges.
    pub(super) fn contains(&self, point: Point) -> bool {
        let previous = self.vertices.last().into_iter().chain(&self.vertices);
        let crossed = self.vertices.iter().zip(previous).filter(|(from, to)| {
            let spans = (from.latitude > point.latitude) != (to.latitude > point.latitude);
            let (width, height) = (to.longitude - from.longitude, to.latitude - from.latitude);
            spans
                && point.longitude
                    < width * (point.latitude - from.latitude) / height + from.longitude
        });
        crossed.count() % 2 == 1
    }
}
