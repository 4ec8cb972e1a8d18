//! TODO

use crate::access::computer::Computer;
use crate::access::records::imports::{FORGOTTEN, ImportStatement, dated_users};
use crate::access::records::machine_access::MachineAccess;
use crate::access::records::usage::Usage;
use crate::values::ids::{Timestamp, UserName};

impl Computer {
    /// Removes every trace of the person with these `names`, also under the other names of their accounts.
    pub(crate) fn forget(&mut self, names: &[UserName]) {
        let others = self.other_names_where(|own| names.contains(&own.user));
        self.released.assignments.retain(|own| !others.contains(own) || names.contains(&own.user));
        self.released.forget(names, self.is_level_12);
        self.usage.forget(names);
    }
}

impl Usage {
    /// Removes every trace of these `names`.
    pub(crate) fn forget(&mut self, names: &[UserName]) {
        for installation in &mut self.installations {
            installation.accounts.retain(|account| !account.names.iter().any(|name| names.contains(name)));
        }
        let repeated = self.repetitions.iter_mut().flat_map(|own| &mut own.statement.users);
        repeated.filter(|user| names.contains(user)).for_each(|user| *user = UserName::forgotten());
        self.orders.retain(|order| !names.contains(&order.user));
        self.lost_users.retain(|own| !own.is_called(names));
        self.waiting_ends.retain(|user, _| !names.contains(user));
    }
}

impl MachineAccess {
    /// Removes every trace of the person with these `names`. Only the times at which they had the machine stay, without
    /// a name.
    pub(crate) fn forget(&mut self, names: &[UserName], is_level_12: bool) {
        let own = self.assignments.iter().filter(|own| names.contains(&own.user) && !own.is_undone());
        let dated =
            dated_users(&self.imports).filter(|(_, users)| users.iter().any(|user| names.contains(user)));
        // The times are kept even if the person shared the machine: the import that named the other user may still be
        // undone.
        let times: Vec<_> = own.map(|own| own.first).chain(dated.map(|(at, _)| at)).collect();
        self.assignments.retain(|own| !names.contains(&own.user));
        self.forget_statements(names, is_level_12);
        for at in times.iter().min().into_iter().chain(times.iter().max()) {
            let sign = ImportStatement::without_users(FORGOTTEN, Timestamp(0), Some(*at));
            if !self.imports.contains(&sign) {
                self.imports.insert(0, sign);
            }
        }
        self.bound_statements();
    }

    fn forget_statements(&mut self, names: &[UserName], is_level_12: bool) {
        let last = self.imports.iter().rfind(|own| own.users.iter().any(|user| names.contains(user)));
        let Some(last) = last.map(|last| last.import) else { return };
        // The statements will no longer show the change of owner that closed these keys.
        for closed in &mut self.closed_keys {
            (closed.at, closed.by_import) = (Timestamp(0), false);
        }
        // Neither a replay nor the row of an older key may bring back those whom the person had replaced.
        if !is_level_12 {
            let users = self.imports.iter_mut().flat_map(|own| &mut own.users);
            return users.filter(|user| names.contains(user)).for_each(|user| *user = UserName::forgotten());
        }
        let mut is_earlier = true;
        for statement in &mut self.imports {
            is_earlier &= statement.import != last;
            statement.users.retain(|user| !is_earlier && !names.contains(user));
        }
    }
}
