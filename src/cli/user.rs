//! User names on the command line. As in the portal, the domain may be left out if only one known user has the name.

use std::collections::{BTreeMap, BTreeSet};
use std::str::FromStr;

use futures_util::{StreamExt as _, stream};
use strongroom_client::{Client, ClientError};
use strongroom_domain::reports::query::ANY_DOMAIN;
use strongroom_domain::search::FoundBy;
use strongroom_domain::search::term::Term;
use strongroom_protocol::metadata::FIELD_KEY;
use strongroom_protocol::proto::{FoundMachine, SearchRequest};
use strongroom_values::ids::{Invalid, LOCAL_DOMAIN, UserName};
use strongroom_values::typed::lower;

use super::output::wrapped;
use super::usage::listed;
use super::{Exit, Failure, OutputFormat, Printer};

/// Most computers that are compared to find the user with a name.
const COMPUTERS_MAX: u32 = 200;
/// Users that are looked up at once.
const AT_ONCE: usize = 8;
/// Most domains of which a warning names an unknown user.
const DOMAINS_SHOWN_MAX: usize = 5;

/// A user as typed.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) enum UserArgument {
    WithDomain(UserName),
    /// An account name alone.
    Bare(String),
}

impl FromStr for UserArgument {
    type Err = Invalid;

    fn from_str(text: &str) -> Result<Self, Invalid> {
        if let Ok(user) = text.parse() {
            return Ok(Self::WithDomain(user));
        }
        // A search term never holds a part of a recovery key.
        let bare = UserName::typed(text, Some(LOCAL_DOMAIN)).ok().filter(|_| text.parse::<Term>().is_ok());
        bare.map(|user| Self::Bare(user.name().to_owned()))
            .ok_or_else(|| Invalid::new("user", r"a user name such as ada, 'CORP\ada' or ada@corp.example"))
    }
}

impl UserArgument {
    /// The user with the domain, if one was given. A bare name must belong to exactly one current user of a computer.
    pub(super) async fn resolve(
        user: Option<Self>,
        client: &Client,
        printer: Printer,
    ) -> Result<Option<UserName>, Failure> {
        Ok(match user {
            None => None,
            Some(Self::WithDomain(user)) => Some(user),
            Some(Self::Bare(account)) => {
                Some(only_user(users_of_computers(client, &account).await?, printer)?)
            }
        })
    }

    /// As [`UserArgument::resolve`], for the user who is to get a key.
    ///
    /// The search names one match for each computer, so a computer's own name or one of its users can hide a second user with
    /// the same name. A bare name must therefore match a single computer, and match it as a user. A hidden user then has that
    /// very computer.
    pub(super) async fn resolve_caller(
        user: Option<Self>,
        client: &Client,
        printer: Printer,
    ) -> Result<Option<UserName>, Failure> {
        let Some(Self::Bare(account)) = &user else { return Self::resolve(user, client, printer).await };
        let matches = exact_matches(client, account).await?;
        let users = BTreeSet::from_iter(matches.iter().flatten().cloned());
        if users.len() == 1 && matches.len() > 1 {
            return Err(needs_domain(
                "This name matches several computers, so the domain cannot be left out.",
            ));
        }
        only_user(users, printer).map(Some)
    }

    /// The user for a filter on computers. As in the portal, a bare name stands for that name in every domain.
    pub(super) fn as_filter(&self) -> String {
        match self {
            Self::WithDomain(user) => user.to_string(),
            Self::Bare(account) => format!(r"{ANY_DOMAIN}\{account}"),
        }
    }

    /// As [`UserArgument::resolve`], but people from the directory who have no computer count too. The caller's role must be
    /// allowed to read assignments.
    pub(super) async fn resolve_person(self, client: &Client, printer: Printer) -> Result<UserName, Failure> {
        match self {
            Self::WithDomain(user) => Ok(user),
            Self::Bare(account) => only_user(people(client, &account).await?, printer),
        }
    }
}

/// The name to send for `person show`. The node finds staff and people from the directory by a bare
/// name, but not users whom only a computer has reported.
pub(super) async fn person_name(client: &Client, typed: String, printer: Printer) -> Result<String, Failure> {
    let Ok(UserArgument::Bare(account)) = typed.parse() else { return Ok(typed) };
    match client.show_person(&typed).await {
        Err(error) if is_unknown_bare_name(&error) => {
            Ok(only_user(users_of_computers(client, &account).await?, printer)?.into())
        }
        _ => Ok(typed),
    }
}

/// Refuses a bare name for `person release` and `forget`, unless the node knows the one person with that name. The users of
/// computers are not enough: a leaver whose computer is retired is missing among them, and a colleague with the same name would
/// be offboarded instead.
pub(super) async fn check_leaver(client: &Client, typed: &str) -> Result<(), Failure> {
    let Ok(UserArgument::Bare(account)) = typed.parse() else { return Ok(()) };
    let (is_known, users) = match client.show_person(typed).await {
        Ok(_) => (true, people(client, &account).await?),
        Err(error) if is_unknown_bare_name(&error) => (false, users_of_computers(client, &account).await?),
        // The command itself reports the cause.
        Err(_) => return Ok(()),
    };
    let known = names(&users, "and");
    match (is_known, users.len()) {
        (true, ..=1) => Ok(()),
        (false, 0) => Err(needs_domain("No known user has this name, so the domain cannot be left out.")),
        (false, 1) => {
            Err(needs_domain(&format!("This command needs the user's domain. Did you mean {known}?")))
        }
        _ => Err(needs_domain(&format!("Several users have this name: {known}."))),
    }
}

