//! The rule of ties. A *tie* says that one account may get one key, and nothing else gives a user a key.
//!
//! A tie is made only by one message that has both the account and the key: a [sign-in](Assignments::sign_in), an
//! [officer's](Assignments::assign) or an [approver's](Assignments::confirm) word, or an
//! [imported row](Assignments::import). A computer's name never makes one. Everything else here withholds or ends ties.
//! When in doubt, end the tie: that costs one approval, whereas a tie that should have ended gives away a disk.

use strongroom_values::ids::{DeviceId, Identity, KeyId, RequestId, Timestamp};
use strongroom_values::key_state::KeyState;
use strongroom_values::tally::DAY_MS;
use uuid::Uuid;

use super::account::Account;
use super::assignments::{AssignedBy, Assignment, Assignments, Imports, Tie};
use crate::callers::reason::{EndCause, Reason};
use crate::keys::KeyRecord;
use crate::policy::document::LAPSE_DAYS_DEFAULT;

/// On so many different days an account must sign in to get a computer's keys, or to take it over from somebody else.
pub const SIGN_IN_DAYS: usize = 3;

/// Whether `assignment` gives `key` to `account`, which has one of its names. Ties whose newest evidence is from before
/// `suspended_at` are suspended.
pub fn answer(
    assignment: &Assignment,
    account: &Account,
    key: &KeyRecord,
    suspended_at: Option<Timestamp>,
) -> Reason {
    let (tie, source) = (assignment.tie(key.id), &assignment.source);
    let ends = [tie.and_then(|tie| tie.end), assignment.end, account.left_since(assignment)];
    // A loss is the answer only if the person would get the key without it, because it lets them ask for an approval.
    let end = ends.into_iter().flatten().min_by_key(|(_, cause)| *cause == EndCause::Lost);
    let has_other_ties = assignment.live_ties().next().is_some();
    match (tie, end) {
        _ if !account.is(assignment) => Reason::OtherAccount,
        _ if account.is_disabled => Reason::Disabled,
        _ if key.state == KeyState::Withdrawn => Reason::Withdrawn,
        (_, Some((at, cause))) if cause != EndCause::Lost => Reason::Ended(cause, at),
        _ if account.is_excluded && !source.is_officer() => Reason::NeverUser,
        _ if key.volume.is_removable() || key.volume.is_of_removable_type() => Reason::Removable,
        // The user's own device may have sent the secret that lost the dispute.
        _ if key.state == KeyState::Disputed && !(source.is_device() && tie.is_some()) => Reason::Disputed,
        _ if account.uses_many_computers && source.is_device() => Reason::ManyComputers,
        (None, _) if assignment.is_proposal() => Reason::Proposed,
        (None, _) if source.is_device() && !has_other_ties && assignment.days.len() < SIGN_IN_DAYS => {
            Reason::TooFewDays
        }
        (None, _) => Reason::OtherKey,
        _ if assignment.is_resting => Reason::Resting,
        (Some(tie), _) if Some(tie.confirmed_at) <= suspended_at => Reason::Suspended,
        (_, Some((at, cause))) => Reason::Ended(cause, at),
        _ if source.is_device() => Reason::SignedIn,
        _ if source.is_import() => Reason::Imported,
        _ => Reason::Assigned,
    }
}

/// A device's message that `accounts` are signed in while the drives of `keys` are unlocked.
pub(crate) struct SignIn<'a> {
    pub device: Option<DeviceId>,
    /// The device is known to be the only computer of its name. Any other affects only its own users and the ties to `keys`
    /// and `sent_keys`.
    pub is_authoritative: bool,
    /// All keys whose secrets the device has sent. A restore may have lost the rotation that leads from one of them to `keys`.
    pub sent_keys: &'a [KeyId],
    pub accounts: &'a [Account],
    /// Each key with the time of its escrow. Sign-ins from before that time may have been on another disk.
    pub keys: &'a [(KeyId, Timestamp)],
    /// The keys of the other data drives. A newcomer may have kept those, so no tie to them is woken.
    pub absent_keys: &'a [KeyId],
    pub at: Timestamp,
    /// [`SIGN_IN_DAYS`], or 1 for a Mac, which names the user to whom its key belongs.
    pub days_needed: usize,
    /// After so many days of absence, one sign-in of somebody else ends a tie.
    pub lapse_days: u32,
}

