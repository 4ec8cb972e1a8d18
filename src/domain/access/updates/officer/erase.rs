//! Erases a person's names from a computer's record, without giving anybody else more keys.

use strongroom_values::ids::{Timestamp, UserName};

use crate::access::computer::Computer;
use crate::access::records::imports::{FORGOTTEN, ImportStatement, dated_users};
use crate::access::records::machine_access::MachineAccess;
use crate::access::records::usage::Usage;

impl Computer {
    /// Removes every trace of the person with these `names`, also under the other names of their accounts.
    pub(crate) fn forget(&mut self, names: &[UserName]) {
        let others = self.assignments_of_same_accounts(|old| names.contains(&old.user));
        self.row.assignments.retain(|old| !others.contains(old) || names.contains(&old.user));
        self.row.forget(names);
        self.usage.forget(names);
    }
}

impl Usage {
    /// Removes every trace of these `names`.
    pub(crate) fn forget(&mut self, names: &[UserName]) {
        for installation in &mut self.installations {
            installation.accounts.retain(|account| !account.names.iter().any(|name| names.contains(name)));
        }
        let repeated = self.repetitions.iter_mut().flat_map(|repetition| &mut repetition.statement.users);
        repeated.filter(|user| names.contains(user)).for_each(|user| *user = UserName::forgotten());
        self.orders.retain(|order| !names.contains(&order.user));
        self.lost_users.retain(|lost| !lost.is_called(names));
        self.waiting_ends.retain(|user, _| !names.contains(user));
    }
}

impl MachineAccess {
    /// Removes every trace of the person with these `names`. Only the first and last known times at which they had the
    /// computer stay, without a name.
    pub(crate) fn forget(&mut self, names: &[UserName]) {
        let assigned = self.assignments.iter().filter(|old| names.contains(&old.user) && !old.is_undone());
        let dated =
            dated_users(&self.imports).filter(|(_, users)| users.iter().any(|user| names.contains(user)));
        // The times stay even if the person shared the computer, because the import that named the other user may still
        // be undone.
        let times: Vec<_> = assigned.map(|old| old.first).chain(dated.map(|(at, _)| at)).collect();
        self.assignments.retain(|old| !names.contains(&old.user));
        self.forget_statements(names);
        for at in times.iter().min().into_iter().chain(times.iter().max()) {
            let placeholder = ImportStatement::without_users(FORGOTTEN, Timestamp(0), Some(*at));
            if !self.imports.contains(&placeholder) {
                self.imports.insert(0, placeholder);
            }
        }
        self.bound_statements();
    }

    fn forget_statements(&mut self, names: &[UserName]) {
        if !self.imports.iter().any(|row| row.users.iter().any(|user| names.contains(user))) {
            return;
        }
        // The statements will no longer show the change of owner that closed these keys, so close them permanently.
        for closed in &mut self.closed_keys {
            (closed.at, closed.by_import) = (Timestamp(0), false);
        }
        // A placeholder name stays, so that neither a replay nor a row with an older key brings back the users whom the
        // person had replaced.
        let users = self.imports.iter_mut().flat_map(|row| &mut row.users);
        users.filter(|user| names.contains(user)).for_each(|user| *user = UserName::forgotten());
    }
}
