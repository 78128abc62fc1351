//! Cardinality estimation, after Otmar Ertl, "New cardinality estimation algorithms for HyperLogLog
//! sketches", arXiv:1702.01284. The order of operations matches Redis, so the results are
//! identical.

use super::REGISTERS;

/// Number of bits of an element's 64-bit hash that remain after the 14-bit register index. A
/// register's value comes from the trailing zeros in these bits. Ertl's HyperLogLog paper calls
/// this number `q`.
const ZEROS_MAX: usize = 50;
/// The bias correction constant α of the HyperLogLog estimator, 0.5 / ln 2.
const ALPHA: f64 = 0.721_347_520_444_481_7;

/// Estimates the cardinality from the histogram of register values.
pub(super) fn cardinality(histogram: &[u32; 64]) -> u64 {
    let m = REGISTERS as f64;
    let saturated = f64::from(histogram[ZEROS_MAX + 1]);
    let mut z = m * tau((m - saturated) / m);
    for &count in histogram[1..=ZEROS_MAX].iter().rev() {
        z = (z + f64::from(count)) * 0.5;
    }
    z += m * sigma(f64::from(histogram[0]) / m);
    round(ALPHA * m * m / z)
}

/// Rounds the estimated cardinality to an integer. An estimate too large for an `i64` yields
/// `i64::MIN`, as in Redis on x86. Only a crafted HyperLogLog string can cause that overflow;
/// `PFADD` cannot.
fn round(estimate: f64) -> u64 {
    if estimate < i64::MAX as f64 {
        estimate.round() as u64
    } else {
        i64::MIN as u64
    }
}

/// Computes the correction term σ(x) of Ertl's estimator. `x` is the fraction of registers that are
/// zero.
fn sigma(mut x: f64) -> f64 {
    if x == 1.0 {
        return f64::INFINITY;
    }
    let (mut y, mut z) = (1.0, x);
    loop {
        x *= x;
        let before = z;
        z += x * y;
        y += y;
        if z == before {
            return z;
        }
    }
}

/// Computes the correction term τ(x) of Ertl's estimator. `x` is the fraction of registers that are
/// not saturated.
fn tau(mut x: f64) -> f64 {
    if x == 0.0 || x == 1.0 {
        return 0.0;
    }
    let (mut y, mut z) = (1.0, 1.0 - x);
    loop {
        x = x.sqrt();
        let before = z;
        y *= 0.5;
        z -= (1.0 - x) * (1.0 - x) * y;
        if z == before {
            return z / 3.0;
        }
    }
}
