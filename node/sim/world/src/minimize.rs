//! The search for a shorter sequence of steps that still fails.

/// Removes the items that `fails` does not need in order to return `true`. Returns whether any were
/// removed.
///
/// Tries to remove half of the items at once, then a quarter, and so on down to single items.
#[doc(hidden)]
pub fn drop_chunks<T: Clone>(items: &mut Vec<T>, mut fails: impl FnMut(&[T]) -> bool) -> bool {
    let before = items.len();
    let mut chunk = before.div_ceil(2);
    while chunk > 0 {
        let mut index = 0;
        while index < items.len() {
            let mut fewer = items.clone();
            fewer.drain(index..(index + chunk).min(items.len()));
            if fails(&fewer) {
                *items = fewer;
            } else {
                index += chunk;
            }
        }
        chunk /= 2;
    }
    items.len() < before
}
