//! Selection of the geohash cells that a search scans: the center's cell, and those of its eight
//! neighbors that the search area overlaps.
//!
//! The selection matches Redis, because it determines the order of unsorted replies.

use super::distance::{EARTH_RADIUS, Shape, degrees, radians};
use super::geohash::{Area, Cell, Point, STEPS_MAX, Span};

/// Half the length of the equator in the Mercator projection, in meters.
const MERCATOR_MAX: f64 = 20_037_726.37;

/// Offsets of the center's cell and its neighbors, as (columns east, rows north), in search order.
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

/// Returns the cells that cover the search area, in search order.
pub(super) fn cells(center: Point, shape: Shape) -> Vec<Cell> {
    let bounds = bounds(center, shape);
    let mut steps = steps_for(shape, center.latitude);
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
        // Below 2 steps the cells are so large that every neighbor is searched.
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
        // On a coarse grid, different offsets can wrap around to the same cell.
        let next = cell.neighbor(east, north);
        if cells.len() < 2 || cells.last() != Some(&next) {
            cells.push(next);
        }
    }
    cells
}

/// Returns the bounding box of the search area.
fn bounds(center: Point, shape: Shape) -> Area {
    let (width, height) = match shape {
        Shape::Circle { radius } => (radius, radius),
        Shape::Box { width, height } => (width / 2.0, height / 2.0),
    };
    let latitude_reach = degrees(height / EARTH_RADIUS);
    // Use the edge nearer the pole, where the same width spans more degrees of longitude.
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

/// Estimates the bits per coordinate at which a cell and its neighbors cover `shape`.
fn steps_for(shape: Shape, latitude: f64) -> u32 {
    let mut reach = match shape {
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
    // Cells are narrower near the poles, so use a coarser grid there.
    let nearer = u32::from(latitude.abs() > 66.0) + u32::from(latitude.abs() > 80.0);
    steps.saturating_sub(2 + nearer).clamp(1, STEPS_MAX)
}

/// Returns whether `bounds` extends past the 3x3 block of cells around `cell`.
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
        fn cells_cover_every_point_of_small_circle(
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
                let found = cells(center, shape).iter().any(|cell| {
                    let (first, end) = cell.scores();
                    (first..end).contains(&score)
                });
                prop_assert!(found);
            }
        }
    }

    #[test]
    fn whole_map_search_uses_at_most_nine_cells() {
        let center = Point::new(0.0, 0.0).unwrap();
        let all = cells(center, Shape::Circle { radius: 3e7 });
        assert!(
            all.len() <= 9 && all.iter().all(|cell| cell.steps == 1),
            "{all:?}"
        );
    }
}
