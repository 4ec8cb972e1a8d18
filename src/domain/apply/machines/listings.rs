//! Stores what imports say about [Entra devices](crate::access::records::listings): which computer name a device has, and which
//! keys belong to it. Storing the same fact twice changes nothing.

use strongroom_values::ids::{MachineId, Timestamp};

use crate::access::approvals;
use crate::access::computer::Computer;
use crate::access::records::key_past::KeyPast;
use crate::access::records::listings::{DeviceFact, Stated};
use crate::apply::ApplyContext;
use crate::apply::access::{access_of, edit_id};
use crate::apply::control::import_limit;
use crate::keys::rotation::first_keys_of;
use crate::keys::{KEYS_PER_MACHINE_MAX, KeyRecord};
use crate::state::keyed::KeyedRow as _;
use crate::state::{Rows, RowsExt as _, StateError};

/// Stores `fact`, unless its computer or key is unknown.
pub(super) fn store(context: &mut ApplyContext<'_>, fact: &DeviceFact) -> Result<(), StateError> {
    let (import, has_two_person_control) = (context.command.request, approvals::is_on(context.state)?);
    // An export repeats the listing of a device in the row of each of its keys.
    if !fact.is_news(context.state, import)? {
        return Ok(());
    }
    match fact {
        DeviceFact::Listed(machine, listing) => {
            let (before, mut new) = (access_of(context, machine)?, Stated::by(import, listing.clone()));
            if has_two_person_control {
                let mut after = access_of(context, machine)?;
                after.usage.listings = before.listings_with(context.state, new.clone())?;
                for key in first_keys_of(context.state, machine, KEYS_PER_MACHINE_MAX)? {
                    let past = KeyPast::of(context.state, key.id)?;
                    if takes_from_user(context.state, &key, (&before, &past), (&after, &past))? {
                        let description = format!("it has the name of the device {}", listing.device);
                        new.waits_since = pending_since(context, machine, description)?;
                        break;
                    }
                }
            }
            let listings = before.listings_with(context.state, new)?;
            edit_id(context, machine, |access| access.usage.listings = listings)
        }
        DeviceFact::Key(id, device) => {
            let key: KeyRecord = context.state.required(&id.row_key())?;
            let (before, mut new) = (KeyPast::of(context.state, *id)?, Stated::by(import, *device));
            if has_two_person_control {
                let computer = access_of(context, &key.machine)?;
                let after =
                    KeyPast { devices: before.devices_with(context.state, new.clone())?, ..before.clone() };
                if takes_from_user(context.state, &key, (&computer, &before), (&computer, &after))? {
                    new.waits_since =
                        pending_since(context, &key.machine, format!("it has keys of the device {device}"))?;
                }
            }
            KeyPast { devices: before.devices_with(context.state, new)?, ..before }
                .put(context.state, &id.row_key());
            Ok(())
        }
    }
}

/// Whether a current user of the computer would lose `key`, because the change shows it to be another Entra device's.
fn takes_from_user(
    rows: &dyn Rows,
    key: &KeyRecord,
    before: (&Computer, &KeyPast),
    after: (&Computer, &KeyPast),
) -> Result<bool, StateError> {
    for assignment in before.0.current() {
        if after.0.is_of_other_device(rows, assignment, (key, after.1))?
            && !before.0.is_of_other_device(rows, assignment, (key, before.1))?
        {
            return Ok(true);
        }
    }
    Ok(false)
}

/// Counts a change against the importer's daily limit, and returns `None` if it is within the limit. Otherwise returns
/// the start of this import: until it is approved, the change applies only to the users and keys added since then.
fn pending_since(
    context: &mut ApplyContext<'_>,
    machine: &MachineId,
    description: String,
) -> Result<Option<Timestamp>, StateError> {
    if import_limit::may_change(context, machine, description)? {
        Ok(None)
    } else {
        import_limit::began_at(context).map(Some)
    }
}
