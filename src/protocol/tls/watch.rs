//! Watching the credentials in use: reload, and timely warnings.

use std::collections::BTreeMap;
use std::time::Duration;

use strongroom_util::mutex::lock;
use strongroom_util::task::spawn_blocking;
use strongroom_values::order::Order as _;
use tokio::time::Instant;
use tokio_util::sync::CancellationToken;

use super::certificate::CertificateFacts;
use super::expiry::{CertificateExpiry, CertificateKind, Urgency};
use super::revocation::Retained;
use super::{Tls, TlsError, calendar, unix_now};

/// The time after which a warning is repeated.
const WARNING_INTERVAL: Duration = Duration::from_secs(24 * 3600);

/// Why the current files are not in use.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct ReloadFailure {
    /// The fault, with the name of the file.
    pub reason: String,
    /// When it was first noticed (Unix seconds).
    pub since: u64,
}

/// A problem of the credentials in use that a person should solve.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord)]
pub struct CredentialsProblem {
    /// Connections are refused because of it, or soon will be.
    pub urgent: bool,
    /// The problem and what to do, as a sentence without a full stop.
    pub text: String,
}

/// The state of the files at one check, if they differ from those in use.
#[derive(PartialEq, Eq)]
pub(super) enum ChangedFiles {
    Content([u8; 32]),
    Unreadable(String),
}

impl Tls {
    /// Checks the files regularly until `stop`. Loads new ones if they are valid, and logs the result. Also
    /// logs problems: at the start, and then once a day each.
    ///
    /// New files count once two checks in a row have seen the same content: while they are being copied, key
    /// and certificate may not match, or a bundle may end after its first CA.
    pub async fn watch(&self, every: Duration, stop: CancellationToken) {
        stop.run_until_cancelled(self.watch_and_report(every, drop)).await;
    }

    /// As [`Self::watch`], for ever. After each check, `report` learns why the files cannot be used, if so.
    pub async fn watch_and_report(&self, every: Duration, report: fn(Option<String>)) {
        let (mut warnings, mut changed) = (WarningLog::default(), None);
        warnings.log(&self.problems());
        loop {
            tokio::time::sleep(every).await;
            let this = self.clone();
            let before = changed.take();
            match spawn_blocking(move || this.check_files(before)).await {
                Ok((now, reloaded)) => {
                    changed = now;
                    if reloaded {
                        self.log_reload();
                    }
                }
                // The runtime is shutting down, or the check panicked; if so, the next one does too.
                Err(error) => tracing::error!(
                    %error,
                    "the certificate files could not be checked for changes. Unless the process is shutting \
                     down, restart it and report this as a bug"
                ),
            }
            report(self.reload_failure().map(|failure| failure.reason));
            warnings.log(&self.problems());
        }
    }

    fn log_reload(&self) {
        tracing::info!(
            identity = %self.identity(),
            serial = self.serial(),
            expires_at = calendar(self.expires_at()),
            authorities = self.shared.current.load().trust.authorities().count(),
            "credentials reloaded"
        );
    }

    /// Checks the files once. `before` is the result of the previous check. Returns the new files if they are
    /// not in use yet, and whether they were loaded.
    pub(super) fn check_files(&self, before: Option<ChangedFiles>) -> (Option<ChangedFiles>, bool) {
        let _one_at_a_time = lock(&self.shared.reloading);
        let files = match self.read_files() {
            Ok(files) => files,
            Err(error) => {
                let seen = Some(ChangedFiles::Unreadable(error.to_string()));
                if seen == before {
                    self.note_reload(Err(&error));
                }
                return (seen, false);
            }
        };
        let digest = files.digest();
        if digest == self.shared.current.load().digest {
            self.note_reload(Ok(()));
            return (None, false);
        }
        let seen = Some(ChangedFiles::Content(digest));
        if seen != before {
            return (seen, false);
        }
        (seen, self.replace_by(&files).is_ok())
    }

