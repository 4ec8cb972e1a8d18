//! The commands of `strongroom cert` for the cluster's own CA.

use std::path::PathBuf;

use clap::Subcommand;
use serde_json::json;
use strongroom_protocol::proto::AuthorityStatus;
use strongroom_protocol::tls::{fingerprint, pem};

use super::host::{INSTALLED_CONFIG, node_client};
use super::output::facts;
use super::{Failure, Global, Printer};

/// Most names that a person is shown in one list. JSON has all.
const NAMED_MAX: usize = 20;

#[derive(Debug, Subcommand)]
pub(super) enum AuthorityCommand {
    /// Give an existing cluster a built-in CA, and print that CA's certificate.
    #[command(hide = cfg!(windows))]
    Adopt {
        /// The configuration file of the node
        #[arg(long, value_name = "FILE", default_value = INSTALLED_CONFIG)]
        config: PathBuf,
    },
    /// Rotate the cluster's built-in CA together with the data encryption key. Clients keep their access.
    Rotate {
        /// Also replace the root certificates. Clients will then not trust a cluster that is restored from an
        /// earlier backup, including earlier restore tests.
        #[arg(long)]
        roots: bool,
    },
    /// Show the cluster's built-in CA, and which devices and people do not have it yet.
    Status,
}

impl AuthorityCommand {
    pub(super) async fn run(self, global: &Global, printer: Printer) -> Result<(), Failure> {
        if let Self::Adopt { config } = self {
            let authority = node_client(config, global)?.adopt_authority().await?.authority;
            let (fingerprint, certificate) =
                (fingerprint(&authority), String::from_utf8_lossy(&pem(&[authority])).into_owned());
            printer.note(&format!("The cluster has a built-in CA with the fingerprint {fingerprint}."));
            return printer
                .result(&json!({ "fingerprint": fingerprint, "certificate": certificate }), || {
                    certificate.trim_end().to_owned()
                });
        }
        let client = global.client()?;
        // First, so that a cluster without such a CA is told so, and keeps its data key.
        let mut status = client.authority_status().await?;
        if let Self::Rotate { roots } = self {
            if roots {
                client.rotate_roots().await?;
                printer.note(
                    "Clients will not trust a cluster that is restored from an earlier backup. Create a new \
                     backup now, and copy it off the host.",
                );
            } else {
                client.rotate_keyring().await?;
            }
            global.refresh_profile().await;
            status = client.authority_status().await?;
        }
        printer.result(&status, || text(&status))
    }
}

fn text(status: &AuthorityStatus) -> String {
    let named = |names: &[String]| match names.len() {
        0 => "none".to_owned(),
        1..=NAMED_MAX => names.join(", "),
        all => {
            format!("{} and {} more; --output json has all", names[..NAMED_MAX].join(", "), all - NAMED_MAX)
        }
    };
    let have = status.devices.saturating_sub(status.devices_lacking.len() as u64);
    let lines = facts(&[
        ("CA", status.fingerprint.clone()),
        (
            "first CA",
            format!("{}\nbackups show this fingerprint: keep it in a safe place", status.first_fingerprint),
        ),
        ("devices with the CA", format!("{have} of {}", status.devices)),
        ("devices without it", named(&status.devices_lacking)),
        ("people without it", named(&status.people_lacking)),
    ]);
    if status.devices_lacking.is_empty() && status.people_lacking.is_empty() {
        return lines;
    }
    format!(
        "{lines}\n\nThey get the new CA when they next connect, and trust the old one until then. \
         `strongroom cert status` lists them."
    )
}