/// What one object of a source says: a row, or the rows that the source's own ID for the computer joins.
pub(crate) struct ImportedRow<'a> {
    pub import: RequestId,
    pub object: Option<Uuid>,
    pub accounts: &'a [Account],
    /// False if `accounts` are from an earlier row of the object. Undoing that row's import must still end them.
    pub names_users: bool,
    /// The object's newest keys, each with its date if the source has one. Empty in a list of names and users.
    pub keys: &'a [(KeyId, Option<Timestamp>)],
    /// The row ties nobody: an agent reports the users, an officer has given one to somebody else, or the importer does
    /// not vouch for the user.
    pub is_spoken_for: bool,
    /// The import corrects earlier ones.
    pub overrules: bool,
}

impl Assignments {
    /// Applies a sign-in at the cluster's time `now`.
    pub(crate) fn sign_in(&mut self, sign_in: &SignIn<'_>, now: Timestamp) {
        let SignIn { device, accounts, keys, at, .. } = *sign_in;
        let source = AssignedBy::Device(device);
        let has_key = |tie: &Tie| keys.iter().any(|(key, _)| *key == tie.key);
        let is_reached = |other: &Assignment| {
            sign_in.is_authoritative
                || other.source == source
                || other.live_ties().any(|tie| has_key(tie) || sign_in.sent_keys.contains(&tie.key))
        };
        let ago = |days: u32| Timestamp(at.0.saturating_sub(u64::from(days) * DAY_MS));
        let (lapsed_at, counted_since) =
            (ago(sign_in.lapse_days), ago(sign_in.lapse_days.max(LAPSE_DAYS_DEFAULT)));

        for account in accounts {
            self.end_if_left(account);
            if self.bars_sign_ins_of(account) {
                continue;
            }
            let own = self.current_or_new(account, |own| own.source == source, &source, now);
            let previous = own.days.last().copied();
            own.days.retain(|day| *day > counted_since && day.0 / DAY_MS != at.0 / DAY_MS);
            own.days.push(at);
            own.days.drain(..own.days.len().saturating_sub(SIGN_IN_DAYS));
            if !account.uses_many_computers && !account.is_disabled {
                for (key, escrowed_at) in keys {
                    let days = own.days.iter().filter(|day| **day >= (*escrowed_at).min(at)).count();
                    if days >= sign_in.days_needed && !own.holds(*key) {
                        own.add_tie(Tie { confirmed_at: at, ..Tie::new(*key, now) });
                    }
                }
            }
            let in_use_since = (own.days.len() == SIGN_IN_DAYS).then(|| own.days[0]);
            // Two people share the computer once each has come back to it after the other got a tie.
            let tied_since = own.tied_since();
            let is_shared_with = |other: &Assignment| {
                tied_since.is_some_and(|since| since < other.last) && other.tied_since() < previous
            };

            for other in self.current_mut().filter(|other| is_reached(other)) {
                // Ties that are all to other keys may be to the disk that the computer had before.
                let is_confirmed = other.source == source
                    || (other.last <= at
                        && (keys.is_empty()
                            || other.tied_since().is_none()
                            || other.live_ties().any(has_key)));
                if account.is(other) && is_confirmed {
                    // A sign-in wakes only the ties that it shows, and those from which a rotation has made them. Other keys may
                    // be of a disk that the newcomer has had, or of another computer with the name.
                    let shown =
                        Vec::from_iter(other.live_ties().filter(|tie| has_key(tie)).map(|tie| tie.since));
                    let is_unshown = |tie: &Tie| {
                        let is_shown =
                            has_key(tie) || (shown.contains(&tie.since) && !other.source.is_officer());
                        sign_in.absent_keys.contains(&tie.key) || !(keys.is_empty() || is_shown)
                    };
                    // A report may be sent again, and is then no news. Nor is a new key, to which a rotation may yet pass the ties.
                    let wakes = other.is_resting && at > other.last && (keys.is_empty() || !shown.is_empty());
                    for tie in other.ties.iter_mut().filter(|tie| wakes && is_unshown(tie)) {
                        tie.end = tie.end.or(Some((now, EndCause::NewVolume)));
                    }
                    (other.last, other.is_resting) = (at, other.is_resting && !wakes);
                    other.sid = other.sid.take().or_else(|| account.sid.clone());
                    other.ties.iter_mut().for_each(|tie| tie.confirmed_at = tie.confirmed_at.max(at));
                } else if accounts.iter().any(|present| present.is(other)) || other.last > at {
                    continue;
                } else if Some(other.last) < in_use_since || other.last < lapsed_at {
                    other.end = Some((now, EndCause::Lapsed));
                } else if !is_shared_with(other) {
                    // A newcomer may be a visitor or the next owner. Only the holder's next sign-in tells.
                    other.is_resting = true;
                }
            }
        }
    }

