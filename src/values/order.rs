//! Stable sorting that is compiled once.
//!
//! Each call of the standard `sort_by_key` adds its own copy of the algorithm to the program, about 10 KB. These methods
//! give the same order through one copy, which sorts positions. That is slower, so long lists use the standard methods.

use std::cmp::Ordering;

/// Sorts a short list.
pub trait Order<T> {
    /// As [`slice::sort_by`].
    fn order_by(&mut self, compare: impl FnMut(&T, &T) -> Ordering);

    /// As [`slice::sort_by_key`].
    fn order_by_key<K: Ord>(&mut self, mut key: impl FnMut(&T) -> K) {
        self.order_by(|one, other| key(one).cmp(&key(other)));
    }
}

impl<T> Order<T> for [T] {
    fn order_by(&mut self, mut compare: impl FnMut(&T, &T) -> Ordering) {
        let sources = sorted_positions(self.len(), &mut |one, other| compare(&self[one], &self[other]));
        rearrange(sources, &mut |one, other| self.swap(one, other));
    }
}

/// The position from which each item of the sorted list comes. Empty if nothing moves, which needs no allocation.
fn sorted_positions(length: usize, compare: &mut dyn FnMut(usize, usize) -> Ordering) -> Vec<usize> {
    if (1..length).all(|at| compare(at - 1, at).is_le()) {
        return Vec::new();
    }
    let mut positions = Vec::from_iter(0..length);
    positions.sort_by(|one, other| compare(*one, *other));
    positions
}

/// Follows each cycle of the permutation. A position that is done becomes its own source.
fn rearrange(mut sources: Vec<usize>, swap: &mut dyn FnMut(usize, usize)) {
    for start in 0..sources.len() {
        let mut at = start;
        while let source = std::mem::replace(&mut sources[at], at)
            && source != start
        {
            swap(at, source);
            at = source;
        }
    }
}

#[cfg(test)]
mod tests {
    use proptest::collection::vec;
    use proptest::proptest;

    use super::Order as _;

    proptest! {
        #[test]
        fn the_order_is_that_of_the_standard_stable_sort(keys in vec(0..8u8, 0..60)) {
            for length in 0..=keys.len() {
                let mut ours = Vec::from_iter(keys[..length].iter().enumerate());
                let mut standard = ours.clone();
                ours.order_by_key(|(_, key)| **key);
                standard.sort_by_key(|(_, key)| **key);
                assert_eq!(ours, standard);
            }
        }
    }
}
