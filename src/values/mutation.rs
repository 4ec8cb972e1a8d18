//! Rules that can be broken on purpose, to prove that the tests notice. Each [`Mutation`] has a switch, a call of
//! [`Mutation::is_active`], at the place that enforces the rule. The switches of the store and the node are in
//! their source. Those of the domain are in `tests/mutations.patch`, so that its rules are easier to read.
//!
//! Mutations exist only in builds with the Cargo feature `mutations`, which no optimised build can have.
//! There the environment variable [`VARIABLE`] selects one for a process and its children. In any other build
//! the compiler removes them, and nothing reads the variable.
//!
//! `.ci/mutations` applies the patch to a copy of the source, and runs the tests that should catch each
//! mutation; the table in `tests/proofs.md` lists them. Without the patch, selecting a mutation of the domain
//! has no effect.

#[cfg(feature = "mutations")]
use std::sync::LazyLock;

#[cfg(all(feature = "mutations", not(debug_assertions)))]
compile_error!(
    "the feature `mutations` breaks promises on purpose: it is for tests, not for a release build"
);

/// The environment variable that selects a mutation.
pub const VARIABLE: &str = "STRONGROOM_MUTATION";

/// The output of `--version`, which tells builds with mutations apart.
pub const VERSION: &str = if cfg!(feature = "mutations") {
    concat!(env!("CARGO_PKG_VERSION"), " BROKEN ON PURPOSE (feature `mutations`): for tests only")
} else {
    env!("CARGO_PKG_VERSION")
};

