//! `strongroom compliance policy`: the requirements on every machine.

use clap::Subcommand;
use strongroom_domain::compliance::CompliancePolicy;
use strongroom_domain::compliance::policy::POLICY_MAX_BYTES;
use strongroom_domain::compliance::words::{Cipher, VolumeKind};
use strongroom_domain::ids::Timestamp;
use strongroom_protocol::proto;

use crate::cli::args::ConsistencyArgs;
use crate::cli::output::{facts, freshness};
use crate::cli::policy::{SetArgs, print_set, print_valid, unknown_policy};
use crate::cli::{Failure, Global, Printer};

#[derive(Debug, Subcommand)]
pub(in crate::cli) enum CompliancePolicyCommand {
    /// Replace the policy by the one in a file, and judge every machine anew. Settings that the file omits
    /// get their defaults.
    Set(SetArgs),
    /// Show the policy in force.
    Show(ConsistencyArgs),
}

impl CompliancePolicyCommand {
    pub(super) async fn run(self, global: &Global, printer: Printer) -> Result<(), Failure> {
        match self {
            Self::Set(set) => {
                let policy = CompliancePolicy::from_json(&set.document(POLICY_MAX_BYTES)?)?;
                if set.check {
                    return print_valid(printer);
                }
                let client = global.client()?;
                let replaces = match set.replaces {
                    Some(version) => version,
                    None => client.compliance_policy(proto::Consistency::Quorum).await?.version,
                };
                let version = client.set_compliance_policy(&policy.to_json(), replaces).await?;
                print_set("the compliance policy", version, printer)
            }
            Self::Show(ConsistencyArgs { consistency }) => {
                let shown = global.client()?.compliance_policy(consistency).await?;
                let policy = CompliancePolicy::stored(&shown.policy).map_err(unknown_policy)?;
                printer.result(&shown, || text_of(&shown, &policy))
            }
        }
    }
}

fn text_of(shown: &proto::ShowCompliancePolicyResponse, policy: &CompliancePolicy) -> String {
    let CompliancePolicy {
        required,
        minimum_cipher,
        os_protectors,
        recovery_key,
        device_reasons,
        grace_days,
        stale_days,
        rotation_days,
    } = policy;
    let set = match shown.set_at_ms {
        Some(at) => format!("{}, by {}", Timestamp(at), shown.set_by),
        None => "never: every cluster begins with this one".to_owned(),
    };
    let drives = VolumeKind::ALL.iter().filter(|kind| required.of(**kind));
    let minimum = |kind: &VolumeKind| {
        let cipher = minimum_cipher.of(*kind).map_or("any", Cipher::as_str);
        format!("{kind}: {cipher}")
    };
    let text = facts(&[
        ("version", shown.version.to_string()),
        ("set", set),
        ("must be encrypted", listed(drives, "nothing")),
        ("weakest cipher", listed(VolumeKind::ALL.iter().map(minimum), "any")),
        ("os drive needs one of", listed(os_protectors.iter(), "any protector")),
        ("key in escrow", if *recovery_key { "needed" } else { "not needed" }.to_owned()),
        ("device's reasons", listed(device_reasons.iter().map(|code| code.number()), "none counts")),
        ("time of grace", format!("{grace_days} days")),
        ("stale", format!("after {stale_days} days")),
        ("rotation overdue", format!("after {rotation_days} days")),
    ]);
    format!("{text}\n\n{}", freshness(shown.freshness.as_ref()))
}

fn listed<T: std::fmt::Display>(items: impl Iterator<Item = T>, nothing: &str) -> String {
    let items: Vec<String> = items.map(|item| item.to_string()).collect();
    if items.is_empty() { nothing.to_owned() } else { items.join(", ") }
}
