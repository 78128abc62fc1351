//! Geohashes, which encode a position as one integer.
//!
//! Successive bits alternately halve the longitude and latitude ranges, so nearby positions usually
//! have similar geohashes. The floating-point operations are done in the same order as in Redis, so
//! that the results are bit-identical.

const LONGITUDES: Span = Span {
    min: -180.0,
    max: 180.0,
};
/// The range of valid latitudes, which is that of the Web Mercator projection. The geohashes that
/// are stored as sorted set scores are relative to this range.
const LATITUDES: Span = Span {
    min: -85.051_128_78,
    max: 85.051_128_78,
};
/// The latitude range of standard geohashes, as returned by GEOHASH.
const ALL_LATITUDES: Span = Span {
    min: -90.0,
    max: 90.0,
};
/// Bits per coordinate in a score. The resulting 52 bits fit exactly in an `f64`.
pub(super) const STEPS_MAX: u32 = 26;
/// The base-32 alphabet of standard geohashes.
const ALPHABET: &[u8; 32] = b"0123456789bcdefghjkmnpqrstuvwxyz";

/// Mask of the even bits of a geohash, which hold the latitude.
const LATITUDE_BITS: u64 = 0x5555_5555_5555_5555;
const LONGITUDE_BITS: u64 = !LATITUDE_BITS;

/// An inclusive range of degrees.
#[derive(Clone, Copy, Debug, PartialEq)]
pub(super) struct Span {
    pub(super) min: f64,
    pub(super) max: f64,
}

impl Span {
    const fn contains(self, value: f64) -> bool {
        self.min <= value && value <= self.max
    }

    /// Quantizes a coordinate: divides the range into 2^`steps` equal intervals, and returns the
    /// index of the interval that contains `value`.
    fn interval_index(self, value: f64, steps: u32) -> u32 {
        let offset = (value - self.min) / (self.max - self.min);
        (offset * (1u64 << steps) as f64) as u64 as u32
    }

    /// Divides the range into 2^`steps` equal intervals, and returns the interval at `index`.
    fn interval(self, index: u32, steps: u32) -> Self {
        let scale = self.max - self.min;
        let edge = |index: f64| self.min + (index / (1u64 << steps) as f64) * scale;
        Self {
            min: edge(f64::from(index)),
            max: edge(f64::from(index.wrapping_add(1))),
        }
    }

    /// Returns the midpoint of this interval, clamped to the valid coordinate range `all`.
    fn middle(self, all: Self) -> f64 {
        let middle = (self.min + self.max) / 2.0;
        middle.min(all.max).max(all.min)
    }
}

/// A position in degrees.
#[derive(Clone, Copy, Debug, PartialEq)]
pub(super) struct Point {
    pub(super) longitude: f64,
    pub(super) latitude: f64,
}

impl Point {
    /// Creates a point. Returns `None` if the longitude or the latitude is outside the range that
    /// GEOADD accepts.
    pub(super) const fn new(longitude: f64, latitude: f64) -> Option<Self> {
        if LONGITUDES.contains(longitude) && LATITUDES.contains(latitude) {
            Some(Self {
                longitude,
                latitude,
            })
        } else {
            None
        }
    }

    /// Decodes a geohash that is stored as a sorted set score. A geohash denotes a small rectangle,
    /// so this returns the rectangle's center.
    #[inline]
    pub(super) fn of_score(score: f64) -> Self {
        let cell = Cell {
            bits: bits_of(score),
            steps: STEPS_MAX,
        };
        let area = cell.area();
        Self {
            longitude: area.longitudes.middle(LONGITUDES),
            latitude: area.latitudes.middle(LATITUDES),
        }
    }

    /// Returns the geohash cell that contains this point, at a precision of `steps` bits per
    /// coordinate.
    pub(super) fn cell(self, steps: u32) -> Cell {
        let latitude = LATITUDES.interval_index(self.latitude, steps);
        let longitude = LONGITUDES.interval_index(self.longitude, steps);
        Cell {
            bits: interleave(latitude, longitude),
            steps,
        }
    }