    /// Remembers the result of the last reload, for [`Tls::reload_failure`].
    pub(super) fn note_reload(&self, outcome: Result<(), &TlsError>) {
        let mut failure = lock(&self.shared.failure);
        match outcome.map_err(ToString::to_string) {
            Ok(()) => *failure = None,
            Err(reason) if failure.as_ref().is_some_and(|known| known.reason == reason) => {}
            Err(reason) => *failure = Some(ReloadFailure { reason, since: unix_now() }),
        }
    }

    /// Why the current files are not in use, if so; the previous ones still are.
    pub fn reload_failure(&self) -> Option<ReloadFailure> {
        lock(&self.shared.failure).clone()
    }

    /// The validity of the certificates in use: the own one, then the CAs in the order of the bundle.
    pub fn expiries(&self) -> Vec<CertificateExpiry> {
        let current = self.shared.current.load();
        let own = CertificateExpiry {
            kind: CertificateKind::Own,
            subject: current.own.identity.to_string(),
            serial: current.own.serial.clone(),
            not_before: current.own.not_before,
            not_after: current.own.expires_at,
        };
        let authorities = current.trust.authorities().map(|facts| CertificateExpiry {
            kind: CertificateKind::Authority,
            subject: facts.subject.clone(),
            serial: facts.serial.clone(),
            not_before: facts.not_before,
            not_after: facts.not_after,
        });
        std::iter::once(own).chain(authorities).collect()
    }

    /// Problems that a person should solve, the urgent ones first.
    pub fn problems(&self) -> Vec<CredentialsProblem> {
        let now = unix_now();
        let current = self.shared.current.load();
        let mut problems = Vec::new();
        if let Some(fault) = &current.own_fault {
            let text =
                format!("other hosts refuse the certificate of {}, because it {fault}", current.own.identity);
            problems.push(CredentialsProblem { urgent: true, text });
        }
        for expiry in self.expiries() {
            if let Some(text) = expiry.advice(now) {
                problems.push(CredentialsProblem { urgent: expiry.urgency(now) >= Urgency::Urgent, text });
            }
        }
        let mut add = |text| problems.push(CredentialsProblem { urgent: false, text });
        if let Some(ReloadFailure { reason, since }) = self.reload_failure() {
            let since = calendar(since);
            add(format!(
                "the changed certificate files have been unusable since {since}, so the previous ones \
                 stay in use: {reason}"
            ));
        }
        for Retained { issuer, in_force, in_file, .. } in current.trust.retained_revocation_lists() {
            add(match in_file {
                None => format!(
                    "the revocation list of {issuer} is missing from its file. The list that was loaded \
                     earlier ({in_force}) stays in force only until a restart. Put the list back into the \
                     file"
                ),
                Some(in_file) => format!(
                    "the revocation list of {issuer} in the file ({in_file}) is older than the one that \
                     was loaded earlier ({in_force}), and is ignored until a restart. Put the newest list \
                     into the file"
                ),
            });
        }
        for issuer in current.trust.foreign_revocation_lists() {
            add(format!(
                "a revocation list of {issuer} is not used, because this host does not trust that CA. Add \
                 the CA with `strongroom cert trust`, or remove the list from its file"
            ));
        }
        for CertificateFacts { subject, serial, .. } in current.trust.authorities_without_list() {
            add(format!(
                "there is no revocation list of the CA {subject} (serial number {serial}), so \
                 certificates that it has revoked may still be accepted. Add its list to the file with \
                 the other revocation lists"
            ));
        }
        current.trust.outdated_lists().for_each(add);
        problems.order_by_key(|problem| !problem.urgent);
        problems
    }
}

/// The problems that were logged, and when.
#[derive(Default)]
pub(super) struct WarningLog(BTreeMap<CredentialsProblem, Instant>);

impl WarningLog {
    /// Logs new problems, and those that were last logged a day ago.
    pub(super) fn log(&mut self, problems: &[CredentialsProblem]) {
        self.0.retain(|known, at| problems.contains(known) && at.elapsed() < WARNING_INTERVAL);
        for problem in problems {
            if self.0.contains_key(problem) {
                continue;
            }
            self.0.insert(problem.clone(), Instant::now());
            match problem.urgent {
                true => tracing::error!("{}", problem.text),
                false => tracing::warn!("{}", problem.text),
            }
        }
    }
}