    /// An officer says that the computer is `account`'s. `keys` are the newest keys of its drives. They replace the keys of
    /// an earlier assignment, which may have changed hands since.
    pub(crate) fn assign(&mut self, account: &Account, keys: &[KeyId], officer: &Identity, now: Timestamp) {
        self.end_if_left(account);
        let own = self.current_or_new(
            account,
            |own| own.source.is_officer(),
            &AssignedBy::Officer(officer.clone()),
            now,
        );
        own.ties.retain(|tie| !own.is_resting && keys.contains(&tie.key));
        (own.last, own.is_resting) = (now, false);
        for key in keys {
            let since = own.live_ties().find(|tie| tie.key == *key).map_or(now, |tie| tie.since);
            own.add_tie(Tie { since, ..Tie::new(*key, now) });
        }
    }

    /// An approver says that the computer of `key`, which `account` has asked for, is theirs. That may be a hand-over, so the
    /// key's other holders rest.
    pub(crate) fn confirm(&mut self, account: &Account, key: KeyId, approver: &Identity, now: Timestamp) {
        self.end_if_left(account);
        for other in self.current_mut().filter(|other| other.holds(key) && !account.is(other)) {
            other.is_resting = true;
        }
        let source = AssignedBy::Officer(approver.clone());
        let own = self.current_or_new(account, |own| own.source.is_officer(), &source, now);
        own.ties.retain(|_| !own.is_resting);
        (own.last, own.is_resting) = (now, false);
        own.add_tie(Tie::new(key, now));
    }

    /// Applies one object of an import. A source repeats itself every night and may be years out of date, so a statement that it
    /// has made before renews nothing, and ends no tie that an agent or an officer has made since.
    pub(crate) fn import(&mut self, row: &ImportedRow<'_>, now: Timestamp) {
        let ImportedRow { import, object, accounts, keys, .. } = *row;
        let is_of_object = |own: &Assignment| own.source.is_object(object);
        let mut has_news = false;
        for account in accounts {
            self.end_if_left(account);
            self.take_back_end(account, row);
            if self.bars_import_of(account, row) {
                continue;
            }
            let source = AssignedBy::Import { imports: Imports::default(), object };
            let own = self.current_or_new(account, is_of_object, &source, now);
            has_news |= own.source == source && object.is_some();
            own.note_import(row);
            // The name may have been a leaver's when the source wrote the row.
            let is_theirs =
                |made_at: Option<Timestamp>| account.left_at.is_none() || made_at > account.left_at;
            for (key, made_at) in keys.iter().filter(|(_, made_at)| is_theirs(*made_at)) {
                if own.tie(*key).is_none() && !row.is_spoken_for {
                    let (confirmed_at, imports) = (made_at.unwrap_or_default(), Imports(vec![import]));
                    own.add_tie(Tie { confirmed_at, imports, ..Tie::new(*key, now) });
                    (own.last, has_news) = (now, true);
                }
            }
            has_news |= own.first == now && !keys.is_empty();
        }

        let is_named = |other: &Assignment| {
            other.source.has_import(import) || accounts.iter().any(|account| account.is(other))
        };
        let is_replaced = |other: &Assignment| {
            let has_key = keys.iter().any(|(key, _)| other.holds(*key));
            // A list of names replaces only the proposals of other lists.
            let has_place = is_of_object(other) && (object.is_some() || other.is_proposal());
            other.end.is_none() && !accounts.is_empty() && !is_named(other) && (has_key || has_place)
        };
        // Going back to a former user ties nobody, but it shows that the computer has changed hands again.
        has_news |= self.iter().any(|other| other.source.is_import() && is_replaced(other));
        // The row of an older key may have shown that already.
        has_news |= object.is_some()
            && self.iter().any(|other| is_of_object(other) && other.ended_by == Some(import));
        // News of an object's user outdates what rows without an object propose, such as the person who enrolled the device.
        let is_outdated =
            |other: &Assignment| other.is_proposal() && other.source.is_object(None) && !is_named(other);
        for other in self.iter_mut().filter(|other| has_news && (is_replaced(other) || is_outdated(other))) {
            if other.source.is_device() {
                other.is_resting = true;
            } else {
                (other.end, other.ended_by) = (Some((now, EndCause::NewerImport)), Some(import));
            }
        }
    }