    /// Returns the 52-bit geohash that is stored as the sorted set score.
    pub(super) fn score(self) -> f64 {
        self.cell(STEPS_MAX).first_score()
    }

    /// Returns the standard 11-character geohash, whose latitudes range from -90 to 90 degrees.
    pub(super) fn standard_geohash(self) -> [u8; 11] {
        let latitude = ALL_LATITUDES.interval_index(self.latitude, STEPS_MAX);
        let longitude = LONGITUDES.interval_index(self.longitude, STEPS_MAX);
        let bits = interleave(latitude, longitude);
        // Eleven base-32 digits hold 55 bits, but the geohash has only 52. As in Redis, the last
        // digit is always `0`.
        let digit = |at: usize| {
            let shift = 52 - 5 * (at + 1).min(10);
            let index = if at == 10 { 0 } else { bits >> shift & 0x1f };
            ALPHABET.get(index as usize).copied().unwrap_or(b'0')
        };
        core::array::from_fn(digit)
    }
}

/// A geohash cell: the rectangle of all positions whose geohashes start with the prefix `bits`.
#[derive(Clone, Copy, Debug, Eq, PartialEq)]
pub(super) struct Cell {
    pub(super) bits: u64,
    /// The precision of the geohash prefix, in bits per coordinate.
    pub(super) steps: u32,
}

/// A rectangle in degrees.
#[derive(Clone, Copy, Debug, PartialEq)]
pub(super) struct Area {
    pub(super) longitudes: Span,
    pub(super) latitudes: Span,
}

impl Cell {
    pub(super) fn area(self) -> Area {
        let (latitude, longitude) = deinterleave(self.bits);
        Area {
            longitudes: LONGITUDES.interval(longitude, self.steps),
            latitudes: LATITUDES.interval(latitude, self.steps),
        }
    }

    /// Returns the lowest 52-bit geohash in this cell, which is its prefix padded with zeros.
    fn first(self) -> u64 {
        self.bits << (52 - self.steps * 2)
    }

    fn first_score(self) -> f64 {
        self.first() as f64
    }

    /// Returns the half-open range of sorted set scores of the positions in this geohash cell.
    pub(super) fn scores(self) -> (f64, f64) {
        let next = Self {
            bits: self.bits.wrapping_add(1),
            ..self
        };
        (self.first_score(), next.first_score())
    }

    /// Returns an adjacent geohash cell. `east` and `north` are each -1, 0 or 1, and the result
    /// wraps around at the edges of the map.
    pub(super) fn neighbor(self, east: i8, north: i8) -> Self {
        let unused = 64 - self.steps * 2;
        let moved = |own: u64, other: u64, by: i8| {
            // Add or subtract 1 in one coordinate without deinterleaving the geohash. `own` masks
            // that coordinate's bits. `ones` sets the bits in between, so that a carry or borrow
            // propagates across them.
            let ones = other >> unused;
            let bits = self.bits & own;
            let sum = match by {
                0 => return bits,
                1 => bits.wrapping_add(ones.wrapping_add(1)),
                _ => (bits | ones).wrapping_sub(ones.wrapping_add(1)),
            };
            sum & (own >> unused)
        };
        Self {
            bits: moved(LONGITUDE_BITS, LATITUDE_BITS, east)
                | moved(LATITUDE_BITS, LONGITUDE_BITS, north),
            ..self
        }
    }
}

/// Converts a sorted set score to the bits of a geohash.
///
/// ZADD can store arbitrary scores in a geospatial index. For a score outside the range of `u64`,
/// the result matches the C cast that Redis performs on x86-64.
fn bits_of(score: f64) -> u64 {
    const HALF: f64 = 9_223_372_036_854_775_808.0;
    if score < HALF {
        score as i64 as u64
    } else if score < 2.0 * HALF {
        score as u64
    } else {
        0
    }
}

