//! Selection of the geohash cells that a search scans.
//!
//! A *cell* is the rectangle of the map that one geohash prefix covers. A search scans the cell
//! that contains its center, and those of the eight adjacent cells that the search area overlaps.
//! The selection must match Redis, because it determines the order of unsorted replies.

use super::distance::{EARTH_RADIUS, Shape, degrees, radians};
use super::geohash::{Area, Cell, Point, STEPS_MAX, Span};

/// Half the length of the equator in the Mercator projection, in meters.
const MERCATOR_MAX: f64 = 20_037_726.37;

/// The order in which the 3x3 geohash cells around the search center are scanned. Each pair is an
/// (east, north) offset from the center's cell.
const ORDER: [(i8, i8); 9] = [
    (0, 0),
    (0, 1),
    (0, -1),
    (1, 0),
    (-1, 0),
    (1, 1),
    (-1, 1),
    (1, -1),
    (-1, -1),
];

/// Returns the geohash cells that cover the search area, in the order in which they are scanned.
pub(super) fn cells(center: Point, shape: &Shape) -> Vec<Cell> {
    let bounds = bounds(center, shape);
    let mut steps = steps_for(shape, center);
    let mut cell = center.cell(steps);
    if steps > 1 && extends_past_neighbors(cell, bounds) {
        steps -= 1;
        cell = center.cell(steps);
    }
    let own = cell.area();
    let needed = |&(east, north): &(i8, i8)| {
        let reaches = |by: i8, below: bool, above: bool| match by {
            -1 => !below,
            1 => !above,
            _ => true,
        };
        // Search an adjacent cell only if the search area overlaps it. Skip that check at the
        // lowest precision (`steps < 2`), where each cell covers a quarter of the map.
        steps < 2
            || (reaches(
                east,
                own.longitudes.min < bounds.longitudes.min,
                own.longitudes.max > bounds.longitudes.max,
            ) && reaches(
                north,
                own.latitudes.min < bounds.latitudes.min,
                own.latitudes.max > bounds.latitudes.max,
            ))
    };
    let mut cells: Vec<Cell> = Vec::with_capacity(ORDER.len());
    for (east, north) in ORDER.into_iter().filter(needed) {
        // With very large geohash cells, two different offsets can wrap around the map to the same
        // cell. Skip a cell that repeats the previous one.
        let next = cell.neighbor(east, north);
        if cells.len() < 2 || cells.last() != Some(&next) {
            cells.push(next);
        }
    }
    cells
}

/// Returns the bounding box of the search area.
fn bounds(center: Point, shape: &Shape) -> Area {
    let (width, height) = match *shape {
        Shape::Polygon(ref polygon) => return polygon.bounds(),
        Shape::Circle { radius } => (radius, radius),
        Shape::Box { width, height } => (width / 2.0, height / 2.0),
    };
    let latitude_reach = degrees(height / EARTH_RADIUS);
    // A distance spans more degrees of longitude closer to a pole. Compute the box's width at its
    // edge nearest the pole, so that it is wide enough everywhere.
    let edge = if center.latitude < 0.0 {
        center.latitude - latitude_reach
    } else {
        center.latitude + latitude_reach
    };
    let longitude_reach = degrees(width / EARTH_RADIUS / radians(edge).cos());
    let around = |middle: f64, reach: f64| Span {
        min: middle - reach,
        max: middle + reach,
    };
    Area {
        longitudes: around(center.longitude, longitude_reach),
        latitudes: around(center.latitude, latitude_reach),
    }
}

/// Estimates the geohash precision, in bits per coordinate, at which a 3x3 block of cells is large
/// enough to cover `shape`.
fn steps_for(shape: &Shape, center: Point) -> u32 {
    let mut reach = match *shape {
        Shape::Polygon(ref polygon) => polygon.reach(center),
        Shape::Circle { radius } => radius,
        Shape::Box { width, height } => {
            ((width / 2.0) * (width / 2.0) + (height / 2.0) * (height / 2.0)).sqrt()
        }
    };
    if reach == 0.0 {
        return STEPS_MAX;
    }
    let mut steps: u32 = 1;
    while reach < MERCATOR_MAX {
        reach *= 2.0;
        steps += 1;
    }
    // Geohash cells become narrower toward the poles, so use larger cells at high latitudes.
    let nearer = u32::from(center.latitude.abs() > 66.0) + u32::from(center.latitude.abs() > 80.0);
    steps.saturating_sub(2 + nearer).clamp(1, STEPS_MAX)
}

/// Returns whether `bounds` extends past the 3x3 block of geohash cells around `cell`.
fn extends_past_neighbors(cell: Cell, bounds: Area) -> bool {
    let area = |east, north| cell.neighbor(east, north).area();
    area(0, 1).latitudes.max < bounds.latitudes.max
        || area(0, -1).latitudes.min > bounds.latitudes.min
        || area(1, 0).longitudes.max < bounds.longitudes.max
        || area(-1, 0).longitudes.min > bounds.longitudes.min
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    proptest! {
        #[test]
        fn geohash_cells_selected_for_radius_search_cover_every_point_in_radius(
            longitude in -170.0..170.0,
            latitude in -80.0..80.0,
            radius in 0.1..200_000.0,
            (x, y) in (-1.0..1.0, -1.0..1.0),
        ) {
            let center = Point::new(longitude, latitude).unwrap();
            let shape = Shape::Circle { radius };
            let reach = degrees(radius / EARTH_RADIUS);
            let Some(point) = Point::new(longitude + x * reach, latitude + y * reach) else {
                return Ok(());
            };
            if shape.distance(center, point).is_some() {
                let score = point.score();
                let found = cells(center, &shape).iter().any(|cell| {
                    let (first, end) = cell.scores();
                    (first..end).contains(&score)
                });
                prop_assert!(found);
            }
        }
    }

    #[test]
    fn search_radius_covering_whole_earth_scans_at_most_nine_geohash_cells() {
        let center = Point::new(0.0, 0.0).unwrap();
        let all = cells(center, &Shape::Circle { radius: 3e7 });
        assert!(
            all.len() <= 9 && all.iter().all(|cell| cell.steps == 1),
            "{all:?}"
        );
    }
}
