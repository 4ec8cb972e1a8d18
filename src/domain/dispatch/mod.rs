//! Takes a [`Command`] to the topic that applies it. The leader does this once, and the log carries the rows that have
//! changed. Nothing here depends on anything but the state, the command, the place of its entry in the log, and a
//! [`Sealer`].
//!
//! A wrong command is answered with a [`Refusal`]. If a row cannot be read, the caller gets a [`StateError`].
//!
//! | file | contents |
//! |---|---|
//! | `command`, `action`, `reply` | a command, what it does, and its answer |
//! | `route` | the topic for each action |
//! | `retries` | which commands are answered from memory when they come again |
//! | [`unchecked`] | changes that no caller can ask for |

mod action;
mod command;
mod reply;
mod retries;
mod route;
pub mod unchecked;

use strongroom_values::ids::LogPosition;
use strongroom_values::refusal::Refusal;

pub use self::action::{AccessAction, Action};
pub use self::command::{Answer, Command};
pub use self::reply::Reply;
use crate::callers::denial::Denial;
use crate::callers::source::check_source;
use crate::cluster::{self, ClusterRecord};
use crate::compliance::exemptions;
use crate::computers::concerns::Watch;
use crate::context::{ApplyError, Context};
use crate::import_log::totals;
use crate::keys::sealer::Sealer;
use crate::people::invitations::revoke::check_profile;
use crate::people::leavers::{Disabled, blocks_caller};
use crate::people::setup::is_by_setup;
use crate::revocation::refusal_if_outdated;
use crate::salvage::decisions;
use crate::state::cache::Cached;
use crate::state::rows::ONLY_ROW;
use crate::state::{Rows, RowsExt as _, State, StateError};

impl Command {
    /// Applies this command, for the log entry at `position`.
    ///
    /// The command takes effect at its timestamp or at that of the last applied command, whichever is later. The clocks
    /// of proposers differ, but time in the log must never go backwards.
    ///
    /// # Errors
    /// [`StateError`] if the storage fails or a row is missing. The caller must drop what this call wrote.
    pub fn apply(
        &self,
        state: &mut dyn State,
        position: LogPosition,
        sealer: &dyn Sealer,
    ) -> Result<Answer, StateError> {
        // The commands of one entry share a cache, so that they decode the policy and the keyring only once.
        if state.cache().is_none() {
            return self.apply(&mut Cached::new(state), position, sealer);
        }
        let (mut state, mut applied_at) = (Watch::new(state), self.at);
        let answer = self.begin(&mut state, position).and_then(|mut context| {
            (context.sealer, applied_at) = (sealer, context.at);
            let reply = self.once(&mut context, |context| route::apply(context, &self.action));
            let denial = self.finish(context)?;
            Ok(Answer { reply: reply?, denial })
        });
        if !matches!(answer, Err(ApplyError::Failed(_))) {
            state.finish(applied_at)?;
        }
        let (reply, denial) = match answer {
            Ok(answer) => return Ok(answer),
            Err(ApplyError::Failed(error)) => return Err(error),
            Err(ApplyError::Refused(refusal)) => (Reply::Refused(refusal), None),
            Err(ApplyError::Denied(denial)) => (Reply::Refused(denial.into()), Some(denial)),
            Err(ApplyError::Unfinished) => (Reply::Unfinished, None),
            Err(ApplyError::OldDataKey { current }) => (Reply::OldDataKey { current }, None),
        };
        Ok(Answer { reply, denial })
    }

    /// Checks the caller, and finds out what rights they have beyond those of their role.
    fn begin<'a>(
        &'a self,
        state: &'a mut dyn State,
        position: LogPosition,
    ) -> Result<Context<'a>, ApplyError> {
        self.check_cluster(state)?;
        self.check_credential(state)?;
        let mut context = self.context(state, position)?;
        context.is_member =
            self.by.node_id().map_or(Ok(false), |id| cluster::is_member(context.state, id))?;
        context.is_by_setup = is_by_setup(context.state, &self.source)?;
        Ok(context)
    }

    fn context<'a>(
        &'a self,
        state: &'a mut dyn State,
        position: LogPosition,
    ) -> Result<Context<'a>, StateError> {
        Context::new(state, position, (self.request, self.at), (&self.by, &self.source))
    }

    /// Does what the topics have noted for the end of the command, even if it is refused. Returns the request that lists
    /// the changes which an import has had to leave out.
    fn finish(&self, mut context: Context<'_>) -> Result<Option<Denial>, StateError> {
        exemptions::end_requests_of_leavers(&mut context)?;
        let waits = totals::finish(&mut context)?;
        decisions::note(&mut context, matches!(self.action, Action::SalvageChanges { .. }))?;
        context.end();
        Ok(waits)
    }

    fn check_cluster(&self, rows: &dyn Rows) -> Result<(), ApplyError> {
        let cluster = rows.shared::<ClusterRecord>(ONLY_ROW)?;
        let name = match (&cluster, &self.action) {
            (Some(cluster), _) => &cluster.name,
            (None, Action::Initialize(first)) => &first.name,
            (None, _) => {
                let why = "the cluster is not initialised yet. Finish `strongroom setup`, or run `strongroom init` if \
                     you use your own CA";
                return Err(Refusal::Conflict(why.to_owned()).into());
            }
        };
        if self.by.cluster != *name {
            let why = format!(
                "the certificate of {} was issued for another cluster. Use a profile of the cluster {name}",
                self.by
            );
            return Err(Refusal::Denied(why).into());
        }
        Ok(())
    }

    fn check_credential(&self, rows: &dyn Rows) -> Result<(), ApplyError> {
        check_source("source", &self.source)?;
        // After this check, a caller that is not a device has a credential that proves it, and so can be trusted.
        if self.lacks_credential() {
            return Err(Denial::NoCredential.into());
        }
        if let Some(profile) = self.source.profile() {
            check_profile(rows, profile, &self.by)?;
        }
        if let Some(refusal) = refusal_if_outdated(rows, &self.source)? {
            return Err(refusal.into());
        }
        // Sign-outs and sign-in records are accepted even for a disabled account: a node retries them until they are
        // committed, and they grant no access.
        let is_about_session = matches!(self.action, Action::SignOut(_) | Action::NoteSignIn(_));
        if !is_about_session && blocks_caller(rows, &self.by, &self.source.credential)? {
            return Err(Disabled::refusal().into());
        }
        Ok(())
    }
}

#[cfg(test)]
mod tests;
