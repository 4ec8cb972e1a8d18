//! Checks for conditions that will stop the help desk or let the wrong people in, although the node runs.
//!
//! Each check is a duty, so its failure reaches `status`, the metrics and the alerts. None affects readiness.

use std::fs::File;
use std::io;
use std::path::PathBuf;
use std::sync::Arc;
use std::time::Duration;

use futures_util::future::{BoxFuture, join_all};
use strongroom_config::{Config, DirectorySettings};
use strongroom_directory::address_of;
use strongroom_domain::cluster;
use strongroom_domain::directory::lookup::DirectoryRun;
use strongroom_domain::people::Person;
use strongroom_domain::state::keyed::KeyedRow as _;
use strongroom_domain::state::rows::ONLY_ROW;
use strongroom_duties::{Duties, Failure, Schedule};
use strongroom_protocol::tls::WebCertificate;
use strongroom_util::net;
use strongroom_util::task::spawn_blocking;
use strongroom_values::ids::Timestamp;
use strongroom_values::tally::HOUR_MS;

use crate::service::failing::{
    DIRECTORY_IMPORT, NAME_RESOLUTION, PORTAL_CERTIFICATE, SIGN_IN_SETTINGS, START_FILES,
};
use crate::service::{Service, now};

const CHECK_EVERY: Duration = Duration::from_secs(10);
/// After this long without a complete import of the directory, it has stopped. A site may run it only once a day.
const IMPORT_LATE_MS: u64 = 25 * HOUR_MS;

/// What the checks need from the settings.
pub(super) struct Checks {
    addresses_file: PathBuf,
    /// `host:port` of each domain controller.
    controllers: Vec<String>,
    /// The files that the node has read once, at its start.
    start_files: Vec<PathBuf>,
    pub portal_certificate: Option<Arc<WebCertificate>>,
    /// The names in `status.ignore`.
    pub ignored: Vec<String>,
}

/// The file with the last good IP addresses of the members and the domain controllers.
pub(super) fn addresses_file(config: &Config) -> PathBuf {
    config.data_dir.join("addresses")
}

impl Checks {
    pub fn new(
        config: &Config,
        directory: Option<&DirectorySettings>,
        portal_certificate: Option<Arc<WebCertificate>>,
    ) -> Self {
        let controllers = directory.iter().flat_map(|directory| &directory.controllers);
        let identity = Some(&config.identity.node_key).filter(|_| config.identity.command.is_empty());
        let directory_ca = directory.and_then(|own| own.ca.as_ref());
        let provider_ca = config.web.as_ref().and_then(|web| web.oidc.as_ref()?.ca.as_ref());
        Self {
            start_files: [identity, directory_ca, provider_ca].into_iter().flatten().cloned().collect(),
            addresses_file: addresses_file(config),
            controllers: controllers.map(|url| address_of(url).to_owned()).collect(),
            portal_certificate,
            ignored: Vec::new(),
        }
    }

    pub fn start(self: &Arc<Self>, service: &Service, duties: &Duties) {
        let start =
            |name: &str, check: for<'a> fn(&'a Self, &'a Service) -> BoxFuture<'a, Result<(), Failure>>| {
                if self.ignored.iter().any(|ignored| ignored == name) {
                    return;
                }
                let (checks, service) = (self.clone(), service.clone());
                duties.start(name, async move {
                    Schedule::every(CHECK_EVERY).repeat(|| check(&checks, &service)).await
                });
            };
        start(NAME_RESOLUTION, |checks, service| Box::pin(checks.names(service)));
        start(START_FILES, |checks, _| Box::pin(checks.start_files()));
        if self.portal_certificate.is_some() {
            start(PORTAL_CERTIFICATE, |checks, _| Box::pin(checks.portal_certificate()));
        }
        if !self.controllers.is_empty() {
            start(DIRECTORY_IMPORT, |_, service| Box::pin(directory_import(service)));
        }
        if service.settings.lacks_sign_in {
            start(SIGN_IN_SETTINGS, |_, service| Box::pin(sign_in_settings(service)));
        }
    }