    /// A row may tie nobody, and still show a hand-over. It contradicts the earlier imports that gave its `key` to somebody else.
    /// And it contradicts an officer or an agent if it has begun to name its users after the last evidence for their holder.
    pub(crate) fn contradict(&mut self, key: Option<KeyId>, row: &ImportedRow<'_>, now: Timestamp) {
        let is_named = |own: &Assignment| row.accounts.iter().any(|account| account.is(own));
        let (end, named_since) = ((now, EndCause::NewerImport), self.named_since(row));
        if let Some(key) = key {
            self.end_key(key, end, Some(row.import), |own| {
                let is_earlier = own.tie(key).is_some_and(|tie| !tie.is_stated_by(row.import));
                own.source.is_import() && is_earlier && !is_named(own)
            });
        }
        for other in self.current_mut().filter(|other| !is_named(other) && Some(other.last) < named_since) {
            let holds = row.keys.iter().map(|(key, _)| *key).chain(key).any(|key| other.holds(key));
            if holds && other.source.is_device() {
                other.is_resting = true;
            } else if holds && other.source.is_officer() {
                (other.end, other.ended_by) = (Some(end), Some(row.import));
            }
        }
    }

    /// A device has confirmed that `new` replaces `old` on one volume. If the cluster cannot tell that it is the device that had
    /// `old`, the computer may have been reinstalled, so the ties rest.
    pub(crate) fn rotate(&mut self, old: KeyId, new: KeyId, is_same_device: bool) {
        for own in self.current_mut().filter(|own| own.tie(new).is_none()) {
            let Some(tie) = own.live_ties().find(|tie| tie.key == old).cloned() else { continue };
            own.add_tie(Tie { key: new, ..tie });
            own.is_resting |= !is_same_device;
        }
    }

    /// Whether an officer has taken the computer from `account`, and nobody has been given it since.
    fn bars_sign_ins_of(&self, account: &Account) -> bool {
        let removed_at =
            self.iter().filter(|own| account.is(own)).filter_map(Assignment::ended_by_officer).max();
        let mut ties = self.iter().filter(|other| !other.source.is_import()).flat_map(|other| &other.ties);
        removed_at.is_some_and(|at| !ties.any(|tie| tie.since > at))
    }

    /// Whether `row` would only bring back an assignment of `account` that has ended.
    fn bars_import_of(&self, account: &Account, row: &ImportedRow<'_>) -> bool {
        let is_current = |own: &Assignment| own.end.is_none() && own.source.is_import();
        let theirs = || self.iter().filter(|own| account.has_name_of(own));
        let bars = |old: &Assignment| match old.end {
            None | Some((_, EndCause::Undone | EndCause::DeviceGone)) => false,
            Some((_, EndCause::NewerImport)) if row.overrules => false,
            // An old file may name the object's former user without the key that they had.
            Some((_, EndCause::NewerImport)) if row.object.is_some() && old.source.is_object(row.object) => {
                !theirs().any(|own| is_current(own) && own.source.is_object(row.object))
            }
            Some((_, EndCause::NewerImport | EndCause::NewVolume | EndCause::Retired | EndCause::Lost)) => {
                row.keys.iter().any(|(key, _)| old.tie(*key).is_some())
                    || (row.keys.is_empty() && !old.ties.is_empty() && !theirs().any(is_current))
            }
            Some((_, EndCause::Lapsed | EndCause::Removed | EndCause::Released | EndCause::Left)) => true,
        };
        theirs().any(bars)
    }
}
