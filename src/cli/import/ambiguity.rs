//! Stops a list of computers that could give the stored keys to the wrong one of two computers with one name.

use std::collections::BTreeMap;

use strongroom_client::{Client, Label};
use strongroom_values::ids::MachineId;
use strongroom_values::inventory::ImportedMachine;
use strongroom_values::typed::lower;

use super::state::RecordLabel;
use crate::{Exit, Failure};

type Row = (RecordLabel, (ImportedMachine, Label));

/// Fails if two `rows` have different serial numbers and users, and either would update the same known computer. That happens if the
/// cluster knows it only by its name. Rows with Entra's ID are not affected, because that ID tells whose keys they are.
pub(super) async fn check<'a>(client: &Client, rows: impl Iterator<Item = &'a Row>) -> Result<(), Failure> {
    let serial = |(_, (_, label)): &Row| MachineId::of_serial(&lower(&label.serial));
    let mut by_name: BTreeMap<_, Vec<&Row>> = BTreeMap::new();
    for row in rows.filter(|row| row.0.source.as_ref().is_none_or(|own| own.notes.has_uncertain_id)) {
        let machine = &row.1.0;
        let name = (lower(machine.machine.as_str()), lower(&machine.description.domain));
        by_name.entry(name).or_default().extend(serial(row).map(|_| row));
    }
    for rows in by_name.values() {
        let Some((one, others)) = rows.split_first() else { continue };
        let differs = |other: &&&Row| serial(other) != serial(one) && other.1.0.users != one.1.0.users;
        let Some(other) = others.iter().find(differs) else { continue };
        if added(client, &[one, other]).await? > 0
            && added(client, &[one]).await? + added(client, &[other]).await? == 0
        {
            let place = |(label, (_, written)): &Row| format!("{} on line {}", written.serial, label.line);
            let message = format!(
                "nothing was imported, because two computers in the file have the name {}: the serial \
                 numbers {} and {}. The cluster has keys under that name without a serial number, so they \
                 could belong to either computer",
                one.0.machine,
                place(one),
                place(other)
            );
            return Err(Failure::new(Exit::Invalid, message).with_hint(
                "first import a file with only the row of the computer that the escrowed keys belong to. \
                 Then import this file again",
            ));
        }
    }
    Ok(())
}

/// How many computers `rows` would add.
async fn added(client: &Client, rows: &[&Row]) -> Result<u64, Failure> {
    let counted =
        client.count_import(&Vec::from_iter(rows.iter().map(|(_, row)| ((None, None), row.clone())))).await?;
    let both = counted.made.zip(counted.with_rows);
    Ok(both.map_or(0, |(before, after)| after.machines_added.saturating_sub(before.machines_added)))
}
