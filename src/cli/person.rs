//! `strongroom person`: the names and the account of a person.

use clap::Subcommand;
use strongroom_protocol::proto::{NameFacts, PersonFacts};

use super::host::HostPersonCommand;
use super::machine::text::{assignments, day};
use super::output::{cell, facts, table};
use super::user::{check_leaver, person_name};
use super::{Failure, Global, Printer, steps};

#[derive(Debug, Subcommand)]
pub(super) enum PersonCommand {
    #[command(flatten)]
    Host(HostPersonCommand),
    /// Erase a user's personal data.
    ///
    /// All names of the user are removed from assignments and reports, and their account is forgotten. The
    /// audit trail keeps its records.
    Forget {
        /// The user, as 'DOMAIN\NAME', NAME@DOMAIN or a SID. You can leave out the domain for staff and for
        /// people from the directory, if only one user has the name.
        name: String,
        /// List the affected computers without changing anything.
        #[arg(long)]
        dry_run: bool,
    },
    /// Offboard a user who has left. Their computers are unassigned, and a new account can reuse the name.
    #[command(visible_alias = "offboard")]
    Release {
        /// The user, as 'DOMAIN\NAME', NAME@DOMAIN or a SID. You can leave out the domain for staff and for
        /// people from the directory, if only one user has the name.
        name: String,
        /// Keep the user's computers assigned, because the same person is returning with a new account.
        #[arg(long)]
        keep_machines: bool,
    },
    /// Show the names, the account and the computers of a user.
    Show {
        /// The user, as 'DOMAIN\NAME', NAME@DOMAIN or a SID. You can leave out the domain if only one user
        /// has the name.
        name: String,
    },
}

impl PersonCommand {
    pub(super) async fn run(self, global: &Global, printer: Printer) -> Result<(), Failure> {
        match self {
            Self::Host(host) => host.run(global, printer).await,
            Self::Forget { name, dry_run } => {
                let (client, name) = (&global.client()?, &name);
                check_leaver(client, name).await?;
                steps::run(
                    |after| async move { client.forget_person(name, &after, dry_run).await },
                    dry_run,
                    printer,
                )
                .await
            }
            Self::Release { name, keep_machines } => {
                let client = global.client()?;
                check_leaver(&client, &name).await?;
                let left = client.release_person(&name, keep_machines).await?;
                let machines = if keep_machines {
                    "its computers stay assigned to it"
                } else if !left.assignments.is_empty() {
                    "only the computers of a newer account with another SID stay assigned to it"
                } else {
                    "its computers are unassigned. To assign computers to a new user of this name, run \
                     `strongroom machine user add`"
                };
                printer.result(&left, || {
                    format!("the name {} is free for another account, and {machines}", left.name)
                })
            }
            Self::Show { name } => {
                let client = global.client()?;
                let name = person_name(&client, name, printer).await?;
                let person = client.show_person(&name).await?;
                printer.result(&person, || text(&person))
            }
        }
    }
}

fn text(person: &PersonFacts) -> String {
    let account = match person.bound_at_ms {
        Some(at) => facts(&[
            ("account", person.subject.clone()),
            ("acts as", person.acts_as.clone()),
            ("linked", day(at)),
        ]),
        None => format!("{} has not signed in at the identity provider", person.name),
    };
    let disabled = person.disabled_at_ms.map_or_else(String::new, |at| {
        format!("the import of {} marked this account as disabled or expired: it gets no keys\n\n", day(at))
    });
    let row = |name: &NameFacts| {
        vec![
            name.name.clone(),
            cell(Some(&name.source).filter(|source| !source.is_empty())),
            cell(name.until_ms.map(day)),
        ]
    };
    let names = table(&["NAME", "SOURCE", "REPLACED"], &[], person.names.iter().map(row).collect());
    let more = if person.truncated { "\nthere are more computers" } else { "" };
    format!(
        "{disabled}{account}\n\n{names}\n\n{}{more}",
        assignments(&person.assignments, "MACHINE", |own| &own.machine)
    )
}
