//! The kinds of events that auditors ask for. Every event has exactly one.

use strongroom_values::named;

/// A kind of event.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub enum EventKind {
    /// A key was shown, with or without a quorum.
    KeysShown,
    /// A request for a key was denied.
    KeysDenied,
    /// A step of a request that needs a second person.
    Approvals,
    /// An exemption was requested or decided.
    Exemptions,
    /// One of the two policies was replaced.
    Policy,
    /// Somebody got or lost a role, a machine, or a copy of the keyring.
    Access,
    /// A person signed in, or was refused.
    SignIns,
    /// Enrolment keys, and the certificates of devices.
    Enrolment,
    /// Machines and their keys changed.
    Machines,
    /// Backups, drills and restores.
    Backups,
    /// Nodes, data keys, and the trail itself.
    Cluster,
}

named!(EventKind, "event":
    KeysShown = "keys-shown",
    KeysDenied = "keys-denied",
    Approvals = "approvals",
    Exemptions = "exemptions",
    Policy = "policy",
    Access = "access",
    SignIns = "sign-ins",
    Enrolment = "enrolment",
    Machines = "machines",
    Backups = "backups",
    Cluster = "cluster",
);