/// A warning if the cluster has never heard of some of `users`, which usually means a mistyped domain or name. It must be
/// asked before they are assigned. If the lookup fails, there is no warning: the assignment itself reports the cause.
pub(super) async fn unknown_warning(client: &Client, users: BTreeSet<UserName>) -> Option<String> {
    let lookups = users.into_iter().filter(|user| user.domain() != LOCAL_DOMAIN).map(|user| async move {
        let answer = client.show_person(&user.to_string()).await;
        matches!(answer, Err(ClientError::NotFound(_))).then_some(user)
    });
    let answers: Vec<_> = stream::iter(lookups).buffered(AT_ONCE).collect().await;
    let unknown: Vec<UserName> = answers.into_iter().flatten().collect();
    let (who, similar) = match unknown.as_slice() {
        [] => return None,
        [only] => (format!("{only} is"), people(client, only.name()).await.unwrap_or_default()),
        all => {
            let by_domain: BTreeMap<_, _> = all.iter().map(|user| (lower(user.domain()), user)).collect();
            let examples = by_domain.into_values().take(DOMAINS_SHOWN_MAX);
            (format!("{} users, such as {}, are", all.len(), names(examples, "and")), BTreeSet::new())
        }
    };
    let advice = if similar.is_empty() {
        "Check the spelling of the domain and the name.".to_owned()
    } else {
        format!("Did you mean {}?", names(&similar, "or"))
    };
    let text =
        wrapped("warning: ", &format!("{who} not known from the directory or from any computer. {advice}"));
    Some(format!("{text}\nhint: `strongroom machine user remove` removes a wrong assignment."))
}

/// The people with this account name, from the directory or from computers.
async fn people(client: &Client, account: &str) -> Result<BTreeSet<UserName>, Failure> {
    let mut users = users_of_computers(client, account).await?;
    match client.show_person(account).await {
        Ok(person) => {
            // One person may have the account name in several spellings of the domain.
            users.retain(|user| person.names.iter().all(|own| lower(&own.name) != user.folded()));
            users.insert(person.name.parse()?);
        }
        Err(ClientError::NotFound(_)) => {}
        Err(error) if is_unknown_bare_name(&error) => {}
        Err(error) => return Err(error.into()),
    }
    Ok(users)
}

/// The node refuses a bare name that nobody has as a `user`, and one that several people have as a `name`.
fn is_unknown_bare_name(error: &ClientError) -> bool {
    let ClientError::Invalid(answer) = error else { return false };
    answer.status.metadata().get(FIELD_KEY).is_some_and(|field| field == "user")
}

/// The current users with this account name, on any computer that the caller may find. The users of the key's own computer
/// must not decide between two people with one name.
async fn users_of_computers(client: &Client, account: &str) -> Result<BTreeSet<UserName>, Failure> {
    Ok(exact_matches(client, account).await?.into_iter().flatten().collect())
}

/// One entry for each computer that `account` matches exactly: its user with that name, or `None` if the computer itself has the
/// name or a key with that ID.
async fn exact_matches(client: &Client, account: &str) -> Result<Vec<Option<UserName>>, Failure> {
    let request = SearchRequest { text: account.to_owned(), limit: COMPUTERS_MAX, ..Default::default() };
    let found = client.search(&request).await?;
    let exact_user = |machine: &FoundMachine| {
        let user: UserName = machine.found_as.parse().ok()?;
        (machine.found_by == FoundBy::User.as_str() && lower(user.name()) == lower(account)).then_some(user)
    };
    // The search lists exact users before partial matches. If it ends among them, another user may follow.
    if found.truncated && found.machines.last().and_then(exact_user).is_some() {
        return Err(needs_domain("Too many computers have a user with this name."));
    }
    let exact = found.machines.iter().filter(|own| own.found_as.is_empty() || exact_user(own).is_some());
    Ok(exact.map(exact_user).collect())
}

fn only_user(users: BTreeSet<UserName>, printer: Printer) -> Result<UserName, Failure> {
    match Vec::from_iter(users).as_slice() {
        [] => Err(needs_domain("No known user has this name, so the domain cannot be left out.")),
        [only] => {
            // Programs expect at most one document on standard error, the failure.
            if printer.format() == OutputFormat::Table {
                printer.note(&format!("The user is {only}."));
            }
            Ok(only.clone())
        }
        several => Err(needs_domain(&format!("Several users have this name: {}.", names(several, "and")))),
    }
}

fn needs_domain(message: &str) -> Failure {
    Failure::new(Exit::Invalid, message).with_hint(
        r"Write NAME@DOMAIN, 'DOMAIN\NAME', or '.\NAME' for a local user. Without the quotes, a shell removes the backslash.",
    )
}

fn names<'a>(users: impl IntoIterator<Item = &'a UserName>, conjunction: &str) -> String {
    listed(&users.into_iter().map(ToString::to_string).collect::<Vec<_>>(), conjunction)
}
