//! Stores [revocation lists](super), one part per command. A part that is not the next expected one
//! changes nothing, so any number of nodes may send the same list, and may retry.

use strongroom_values::certificates::{LIST_NAME_MAX_BYTES, ListHeading};
use strongroom_values::ids::{Invalid, Role};
use strongroom_values::refusal::Refusal;

use super::{
    ArrivingList, LIST_MAX_BYTES, LIST_PART_BYTES, LISTS_MAX, LISTS_MAX_BYTES, ListPart, ListRecord,
    note_revocation,
};
use crate::approvals::endings;
use crate::context::{ApplyError, Context};
use crate::revocation::RevocationEvent;
use crate::state::{RowsExt as _, StateExt as _};

pub(crate) fn apply(
    context: &mut Context<'_>,
    list: &ListHeading,
    part: &ListPart,
) -> Result<(), ApplyError> {
    if context.by().role != Role::Node {
        return Err(Refusal::Denied("only nodes store revocation lists".to_owned()).into());
    }
    check_part(list, part)?;
    let mut record =
        context.state.row(&list.scope)?.unwrap_or(ListRecord { scope: list.scope, ..ListRecord::default() });
    if record.next_part(list, context.at) != Some(part.place) {
        return Err(ApplyError::Unfinished);
    }
    if part.place == 0 {
        check_list_fits(&ListRecord::all(context.state)?, list)?;
        delete_parts(context, record.arriving.take().map(|other| other.heading));
    }
    context.state.put(part);
    let parts = part.place + 1;
    if parts < ListPart::count(list) {
        record.arriving = Some(ArrivingList { heading: list.clone(), parts, at: context.at });
    } else {
        record.arriving = None;
        delete_parts(context, record.stored.replace(list.clone()));
        context
            .audit(RevocationEvent::RevocationListStored { list: list.name.clone(), entries: list.entries });
    }
    context.state.put(&record);
    Ok(())
}

/// Like [`apply`], for a list that may revoke a person's certificate. An approval does not record which certificate its
/// approver used, so storing the last part cancels all granted approvals.
pub(crate) fn apply_revoking(
    context: &mut Context<'_>,
    list: &ListHeading,
    part: &ListPart,
) -> Result<(), ApplyError> {
    apply(context, list, part)?;
    if part.place + 1 == ListPart::count(list) {
        endings::take_back_grants(context)?;
        note_revocation(context.state, context.at)?;
    }
    Ok(())
}

fn check_part(list: &ListHeading, part: &ListPart) -> Result<(), Invalid> {
    if list.bytes > LIST_MAX_BYTES || list.name.len() > LIST_NAME_MAX_BYTES {
        let expected = format!(
            "The certificate revocation list (CRL) was not stored, because it is larger than \
                 {LIST_MAX_BYTES} bytes or its name is longer than {LIST_NAME_MAX_BYTES} bytes. Ask the \
                 administrator of the CA for a smaller list."
        );
        return Err(Invalid::new("list", expected));
    }
    let is_part = part.list == list.digest
        && part.place < ListPart::count(list)
        && part.content.len() == LIST_PART_BYTES.min(list.bytes - part.place * LIST_PART_BYTES);
    if is_part {
        Ok(())
    } else {
        Err(Invalid::new(
            "part",
            "A part of the certificate revocation list (CRL) does not fit the rest, so it was not stored. If \
         this happens again, report it as a bug.",
        ))
    }
}

/// Checks that `list` fits beside the lists of other scopes.
pub fn check_list_fits(records: &[ListRecord], list: &ListHeading) -> Result<(), Refusal> {
    let others = || records.iter().filter(|other| other.scope != list.scope);
    let headings = || {
        others().flat_map(|other| {
            other.stored.iter().chain(other.arriving.iter().map(|arriving| &arriving.heading))
        })
    };
    let bytes = list.bytes + headings().map(|other| other.bytes).sum::<usize>();
    let why = match () {
        () if list.bytes > LIST_MAX_BYTES => format!("it is larger than {} MiB", LIST_MAX_BYTES >> 20),
        () if others().count() >= LISTS_MAX || bytes > LISTS_MAX_BYTES => {
            format!("the cluster stores at most {LISTS_MAX} lists and {} MiB", LISTS_MAX_BYTES >> 20)
        }
        // Parts are keyed by digest. Two equal lists would share their rows, and deleting one would delete the other.
        () if headings().any(|other| other.digest == list.digest) => "it is stored for another CA".to_owned(),
        () => return Ok(()),
    };
    Err(Refusal::Conflict(why))
}

fn delete_parts(context: &mut Context<'_>, list: Option<ListHeading>) {
    let Some(list) = list else { return };
    for place in 0..ListPart::count(&list) {
        context.state.delete::<ListPart>(&ListPart::row_key(&list.digest, place));
    }
}
