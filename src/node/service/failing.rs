//! Turns the duties that keep failing into warnings: one for each cause, however many nodes report it.

use std::collections::BTreeMap;

use strongroom_protocol::proto::FailingDuty;
use strongroom_values::ids::{NodeId, Timestamp};

use super::remedy::{Fault, Remedy};
use super::settings::nodes_text;

// The duties that check something outside the node. Their errors are written for the reader of `status`.
pub(crate) const DIRECTORY: &str = "directory";
pub(crate) const DIRECTORY_IMPORT: &str = "directory-import";
pub(crate) const IDENTITY_PROVIDER: &str = "identity-provider";
pub(crate) const NAME_RESOLUTION: &str = "name-resolution";
pub(crate) const PORTAL_CERTIFICATE: &str = "portal-certificate";
pub(crate) const SIGN_IN_SETTINGS: &str = "sign-in-settings";
pub(crate) const START_FILES: &str = "start-files";

/// The warnings. A failure of name resolution comes first, because it may cause the others.
pub(super) fn faults(failing: &[FailingDuty]) -> Vec<Fault> {
    let mut by_cause: BTreeMap<_, Vec<&FailingDuty>> = BTreeMap::new();
    for duty in failing {
        by_cause.entry((duty.name != NAME_RESOLUTION, &duty.name, &duty.error)).or_default().push(duty);
    }
    by_cause.values().map(|same| fault(same)).collect()
}

fn fault(same: &[&FailingDuty]) -> Fault {
    let FailingDuty { node, name, error, since_ms } = same[0];
    let nodes = nodes_text(&same.iter().map(|duty| duty.node).collect::<Vec<NodeId>>());
    let since = Timestamp(same.iter().fold(*since_ms, |first, duty| first.min(duty.since_ms))).minute();
    let (at, at_since) = (format!("on {nodes}, {error}"), format!("on {nodes} since {since}"));
    match name.as_str() {
        DIRECTORY => Remedy::Directory(*node).of(format!("{at_since}, {error}")),
        DIRECTORY_IMPORT => Remedy::DirectoryImport.of(error.clone()),
        IDENTITY_PROVIDER => Remedy::Log(*node).of(format!("{at_since}, single sign-on fails: {error}")),
        NAME_RESOLUTION => Remedy::NameServers(*node).of(format!("{at_since}, {error}")),
        PORTAL_CERTIFICATE => Remedy::PortalCertificate(*node).of(at),
        SIGN_IN_SETTINGS => Remedy::SignInSettings(*node).of(at),
        START_FILES => Remedy::StartFiles(*node).of(at),
        _ => Remedy::Log(*node).of(format!("{at_since}, the background task {name} fails: {error}")),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_cause_is_named_once_with_its_nodes_and_name_resolution_comes_first() {
        let duty = |node, name: &str, error: &str| FailingDuty {
            node,
            name: name.to_owned(),
            error: error.to_owned(),
            since_ms: (4 - node) * 60_000,
        };
        let failing = [
            duty(1, DIRECTORY, "dc1 did not answer"),
            duty(2, "census", "no space"),
            duty(3, DIRECTORY, "dc1 did not answer"),
            duty(3, NAME_RESOLUTION, "the name dc1 did not resolve"),
        ];
        let warnings: Vec<String> = faults(&failing).into_iter().map(|fault| fault.warning).collect();
        let expected = [
            "on node 3 since 1970-01-01 00:01 UTC, the name dc1 did not resolve",
            "on node 2 since 1970-01-01 00:02 UTC, the background task census fails: no space",
            "on nodes 1, 3 since 1970-01-01 00:01 UTC, dc1 did not answer",
        ];
        assert_eq!(warnings, expected);
    }
}