/// Interleaves the latitude into the even bits and the longitude into the odd bits.
fn interleave(latitude: u32, longitude: u32) -> u64 {
    spread(latitude) | spread(longitude) << 1
}

/// Splits a geohash into latitude and longitude; the inverse of `interleave`.
fn deinterleave(bits: u64) -> (u32, u32) {
    (gather(bits), gather(bits >> 1))
}

/// The shift and the mask for each round of bit interleaving (Morton encoding), as used by `spread`
/// and in reverse by `gather`.
const GROUPS: [(u32, u64); 5] = [
    (16, 0x0000_ffff_0000_ffff),
    (8, 0x00ff_00ff_00ff_00ff),
    (4, 0x0f0f_0f0f_0f0f_0f0f),
    (2, 0x3333_3333_3333_3333),
    (1, LATITUDE_BITS),
];

/// Moves the 32 bits of `value` to the even bit positions.
fn spread(value: u32) -> u64 {
    let apart = |bits: u64, (width, mask): &(u32, u64)| (bits | bits << width) & mask;
    GROUPS.iter().fold(u64::from(value), apart)
}

/// Extracts the even bits; the inverse of `spread`.
fn gather(bits: u64) -> u32 {
    let together = |bits: u64, (width, mask): &(u32, u64)| {
        let bits = bits & mask;
        bits | bits >> width
    };
    GROUPS.iter().rev().fold(bits, together) as u32
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    /// The expected values are from GEOADD, ZSCORE and GEOHASH on Redis 7.0.15.
    #[test]
    fn scores_and_geohashes_match_redis() {
        for (longitude, latitude, score, standard) in [
            (
                13.361_389,
                38.115_556,
                3_479_099_956_230_698.0,
                b"sqc8b49rny0",
            ),
            (
                15.087_269,
                37.502_669,
                3_479_447_370_796_909.0,
                b"sqdtr74hyu0",
            ),
            (-122.41, 37.77, 1_367_859_875_783_965.0, b"9q8yy7zf0q0"),
        ] {
            let point = Point::new(longitude, latitude).unwrap();
            assert_eq!(point.score(), score);
            let decoded = Point::of_score(score);
            assert_eq!(&decoded.standard_geohash(), standard);
        }
        assert_eq!(Point::new(180.1, 0.0), None);
        assert_eq!(Point::new(0.0, 85.06), None);
        assert_eq!(Point::new(f64::NAN, 0.0), None);
    }

    fn point() -> impl Strategy<Value = Point> {
        (-180.0..=180.0, -85.0..=85.0).prop_map(|(longitude, latitude)| Point {
            longitude,
            latitude,
        })
    }

    proptest! {
        #[test]
        fn interleaving_latitude_and_longitude_bits_is_reversible(latitude: u32, longitude: u32) {
            prop_assert_eq!(deinterleave(interleave(latitude, longitude)), (latitude, longitude));
        }

        #[test]
        fn point_lies_within_the_area_and_score_range_of_its_geohash_cell(point in point(), steps in 1u32..=26) {
            let cell = point.cell(steps);
            let area = cell.area();
            prop_assert!(area.longitudes.contains(point.longitude));
            prop_assert!(area.latitudes.contains(point.latitude));
            let (first, end) = cell.scores();
            prop_assert!((first..end).contains(&point.score()));
        }

        #[test]
        fn neighbors_of_a_geohash_cell_are_in_the_adjacent_rows_and_columns(point in point(), steps in 2u32..=26, east in -1i8..=1, north in -1i8..=1) {
            let cell = point.cell(steps);
            let other = cell.neighbor(east, north);
            prop_assert_eq!(other.neighbor(-east, -north), cell);
            let ((row, column), (other_row, other_column)) = (deinterleave(cell.bits), deinterleave(other.bits));
            let mask = (1u32 << steps) - 1;
            prop_assert_eq!(other_row, row.wrapping_add_signed(north.into()) & mask);
            prop_assert_eq!(other_column, column.wrapping_add_signed(east.into()) & mask);
        }
    }
}
