//! Turns the assignments of each computer into ties and proposals, and gives it the rows that levels up to 12 lack. Levels 13
//! and 14 stored those only with a computer's first change, so data of every level may still need that.
//!
//! | module | contents |
//! |---|---|
//! | `level_11` | the assignments and devices of a computer that has only a list of users |
//! | `level_12` | its installations |
//! | `users` | joins the names of each account, and tells who has handed the computer over |
//! | `ties` | which keys the old rows show to be whose |

mod level_11;
mod level_12;
mod ties;
mod users;

use strongroom_domain::computers::keys::in_use;
use strongroom_domain::computers::life::RetiredBy;
use strongroom_domain::computers::{
    self, Access, Computer, add_key, all_keys_of, recent_keys_of, remove_key,
};
use strongroom_domain::dispatch::unchecked::store_access;
use strongroom_domain::keys::StoredKey;
use strongroom_domain::keys::sources::KeySources;
use strongroom_domain::policy;
use strongroom_domain::state::keyed::KeyedRow as _;
use strongroom_domain::state::{Row as _, RowsExt as _, State, StateError};
use strongroom_domain::ties::account::{Account, VISIT_DAYS};
use strongroom_domain::ties::assignments::Assignments;
use strongroom_values::ids::{LogPosition, Timestamp, UserName};
use strongroom_values::tally::{DAY_MS, HOUR_MS};

use self::ties::{Records, is_doubted};
use crate::load::ListedUsers;
use crate::old::access::{Evidence, KeyEvidence};

const PAGE_MACHINES: usize = 512;

/// What all computers of one upgrade have in common.
pub(super) struct Upgrade {
    pub at: Timestamp,
    pub position: LogPosition,
    /// When the data reached level 13, or else `at`.
    pub raised_at: Timestamp,
    /// The names that may be a leaver's, which get no ties.
    pub unsure_names: Vec<UserName>,
}

/// What has become of the assignments.
#[derive(Debug, Default, PartialEq, Eq)]
pub struct Converted {
    /// Ties that give a key.
    pub ties: usize,
    /// Proposals that wait for an officer.
    pub proposals: usize,
}

impl Upgrade {
    pub fn convert_computers(&self, state: &mut dyn State) -> Result<Converted, StateError> {
        // No sign-in of a technician makes a tie, so all visits must be known first.
        each_machine(state, |state, machine| self.note_visits(state, machine))?;
        let lapse_ms = u64::from(policy::policy(state)?.users.lapse_days()) * DAY_MS;
        let mut converted = Converted::default();
        each_machine(state, |state, machine| {
            let assignments = self.convert(state, machine, lapse_ms)?;
            let awake = assignments.iter().filter(|own| !own.is_resting);
            converted.ties += awake.map(|own| own.live_ties().count()).sum::<usize>();
            converted.proposals += assignments.iter().filter(|own| own.is_proposal()).count();
            Ok(())
        })?;
        Ok(converted)
    }

    fn note_visits(&self, state: &mut dyn State, machine: &Computer) -> Result<(), StateError> {
        let Some(evidence) = Evidence::read(state, &Evidence::row_key(&machine.id))? else { return Ok(()) };
        for user in users::of(state, &evidence)?.into_iter().filter(users::User::has_signed_in) {
            if self.at.0.saturating_sub(user.own.last.0) < VISIT_DAYS * DAY_MS {
                Account::of(state, &user.own)?.visit(state, &machine.id, user.own.last)?;
            }
        }
        Ok(())
    }

