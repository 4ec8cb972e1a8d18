//! The changes that two-person control has left out of an importer's calls. Those calls succeed, because
//! everything else in them takes effect.

use strongroom_protocol::proto::WaitingUsers;
use strongroom_util::mutex::lock;

use super::Client;

/// The last digits of a request's id, which count up as its list grows.
const COUNT_DIGITS: usize = 8;

impl Client {
    /// The newest request that lists changes which were left out of the calls of this client or its clones.
    pub fn waiting_users(&self) -> Option<WaitingUsers> {
        lock(&self.waiting_users).clone()
    }

    pub(super) fn note_waiting(&self, answered: Option<WaitingUsers>) {
        let Some(answered) = answered else { return };
        let mut known = lock(&self.waiting_users);
        if known.as_ref().is_none_or(|known| replaces(&answered.request, &known.request)) {
            *known = Some(answered);
        }
    }
}

/// Parallel calls are answered in any order, and only the newest id of a request can be granted.
fn replaces(answered: &str, known: &str) -> bool {
    match (name_and_count(answered), name_and_count(known)) {
        (Some(new), Some(old)) if new.0 == old.0 => new.1.wrapping_sub(old.1) <= u32::MAX / 2,
        (None, Some(_)) => false,
        _ => true,
    }
}

fn name_and_count(id: &str) -> Option<(&str, u32)> {
    let (name, count) = id.split_at_checked(id.len().checked_sub(COUNT_DIGITS)?)?;
    Some((name, u32::from_str_radix(count, 16).ok()?))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_newest_id_stays_in_any_order_of_answers() {
        for (older, newer) in [("a00000009", "a0000000a"), ("afffffffe", "a00000003"), ("", "a00000001")] {
            assert!(replaces(newer, older) && !replaces(older, newer), "{older} {newer}");
        }
        assert!(replaces("b00000001", "a00000009"), "another request has begun");
    }
}