macro_rules! mutations {
    ($($(#[$doc:meta])* $variant:ident = $name:literal,)*) => {
        /// A rule that can be broken.
        #[derive(Debug, Clone, Copy, PartialEq, Eq)]
        pub enum Mutation {
            $($(#[$doc])* $variant,)*
        }

        impl Mutation {
            /// All mutations.
            pub const ALL: [Self; [$($name),*].len()] = [$(Self::$variant),*];

            /// The name in [`VARIABLE`].
            pub const fn name(self) -> &'static str {
                match self {
                    $(Self::$variant => $name,)*
                }
            }
        }
    };
}

mutations! {
    /// The log acknowledges entries that are written but not synced (etcd #14370, hiqlite).
    AcknowledgeBeforeFsync = "acknowledge-before-fsync",
    /// An escrow that contradicts a stored key gets a receipt, as if it were that key.
    AcknowledgeConflict = "acknowledge-conflict",
    /// The policy's `users.never` has no effect.
    AdmitNeverUsers = "admit-never-users",
    /// What a device that has proved nothing says ends the assignments of others.
    BelieveAnyDevice = "believe-any-device",
    /// A revealed secret shows that a second device has the disk.
    BelieveRevealedKeys = "believe-revealed-keys",
    /// The profile that `setup` has left counts as a person of its own.
    CountSetupsProfile = "count-setups-profile",
    /// A key loses its need for approval when it moves, or when a link between names changes.
    DropNeed = "drop-need",
    /// A node ignores what it had acknowledged, according to the leader.
    ForgetAcknowledged = "forget-acknowledged",
    /// A node votes although its log has lost entries that it acknowledged.
    ForgetDoubt = "forget-doubt",
    /// A machine keeps only its newest name.
    ForgetFormerNames = "forget-former-names",
    /// A repeated request is applied again.
    ForgetRequests = "forget-requests",
    /// A vote is not persisted.
    ForgetVote = "forget-vote",
    /// An import or an officer ties the older keys of a drive too.
    GiveKeysOfOldDisks = "give-keys-of-old-disks",
    /// A new machine of another domain takes the name without a domain.
    GiveNameToNewcomer = "give-name-to-newcomer",
    /// The policy's `domains` give a person the known name of another.
    GuessKnownNames = "guess-known-names",
    /// Two machines of one name are one, whatever their serial numbers.
    IgnoreSerials = "ignore-serials",
    /// A name decides who somebody is, whatever the SIDs say.
    IgnoreSids = "ignore-sids",
    /// A node accepts calls for another disk, such as its previous one.
    IgnoreStorageId = "ignore-storage-id",
    /// Any account with a name is the person of that name.
    IgnoreSubjects = "ignore-subjects",
    /// A reveal without a quorum reaches the journal only with the next change, after the key was shown.
    JournalAfterShowing = "journal-after-showing",
    /// A consent outlasts a revocation, a release and a restore.
    KeepConsents = "keep-consents",
    /// Keys that the real computer no longer has still owe a rotation.
    KeepHistoryDue = "keep-history-due",
    /// A list that has grown is granted by the id that it had before.
    KeepIdOfList = "keep-id-of-list",
    /// A released name keeps its assignments.
    KeepLeaversMachines = "keep-leavers-machines",
    /// The newest report of any device is that of its machine.
    KeepOneReport = "keep-one-report",
    /// An officer's removal ends no assignment.
    KeepRemovedUsers = "keep-removed-users",
    /// A local read is labelled as a quorum read.
    LabelLocalQuorum = "label-local-quorum",
    /// An import changes the users of any number of machines.
    LetImportsChangeAll = "let-imports-change-all",
    /// A person grants their own request.
    LetOneBeTwo = "let-one-be-two",
    /// Any later device replaces a silent one.
    LetStrangersReplace = "let-strangers-replace",
    /// An installed snapshot does not remove the rows that were there before (openraft's sledstore).
    MergeSnapshot = "merge-snapshot",
    /// A new system volume ends no tie.
    MissNewVolume = "miss-new-volume",
    /// A node accepts entries that contradict what it knows to be committed.
    MixHistories = "mix-histories",
    /// The next user's sign-ins end no tie.
    NeverLapse = "never-lapse",
    /// A newcomer's sign-in leaves the ties of others in force.
    NeverRest = "never-rest",
    /// A restore suspends no tie.
    NeverSuspend = "never-suspend",
    /// The applied position is written separately from the rows, and before them (etcd 3.5.0 to 3.5.2).
    PositionApart = "position-apart",
    /// A device that has enrolled under a name keeps all others out.
    RefuseNamesakes = "refuse-namesakes",
    /// A reveal can be repeated without a limit.
    RepeatForEver = "repeat-for-ever",
    /// A small file is replaced without a sync.
    ReplaceUnsynced = "replace-unsynced",
    /// A self-named device retires keys that it has not sent.
    RetireUnprovedKeys = "retire-unproved-keys",
    /// A consent is good for any number of deeds.
    ReuseConsent = "reuse-consent",
    /// The batches of a large write to the database leave no mark.
    RunUnmarked = "run-unmarked",
    /// A quorum read is answered from the local replica without asking the leader (etcd #20418).
    SkipReadIndex = "skip-read-index",
    /// The log is purged before the snapshot that replaces it is synced.
    SnapshotUnsynced = "snapshot-unsynced",
    /// An import makes a second machine of a renamed computer.
    SplitRenamedMachines = "split-renamed-machines",
    /// The first sign-in makes a tie.
    TieAtOnce = "tie-at-once",
    /// A device that sends a revealed secret ties its users to that key.
    TieRevealedKeys = "tie-revealed-keys",
    /// The help desk is not told why a user gets no key.
    WithholdReasons = "withhold-reasons",
}

impl Mutation {
    /// Whether this rule is broken in this process.
    #[cfg(not(feature = "mutations"))]
    #[inline(always)]
    pub const fn is_active(self) -> bool {
        false
    }

    /// Whether this rule is broken in this process.
    #[cfg(feature = "mutations")]
    pub fn is_active(self) -> bool {
        *ACTIVE == Some(self)
    }
}

#[cfg(feature = "mutations")]
#[allow(clippy::disallowed_methods, reason = "a build for tests selects its mutation at run time")]
static ACTIVE: LazyLock<Option<Mutation>> = LazyLock::new(|| {
    let name = std::env::var_os(VARIABLE)?;
    let named = Mutation::ALL.into_iter().find(|mutation| name == mutation.name());
    // A run with a wrong name would prove nothing.
    Some(named.unwrap_or_else(|| {
        panic!("{VARIABLE}: one of {:?}, not {name:?}", Mutation::ALL.map(Mutation::name))
    }))
});

/// Logs a warning if this build can break rules.
pub fn announce() {
    #[cfg(feature = "mutations")]
    tracing::warn!(
        mutation = ACTIVE.map_or("none", Mutation::name),
        "BROKEN ON PURPOSE: this build has the feature `mutations`, for tests only; trust it with nothing"
    );
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    #[cfg(not(feature = "mutations"))]
    fn without_the_feature_no_rule_can_be_broken() {
        // A constant, so nothing at run time can change it.
        const BROKEN: usize = {
            let (mut broken, mut at) = (0, 0);
            while at < Mutation::ALL.len() {
                broken += Mutation::ALL[at].is_active() as usize;
                at += 1;
            }
            broken
        };
        assert_eq!((BROKEN, VERSION), (0, env!("CARGO_PKG_VERSION")));
    }

    #[test]
    fn the_documentation_names_a_test_for_each_mutation() {
        let path = concat!(env!("CARGO_MANIFEST_DIR"), "/../../tests/proofs.md");
        let table = std::fs::read_to_string(path).unwrap();
        for mutation in Mutation::ALL {
            let row = format!("\n| `{}` |", mutation.name());
            assert!(table.contains(&row), "tests/proofs.md has no row of {}", mutation.name());
        }
    }
}