    fn convert(
        &self,
        state: &mut dyn State,
        machine: &Computer,
        lapse_ms: u64,
    ) -> Result<Assignments, StateError> {
        let (mut computer, row_key) = (machine.access.clone(), Evidence::row_key(&machine.id));
        let listed = ListedUsers::read(state, &ListedUsers::row_key(&machine.id))?;
        if listed.is_some() {
            ListedUsers::delete(state, &ListedUsers::row_key(&machine.id));
        }
        let evidence = match Evidence::read(state, &row_key)? {
            Some(evidence) => {
                Evidence::delete(state, &row_key);
                evidence
            }
            None if machine.first_seen <= self.raised_at => {
                level_11::convert(state, machine, listed.unwrap_or_default(), &mut computer)?
            }
            None => Evidence::default(),
        };
        if evidence.usage.is_none() && machine.first_seen <= self.raised_at {
            level_12::infer_installations(&mut computer, state, self.raised_at)?;
        }
        let (keys, mut pasts) = (all_keys_of(state, &machine.id)?, Vec::new());
        for id in keys.iter().map(|stored| stored.key.id) {
            let row_key = KeyEvidence::row_key(id.0.as_bytes());
            if let Some(past) = KeyEvidence::read(state, &row_key)? {
                KeyEvidence::delete(state, &row_key);
                pasts.push((id, past));
            }
        }
        self.note_keys_in_use(state, &computer, &evidence, &keys)?;
        computer.object_keys = ties::object_keys(state, &pasts)?;
        computer.objects = ties::objects(&computer.object_keys, &keys, self.at);
        let records = Records {
            rows: state,
            upgrade: self,
            lapse_ms,
            computer: &computer,
            evidence: &evidence,
            keys: &keys,
            pasts: &pasts,
        };
        let mut assignments = Assignments::default();
        for own in records.assignments()?.0 {
            // Earlier releases stored the accounts that the policy excludes, but did not list them.
            if own.source.is_officer() || !Account::of(state, &own)?.is_excluded {
                assignments.push(own);
            }
        }
        computer.assignments = assignments.clone();
        // An officer who confirms a proposal must not tie a key that may be another computer's.
        for id in keys.iter().map(|stored| stored.key.id) {
            let is_sent = computer.devices.iter().any(|device| device.proved.contains(&id));
            if is_doubted(&evidence, &pasts, id) && !is_sent && !computer.withheld.contains(&id) {
                computer.withheld.push(id);
                in_use::note_misfiled(state, id)?;
            }
        }
        // The upgrade is no call of an agent, so it must not start or end a doubt about the computer's reports.
        store_access(state, (self.at, self.position), computer)?;
        computers::change(state, &machine.id, |computer| computer.agent.clone_from(&machine.agent))?;
        // The loader has stored all keys apart.
        for stored in recent_keys_of(state, &machine.id)? {
            remove_key(state, stored.key.id)?;
            add_key(state, stored, false)?;
        }
        super::past::store_facts(state, machine, self.at)?;
        Ok(assignments)
    }

    /// Records the keys that earlier releases did not purge for a reason that they worked out only then.
    fn note_keys_in_use(
        &self,
        state: &mut dyn State,
        computer: &Access,
        evidence: &Evidence,
        keys: &[StoredKey],
    ) -> Result<(), StateError> {
        let (life, retirement) = (&computer.life, computer.life.retirement());
        // Level 12 did not record which key was moved in after the retirement, so any key that was ever moved counts.
        let has_unrecorded_move =
            retirement.is_some_and(|own| own.since < life.last_key_at && life.last_key_at <= self.raised_at);
        // The import that retires a computer brings its keys too.
        let late_from =
            retirement.map(|own| own.since.0 + if own.cause == RetiredBy::Import { HOUR_MS } else { 0 });
        for key in keys.iter().map(|stored| &stored.key) {
            if evidence.usage.as_ref().is_some_and(|usage| usage.renames.doubts(key.id)) {
                in_use::note_misfiled(state, key.id)?;
            } else if late_from.is_some_and(|from| key.escrowed_at.0 >= from)
                || (has_unrecorded_move && KeySources::read(state, key.id)?.refiled_at > 0)
            {
                in_use::note(state, life, key.id)?;
            }
        }
        Ok(())
    }
}

fn each_machine(
    state: &mut dyn State,
    mut visit: impl FnMut(&mut dyn State, &Computer) -> Result<(), StateError>,
) -> Result<(), StateError> {
    let mut after = None;
    while let page = state.rows::<Computer>(&[], after.as_deref(), PAGE_MACHINES)?
        && let Some(last) = page.last()
    {
        after = Some(last.key());
        page.iter().try_for_each(|machine| visit(state, machine))?;
    }
    Ok(())
}