    /// Looks up the members and the controllers, and saves their addresses for a start without name servers.
    async fn names(&self, service: &Service) -> Result<(), Failure> {
        let others = service.node.members().into_iter().filter(|(id, _)| *id != service.node_id());
        let peers = others.map(|(_, (member, _))| member.peer_address);
        let names: Vec<String> = self.controllers.iter().cloned().chain(peers).collect();
        let outcomes = join_all(names.iter().map(|name| net::check(name))).await;
        let path = self.addresses_file.clone();
        if let Ok(Err(error)) = spawn_blocking(move || net::save(&path, &names)).await {
            // A full or failing disk has its own warning.
            tracing::debug!(%error, "the addresses of the other hosts are not saved");
        }
        outcomes.into_iter().collect::<Result<(), _>>().map_err(|error| Failure::new(error.to_string()))
    }

    /// Otherwise a mistaken `chown` on all hosts would show only when they restart. A missing file is no fault, because a site may
    /// provide the identity only for the start.
    async fn start_files(&self) -> Result<(), Failure> {
        let is_denied = |path: &PathBuf| {
            File::open(path).is_err_and(|error| error.kind() == io::ErrorKind::PermissionDenied)
        };
        let files = self.start_files.clone();
        let denied = spawn_blocking(move || files.into_iter().find(is_denied)).await.unwrap_or_default();
        lasting(denied.map(|path| {
            format!(
                "the service can no longer read {}, so it would fail at its next start. Correct the owner \
                 and permissions of the file",
                path.display()
            )
        }))
    }

    async fn portal_certificate(&self) -> Result<(), Failure> {
        lasting(
            self.portal_certificate.as_ref().and_then(|own| own.expiry_problem()).map(|problem| problem.text),
        )
    }
}

async fn directory_import(service: &Service) -> Result<(), Failure> {
    let last = service.read_state(|view| Ok(DirectoryRun::read(view, ONLY_ROW)?)).await?;
    // The replica of a node that was down or is cut off may only lack the newest run.
    if service.node.leader_in_contact().is_none() {
        return Err(Failure::excused("this node is not in contact with a leader"));
    }
    last.and_then(|last| late_import(last.at, now())).map_or(Ok(()), |text| Err(Failure::new(text)))
}

fn late_import(last: Timestamp, now: Timestamp) -> Option<String> {
    (now.0.saturating_sub(last.0) > IMPORT_LATE_MS).then(|| {
        format!(
            "`import ldap` has not completed since {}, so people who have left since then can still get \
             keys. Check the scheduled import",
            last.minute()
        )
    })
}

/// For a node whose portal has no sign-in. If accounts had signed in before it was added or restored, its settings are
/// incomplete. A site that turns sign-in off at its existing nodes gets no warning.
async fn sign_in_settings(service: &Service) -> Result<(), Failure> {
    let id = service.node_id();
    let is_missing = service.read_state(move |view| match cluster::node(view, id)? {
        Some(own) => Ok(Person::any_signed_in_before(view, own.admitted_at)?),
        None => Ok(false),
    });
    let text = "users cannot sign in with domain accounts or single sign-on, because that node's node.toml \
        has no sign-in settings";
    lasting(is_missing.await?.then(|| text.to_owned()))
}

fn lasting(fault: Option<String>) -> Result<(), Failure> {
    fault.map_or(Ok(()), |text| Err(Failure::lasting(text)))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_import_of_the_directory_has_stopped_once_it_is_over_a_day_late() {
        let after = |hours: u64| late_import(Timestamp(HOUR_MS), Timestamp(hours * HOUR_MS));
        assert_eq!([0, 26].map(after), [None, None]);
        assert!(after(27).is_some_and(|warning| warning.contains("since 1970-01-01")));
    }
}
