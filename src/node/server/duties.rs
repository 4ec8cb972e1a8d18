//! Starts the duties of a node that serves. Unless said otherwise, they end when it begins to stop.

use std::sync::Arc;
use std::time::Duration;

use tokio_util::sync::{CancellationToken, DropGuard};

use super::checks::Checks;
use crate::service::Service;
use crate::web::WebSetup;
use strongroom_duties::{Duties, Failure, report};

/// How often certificate files are checked for changes.
const CERTIFICATE_POLL: Duration = Duration::from_secs(2);

/// Brings the credentials up to date, and keeps them so. The certificate may have expired while the node was off, and
/// its files may lack a revocation list that the cluster has.
pub(super) async fn start_before_ports(service: &Service) {
    let duties = while_serving(service);
    // A node that waits to be added has no keyring yet.
    let _ = service.follow_authority();
    duties.start("cluster-ca", service.clone().keep_authority());
    duties.start("node-key", service.clone().register_key());
    let lists = Box::pin(service.clone().follow_revocation_lists()).await;
    duties.start("revocation-lists", lists);
}

pub(super) fn start_for_clients(service: &Service, checks: &Arc<Checks>) {
    let duties = while_serving(service);
    checks.start(service, &duties);
    duties.start("device-ca", service.clone().accept_devices());
    duties.start_optional("census", service, Service::keep_census);
    duties.start_optional("audit-index", service, Service::keep_trail_index);
    duties.start("backups", service.backups.clone().run());
    service.notifier.start(&service.node, &service.draining);
}

pub(super) fn start_for_web(service: &Service, setup: &WebSetup) {
    let duties = while_serving(service);
    if let Some(device_ca) = setup.device_ca.clone() {
        duties.start("device-ca-files", device_ca.watch_and_report(CERTIFICATE_POLL, report_files));
    }
    if let Some(certificate) = setup.certificate.clone() {
        duties.start("web-certificate-files", certificate.watch_and_report(CERTIFICATE_POLL, report_files));
    }
    setup.watch_other_servers(&duties);
    duties.start("sign-outs", service.clone().retry_sign_outs());
    duties.start_optional("sign-ins", service, Service::audit_sign_ins);
    duties.start_optional("audit-chain", service, Service::keep_checking_chain);
}

/// The node's certificate files are watched until the returned guard is dropped: it needs them while it stops.
pub(super) fn start_after_ports(service: &Service) -> DropGuard {
    while_serving(service).start("announcement", service.node.membership.clone().announce());
    let (tls, watching) = (service.tls.clone(), CancellationToken::new());
    let watch = async move { tls.watch_and_report(CERTIFICATE_POLL, report_files).await };
    service.node.duties().until(&watching).start("certificate-files", watch);
    watching.drop_guard()
}

fn while_serving(service: &Service) -> Duties {
    service.node.duties().until(&service.draining)
}

fn report_files(fault: Option<String>) {
    report(fault.map(Failure::new).map_or(Ok(()), Err));
}
