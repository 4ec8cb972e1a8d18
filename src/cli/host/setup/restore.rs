//! A restore on a host that has no configuration yet.

use std::path::Path;

use strongroom_node::server::ServerError;
use strongroom_node::server::restore::unused_id;
use strongroom_store::aside;
use strongroom_store::directory::holds_data;
use strongroom_util::private_file::directory_of;

use super::host::{Host, Purpose, unfinished_in};
use super::welcome::{self, Administrator, Origin, while_running};
use super::{HostFlags, is_taken, systemd};
use crate::host::restore::{Access, Order, Outcome, State};
use crate::host::unseal::rename_as_old;
use crate::{Failure, Printer};

/// Whether the configuration at `path` was written by an interrupted restore of `state`.
pub(in crate::host) fn is_restoring(path: &Path, state: &State, is_copy: bool) -> bool {
    unfinished_in(directory_of(path))
        .is_ok_and(|work| work.is_some_and(|work| work.purpose == purpose(state, is_copy)))
}

/// Makes this host the first node of a new cluster with `state`.
pub(in crate::host) async fn restore(
    state: &State,
    flags: &HostFlags,
    admin: Option<&str>,
    order: &Order<'_>,
) -> Result<Outcome, Failure> {
    let mut host = Host::open(flags)?;
    let outcome = Box::pin(set_up(&mut host, state, flags, admin, order)).await;
    if order.is_dry_run {
        host.leave();
        return outcome;
    }
    host.end(outcome)
}

async fn set_up(
    host: &mut Host,
    state: &State,
    flags: &HostFlags,
    admin: Option<&str>,
    order: &Order<'_>,
) -> Result<Outcome, Failure> {
    let administrator = Administrator::new(admin, host, order.global)?;
    // Otherwise later commands of the administrator would go to the copy.
    if order.is_copy && host.unfinished()?.is_none() {
        administrator.check_no_profile()?;
    }
    let (file, cluster) = (host.config_path(), &state.contents.cluster.name);
    let (config, mut outcome) = match host.existing()? {
        // Success on any other node would pretend that it has the keys of the backup.
        Some(config) if !is_restoring(&file, state, order.is_copy) => return Err(is_taken(&config, host)),
        Some(config) => {
            let outcome = state.outcome(&config, &file, order);
            (config, outcome)
        }
        None => {
            let (addresses, id) = (flags.addresses()?, unused_id(&state.contents)?);
            let work = host.work(cluster, &addresses, purpose(state, order.is_copy));
            let is_free = host.check_free(Some(&work)).is_ok();
            let draft = host.draft(cluster, id, &addresses)?.config;
            let mut outcome = state.outcome(&draft, &file, order);
            // A restore makes all the data or none, so an interrupted run may have finished it.
            if !is_free || !holds_data(&host.data_dir()) {
                outcome = Box::pin(state.plan(&draft, &file, order)).await?;
                outcome.moved_aside =
                    (!is_free && host.has_data()?).then(|| aside::next_folder(&host.data_dir()));
                state.warn(&draft, order);
                if !outcome.show_and_confirm(order)? {
                    return Ok(outcome);
                }
                // Before the old data is moved, so that a person who declines has changed nothing.
                let may_seal = host.is_service && !flags.no_tpm;
                let sealed = if may_seal { systemd::seal_new_identity(order.is_confirmed)? } else { None };
                if !is_free {
                    clear(host, &mut outcome, order.printer)?;
                }
                host.begin(&work, sealed)?;
                let config = host.draft(cluster, id, &addresses)?.config;
                outcome.cluster = Some(Box::pin(state.fill(&config, order)).await?);
            } else if order.is_dry_run {
                return Ok(outcome);
            }
            // It holds keys, and old nodes hand over more as soon as it runs.
            host.keep();
            (host.commit(host.draft(cluster, id, &addresses)?)?, outcome)
        }
    };
    if order.is_dry_run {
        return Ok(outcome);
    }
    outcome.sealed_to_tpm = host.is_sealed();
    let is_service = host.is_service;
    if is_service {
        host.start_service()?;
    }
    let greet = async {
        if outcome.wait_until_serving(&config, order.global).await? {
            let welcome = welcome::ask(host, &config, &administrator, Origin::Created, order.global).await?;
            outcome.cluster = Some(welcome.cluster);
            outcome.access = Access {
                ca_fingerprint: welcome.ca_fingerprint,
                join_token: welcome.join_token,
                join_token_expires_at: welcome.join_token_expires_at,
                admin: welcome.admin,
                profile: welcome.profile,
                sign_in_link: welcome.sign_in_link,
            };
        }
        Ok(())
    };
    while_running(&config, is_service, Box::pin(greet)).await?;
    Ok(outcome)
}

/// Moves the data and the files of an earlier node aside.
fn clear(host: &mut Host, outcome: &mut Outcome, printer: Printer) -> Result<(), Failure> {
    // From here on, a failure must not say that nothing was changed.
    host.keep();
    if host.has_data()? {
        let folder = aside::move_aside(&host.data_dir(), &[]).map_err(ServerError::from)?;
        printer.note(&format!("the old data was moved to {}", folder.display()));
        outcome.note_moved_aside(folder, &host.data_dir());
    }
    let renamed = host.leftovers().try_for_each(|path| rename_as_old(&path));
    renamed.map_err(|error| {
        Failure::failed(format!(
            "cannot rename the files of the old node: {error}. Check their permissions, and run the command \
             again"
        ))
    })
}

fn purpose(state: &State, is_copy: bool) -> Purpose {
    Purpose::Restore { digest: state.contents.backup.manifest.digest.clone(), is_copy }
}
