//! *Terms*: the bytes by which a row is found, other than its key.
//!
//! A row of an [indexed](INDEXED) table has a key that begins with a number, and a value that ends with its terms. For each
//! term, the table [`INDEX`] has an *entry*: the term, followed by that number. Entries are derived from the rows, and are
//! neither stored nor replicated. Two rows with the same number must not have the same term at the same time.
//!
//! ```text
//! for each term, in order    its length in 2 bytes; the term
//! at the end of the value    the length of all that, in 4 bytes
//! ```
//!
//! Lengths are little endian. The terms come last, so that damage to them costs nothing else of the row.

use std::ops::RangeInclusive;

/// The tables whose rows have terms.
pub const INDEXED: RangeInclusive<u8> = 200..=209;
/// The table of entries. It can only be read, by [`Tables::range`](crate::Tables::range), and each value is its own key.
pub const INDEX: u8 = 254;

/// The number at the beginning of a row's key and at the end of an entry. It is big endian.
pub type Number = [u8; 4];

/// Appends `terms` to the encoded row `value`.
pub fn append(mut terms: Vec<Vec<u8>>, value: &mut Vec<u8>) {
    terms.sort_unstable();
    terms.dedup();
    let start = value.len();
    for term in terms {
        let length = u16::try_from(term.len()).expect("a term is a name or an id, which are far shorter");
        value.extend(length.to_le_bytes());
        value.extend(term);
    }
    value.extend(((value.len() - start) as u32).to_le_bytes());
}

/// The terms at the end of `value`, in order. A damaged value has fewer, or wrong ones.
pub fn of(value: &[u8]) -> impl Iterator<Item = &[u8]> {
    let listed = value.split_last_chunk().and_then(|(front, length)| {
        front.get(front.len().checked_sub(u32::from_le_bytes(*length) as usize)?..)
    });
    let mut rest = listed.unwrap_or_default();
    std::iter::from_fn(move || {
        let length = u16::from_le_bytes(*rest.split_off(..2)?.first_chunk()?);
        rest.split_off(..usize::from(length))
    })
}

/// The terms that a row gains (`true`) or loses when its value changes from `before` to `after`.
pub fn changed<'a>(
    before: Option<&'a [u8]>,
    after: Option<&'a [u8]>,
) -> impl Iterator<Item = (&'a [u8], bool)> {
    let [mut before, mut after] = [before, after].map(|value| of(value.unwrap_or_default()).peekable());
    std::iter::from_fn(move || {
        while before.peek().is_some() && before.peek() == after.peek() {
            (_, _) = (before.next(), after.next());
        }
        let lost = before.next_if(|old| after.peek().is_none_or(|new| old < new));
        lost.map(|term| (term, false)).or_else(|| Some((after.next()?, true)))
    })
}

/// The number of the row with this `key` in `table`, if that table is indexed.
pub fn number_in(table: u8, key: &[u8]) -> Option<&Number> {
    key.first_chunk().filter(|_| INDEXED.contains(&table))
}

#[cfg(test)]
mod tests {
    use super::*;

    fn row(terms: &[&str]) -> Vec<u8> {
        let mut value = b"record".to_vec();
        append(terms.iter().map(|term| term.as_bytes().to_vec()).collect(), &mut value);
        value
    }

    #[test]
    fn only_the_terms_that_differ_have_changed() {
        let (before, after) = (row(&["d", "b", "a", "b"]), row(&["e", "c", "b"]));
        assert_eq!(Vec::from_iter(of(&before)), [b"a", b"b", b"d"]);
        let changes = Vec::from_iter(changed(Some(&before), Some(&after)));
        assert_eq!(changes, [(&b"a"[..], false), (b"c", true), (b"d", false), (b"e", true)]);
        assert_eq!(changed(Some(&before), None).filter(|(_, is_gained)| !is_gained).count(), 3);
    }

    #[test]
    fn a_value_that_is_cut_or_damaged_has_no_terms_beyond_its_bytes() {
        let whole = row(&["one", "two"]);
        for at in 0..whole.len() {
            let mut damaged = whole.clone();
            damaged[at] ^= 0xff;
            assert!([&damaged[..], &whole[..at]].into_iter().all(|value| of(value).count() <= 2), "{at}");
        }
    }
}
