//! Pages of a pass over all computers. The pass goes in the order in which they are stored, and each page is sorted by their ids.

use std::ops::ControlFlow;
use std::str::FromStr;

use strongroom_domain::computers::Computer;
use strongroom_domain::state::{Rows, StateError, ahead};
use strongroom_store::view::View;
use strongroom_values::ids::Invalid;

/// Where a page begins; `None` for the first.
pub(super) fn place<T: FromStr>(after: &str) -> Result<Option<T>, Invalid> {
    let place = Some(after).filter(|after| !after.is_empty()).map(str::parse).transpose();
    place.map_err(|_| Invalid::new("after", "the value of `next` from the previous response"))
}

/// What `pick` finds on the next computers from the [`place`] `first`, up to the one with which it has found `enough`. Also
/// returns the place of the next page, which is empty after the last.
pub(super) fn page<T, Found: IntoIterator<Item = T>>(
    view: &View,
    first: Option<u32>,
    enough: usize,
    pick: impl Fn(&dyn Rows, &Computer) -> Result<Found, StateError>,
) -> Result<(Vec<T>, String), StateError> {
    let mut found = Vec::new();
    let next = ahead::page(view, first.unwrap_or(0), &mut |_, machine: Computer, rows| {
        found.extend(pick(rows, &machine)?.into_iter().map(|item| (machine.id.row_key(), item)));
        Ok(if found.len() < enough { ControlFlow::Continue(()) } else { ControlFlow::Break(()) })
    })?;
    found.sort_by(|(one, _), (other, _)| one.cmp(other));
    Ok((
        found.into_iter().map(|(_, item)| item).collect(),
        next.map(|next| next.to_string()).unwrap_or_default(),
    ))
}
