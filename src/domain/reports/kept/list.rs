//! Pages of the list of machines, in any order.
//!
//! Machines are sorted by a rank, which needs no unpacking, and then by name. Each segment knows its lowest and highest
//! rank and name. So the nearest segments are read first, until no further one can have a machine of the page.

use std::cmp::Ordering;

use strongroom_values::ids::MachineId;

use super::entry::identity_cells;
use super::select::{Selection, admits};
use crate::reports::census::{LineOrder, name_key};

/// Most segments that are unpacked only to count the machines that pass a filter on names: some 50,000 machines.
pub(super) const COUNTED_SEGMENTS_MAX: usize = 800;

/// A page of the list.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct ListPage {
    /// Its machines.
    pub machines: Vec<MachineId>,
    /// The sort key after which the next page begins, if there is one.
    pub next: Option<Vec<u8>>,
    /// The sort key after which the previous page begins; empty if that is the first page.
    pub previous: Option<Vec<u8>>,
    /// The number of machines that pass the filter, unless counting them would delay the answer.
    pub matches: Option<u64>,
}

/// The position of a machine in the list: a rank and a [`name_key`]. A sort key is the same as bytes, with eight for
/// the rank.
type Place = (u64, Vec<u8>);

impl Selection<'_> {
    /// The first `limit` machines behind the sort key `after`, which is empty for the first page.
    pub fn page(&self, order: LineOrder, after: &[u8], limit: usize) -> ListPage {
        let from = after.split_first_chunk().map(|(rank, name)| (u64::from_be_bytes(*rank), name.to_vec()));
        let sort_key = |((rank, name), _): &(Place, String)| [&rank.to_be_bytes(), &name[..]].concat();
        let before =
            from.as_ref().map(|from| self.nearest::<false>(order, from, limit + 1)).unwrap_or_default();
        let mut behind = self.nearest::<true>(order, &from.unwrap_or_default(), limit + 1);
        let has_more = behind.len() > limit;
        behind.truncate(limit);
        let matches = if before.is_empty() && !has_more {
            Some(behind.len() as u64)
        } else {
            let is_quick = !self.is_on_texts() || self.segments().count() <= COUNTED_SEGMENTS_MAX;
            is_quick.then(|| {
                let mut matches = 0;
                self.for_each_passing(|_, machines| matches += machines);
                matches
            })
        };
        ListPage {
            next: behind.last().filter(|_| has_more).map(sort_key),
            previous: before
                .last()
                .map(|first| if before.len() > limit { sort_key(first) } else { Vec::new() }),
            machines: behind.into_iter().filter_map(|(_, id)| id.parse().ok()).collect(),
            matches,
        }
    }

    /// The places and ids of the `count` machines that are nearest to `from`, the nearest first. They come after it if
    /// `FORWARD`, and else up to it.
    fn nearest<const FORWARD: bool>(
        &self,
        order: LineOrder,
        from: &Place,
        count: usize,
    ) -> Vec<(Place, String)> {
        let nearer =
            |one: (u64, &[u8]), other: (u64, &[u8])| if FORWARD { one.cmp(&other) } else { other.cmp(&one) };
        let is_on_side = |place: (u64, &[u8])| (place > (from.0, &from.1[..])) == FORWARD;
        let [near, far] = [!FORWARD, FORWARD].map(usize::from);
        let mut bounds = Vec::new();
        for (place, segment) in self.segments() {
            let ranks = match (self.past, order) {
                (Some(_), LineOrder::Urgency) => {
                    let ranks = self.marks(place).iter().map(|mark| mark.urgency());
                    [ranks.clone().min(), ranks.max()].map(Option::unwrap_or_default)
                }
                _ => segment.ranks[order as usize],
            };
            if is_on_side((ranks[far], &segment.name_keys[far])) {
                bounds.push(((ranks[near], &segment.name_keys[near][..]), place));
            }
        }
        bounds.sort_by(|(one, _), (other, _)| nearer(*one, *other));

        let mut found: Vec<(Place, String)> = Vec::new();
        for (bound, place) in bounds {
            let last = found.get(count - 1).map(|((rank, name), _)| (*rank, &name[..]));
            let is_too_far = |place| last.is_some_and(|last| nearer(last, place) == Ordering::Less);
            if is_too_far(bound) {
                break;
            }
            // Most segments are ruled out here, without unpacking their names.
            let segment = &self.census.segments[place];
            let may_count =
                |rank: &u64| is_on_side((*rank, &segment.name_keys[far])) && !is_too_far((*rank, bound.1));
            let machines = self.marks(place).iter().zip(&segment.reported_at).zip(self.admitted(place));
            let rank = |((mark, at), is_admitted): ((&_, &_), bool)| {
                is_admitted.then(|| order.rank(*mark, *at)).filter(may_count)
            };
            let ranks: Vec<_> = machines.map(rank).collect();
            let Some(identity) = ranks.iter().any(Option::is_some).then(|| self.identity(segment)).flatten()
            else {
                continue;
            };
            for (rank, identity) in
                ranks.into_iter().zip(identity.iter()).filter_map(|(rank, identity)| Some((rank?, identity)))
            {
                let cells @ [id, ..] = identity_cells(identity);
                let name =
                    admits(self.filter, cells).then(|| name_key(id)).filter(|name| is_on_side((rank, name)));
                found.extend(name.map(|name| ((rank, name), id.to_owned())));
            }
            found.sort_by(|(one, _), (other, _)| nearer((one.0, &one.1), (other.0, &other.1)));
            found.truncate(count);
        }
        found
    }
}
