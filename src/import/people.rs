//! A table of people: each row has the names of one person, as `Get-ADUser` and Entra export them. Other columns are
//! skipped, except those that say whether the account is disabled or expired. A mail address is not read as a name: in most directories it is no way to sign in.

use std::collections::{HashMap, HashSet};
use std::io::Read;

use strongroom_domain::people::accounts::AccountStatus;
use strongroom_domain::people::person::STATED_NAMES_MAX;
use strongroom_values::ids::{Invalid, Timestamp, UserName};
use strongroom_values::tally::DAY_MS;
use strongroom_values::times::DateOrder;
use strongroom_values::typed::{letters, lower};

use super::csv::{RecordReader, find_header, names};
use super::dropped::DroppedFields;
use super::table::{FIELD, RowValues, text};
use super::{ImportError, SourceNotes};

/// The columns with names, without case and punctuation. The first name of a row says who is meant.
#[rustfmt::skip]
const NAME_COLUMNS: [&str; 17] = [
    "userprincipalname", "upn", "user", "person", "account", "windowsname", "samaccountname",
    "onpremisessamaccountname", "username", "sid", "objectsid", "securityidentifier", "onpremisessecurityidentifier",
    "azureadname", "othernames", "names", "aliases",
];
/// The columns with the domain of names that have none.
const DOMAIN_COLUMNS: [&str; 3] = ["domain", "netbiosname", "netbiosdomain"];
/// The column in which Entra has the DNS name of a synchronised user's domain.
const SYNCED_DOMAIN_COLUMN: &str = "onpremisesdomainname";
/// The columns that say whether the account is disabled.
const STATE_COLUMNS: [&str; 8] = [
    "enabled",
    "isenabled",
    "accountenabled",
    "disabled",
    "isdisabled",
    "accountdisabled",
    "useraccountcontrol",
    "accountstatus",
];
/// The columns with the time at which the account expires.
const EXPIRY_COLUMNS: [&str; 2] = ["accountexpires", "accountexpirationdate"];
/// How those say that it never does.
const NEVER: [&str; 4] = ["", "0", "9223372036854775807", "never"];
/// Most rows that are compared with each other.
const COMPARED_MAX: usize = 500_000;

/// A row with its line.
pub type PersonRow = (u64, Result<Vec<UserName>, Invalid>);
/// A row, and what it says about its account.
pub type AccountRow = (PersonRow, Result<AccountStatus, Invalid>);

/// The rows of a table of people, each with its line.
pub struct PeopleRows<R> {
    records: RecordReader<R>,
    delimiter: u8,
    values: RowValues,
    /// The places of the columns with names, and what they are called.
    columns: Vec<(usize, &'static str)>,
    /// The same for the columns with the state of the account.
    states: Vec<(usize, &'static str)>,
    domain_column: Option<usize>,
    synced_domain_column: Option<usize>,
    default_domain: Option<String>,
    ignored: DroppedFields,
}

impl<R: Read> PeopleRows<R> {
    /// Reads the header. `default_domain` is for names without one.
    ///
    /// # Errors
    /// [`ImportError::Header`] if no column has names.
    pub fn new(source: R, default_domain: Option<String>) -> Result<Self, ImportError> {
        let (mut records, mut values) = (RecordReader::new(source), RowValues::new());
        let (header, delimiter) = find_header(&mut records, &mut values, |values| {
            let header: Vec<String> = names(values)?.into_iter().map(letters).collect();
            let place = |known: &str| header.iter().position(|name| name == known);
            let columns: Vec<_> =
                NAME_COLUMNS.into_iter().filter_map(|known| Some((place(known)?, known))).collect();
            if columns.is_empty() {
                return Err(Invalid::new(
                    "header",
                    "No column is recognised as user names. Name the columns UserPrincipalName, \
                     SamAccountName, SID or other_names.",
                ));
            }
            let domains = [DOMAIN_COLUMNS.into_iter().find_map(place), place(SYNCED_DOMAIN_COLUMN)];
            let states = STATE_COLUMNS.into_iter().chain(EXPIRY_COLUMNS);
            let states: Vec<_> = states.filter_map(|known| Some((place(known)?, known))).collect();
            let mut ignored = DroppedFields::default();
            for (place, name) in names(values)?.into_iter().enumerate() {
                if !domains.contains(&Some(place))
                    && columns.iter().chain(&states).all(|(read, _)| *read != place)
                {
                    ignored.add(name);
                }
            }
            Ok((columns, states, domains, ignored))
        })?;
        let (columns, states, [domain_column, synced_domain_column], ignored) = header;
        Ok(Self {
            records,
            delimiter,
            values,
            columns,
            states,
            domain_column,
            synced_domain_column,
            default_domain,
            ignored,
        })
    }

    /// The names of the columns that are not read.
    pub fn ignored_columns(&self) -> &[String] {
        self.ignored.names()
    }

    /// Whether a column says who is disabled.
    pub fn has_state_column(&self) -> bool {
        self.states.iter().any(|(_, column)| STATE_COLUMNS.contains(column))
    }

    /// The next rows, compared with each other; none at the end of the file. If two people claim one name, neither row is
    /// linked. If the rows come from several domains, the default domain stands only for the one that begins with it.
    pub fn next_compared(&mut self, now: Timestamp) -> Result<Vec<AccountRow>, ImportError> {
        let (mut states, mut dates) = (Vec::new(), DateOrder::default());
        let (mut read, mut domains) = (Vec::new(), HashSet::new());
        while read.len() < COMPARED_MAX {
            let Some(row) = self.next().transpose()? else { break };
            let synced = self.synced_domain_column.and_then(|place| self.text(place, "domain").ok());
            // A row with a fault of its own may not be split into values.
            let synced = synced
                .filter(|domain| !domain.is_empty() && !matches!(&row.1, Err(why) if why.field == FIELD));
            domains.extend(synced.map(lower));
            let is_split = !matches!(&row.1, Err(why) if why.field == FIELD);
            states.push(if is_split { self.status(now, &mut dates) } else { Ok(AccountStatus::default()) });
            read.push((row, synced.map(|domain| (lower(domain), self.row(Some(domain))))));
        }
        let default = self.default_domain.as_deref().map(lower);
        let is_alike =
            |domain: &&String| domains.len() == 1 || domain.split('.').next() == default.as_deref();
        let meant = Vec::from_iter(domains.iter().filter(|_| default.is_some()).filter(is_alike));
        let row = |((line, names), synced): (PersonRow, Option<(String, _)>)| {
            (line, synced.filter(|(domain, _)| meant != [domain]).map_or(names, |(_, names)| names))
        };
        let mut rows: Vec<PersonRow> = read.into_iter().map(row).collect();
        // For each name, the first name of the person who claims it; `None` if several do.
        let mut claims: HashMap<String, Option<String>> = HashMap::new();
        for names in rows.iter().filter_map(|(_, names)| names.as_ref().ok()) {
            let person = names[0].folded();
            for name in names {
                let claim = claims.entry(name.folded()).or_insert_with(|| Some(person.clone()));
                claim.take_if(|first| *first != person);
            }
        }
        for (_, row) in &mut rows {
            let shared = row.iter().flatten().find(|name| claims[&name.folded()].is_none()).cloned();
            if let Some(name) = shared {
                let expected = format!(
                    "The name {name} is also in another row, so neither row is imported. Remove the \
                     duplicate."
                );
                *row = Err(Invalid::new(FIELD, expected));
            }
        }
        Ok(rows.into_iter().zip(states).collect())
    }

    /// What the current row says about its account at the time `now`.
    fn status(&self, now: Timestamp, dates: &mut DateOrder) -> Result<AccountStatus, Invalid> {
        let (mut status, mut unclear) = (AccountStatus::default(), None);
        for &(place, column) in &self.states {
            let value = self.text(place, column);
            let (known, said) = if EXPIRY_COLUMNS.contains(&column) {
                (
                    &mut status.is_expired,
                    value.and_then(|value| is_expired(column, value, now, dates)).map(Some),
                )
            } else {
                (&mut status.is_disabled, value.and_then(|value| is_disabled(column, value)))
            };
            match said {
                Ok(said) => *known = (*known).max(said),
                Err(invalid) => unclear = unclear.or(Some(invalid)),
            }
        }
        // One column is enough to end an account, whatever the others say.
        unclear.filter(|_| !status.has_ended()).map_or(Ok(status), Err)
    }

    /// The names in the current row. Those without a domain get `default_domain`, unless a column states one.
    fn row(&self, default_domain: Option<&str>) -> Result<Vec<UserName>, Invalid> {
        let (expected, found) = (self.records.columns, self.values.ends.len());
        if (expected..found).any(|place| !self.values.at(place).trim_ascii().is_empty()) {
            return Err(Invalid::new(
                FIELD,
                format!(
                    "The header has {expected} columns, but this row has {found} values. Put values that \
                     contain the separator in quotation marks."
                ),
            ));
        }
        let stated = self.domain_column.map(|place| self.text(place, "domain")).transpose()?;
        let domain = stated.filter(|domain| !domain.is_empty()).or(default_domain);
        let (mut names, mut known) = (Vec::new(), HashSet::new());
        for &(place, column) in &self.columns {
            let domain = if column == "azureadname" { Some("AzureAD") } else { domain };
            for text in self.text(place, column)?.split(';').filter(|text| !text.trim().is_empty()) {
                let name = UserName::typed(text, domain).map_err(|invalid| {
                    Invalid::new(
                        column,
                        format!(
                            "{} If the names have no domain, add --default-domain DOMAIN.",
                            invalid.problem()
                        ),
                    )
                })?;
                if known.insert(name.folded()) {
                    names.push(name);
                }
            }
        }
        if !(1..=STATED_NAMES_MAX).contains(&names.len()) {
            return Err(Invalid::new(
                FIELD,
                format!(
                    "The row has {} user names. Give each user 1 to {STATED_NAMES_MAX} names.",
                    names.len()
                ),
            ));
        }
        Ok(names)
    }

    fn text(&self, place: usize, field: &str) -> Result<&str, Invalid> {
        // A spreadsheet omits empty values at the end.
        let bytes = if place < self.values.ends.len() { self.values.at(place) } else { &[] };
        text(bytes, field)
    }
}

fn is_disabled(column: &str, value: &str) -> Result<Option<bool>, Invalid> {
    let mut notes = SourceNotes::default();
    match letters(value).as_str() {
        "enabled" | "active" => notes.is_retired = Some(false),
        "disabled" | "inactive" => notes.is_retired = Some(true),
        _ => notes.add(column, value),
    }
    if notes.is_retired.is_none() && !value.is_empty() {
        return Err(Invalid::new(
            column,
            "The value does not say whether the account is enabled. Use True or False.",
        ));
    }
    Ok(notes.is_retired)
}

fn is_expired(column: &str, value: &str, now: Timestamp, dates: &mut DateOrder) -> Result<bool, Invalid> {
    if NEVER.contains(&letters(value).as_str()) {
        return Ok(false);
    }
    // Within a year of today, the order of day and month may decide.
    let end = dates.read(value).filter(|end| !end.is_guessed || end.at.0.abs_diff(now.0) > 366 * DAY_MS);
    let unclear = "The date is invalid or ambiguous. Write it as YYYY-MM-DD, such as 2026-03-12.";
    Ok(end.ok_or_else(|| Invalid::new(column, unclear))?.at <= now)
}

impl<R: Read> Iterator for PeopleRows<R> {
    type Item = Result<(u64, Result<Vec<UserName>, Invalid>), ImportError>;

    fn next(&mut self) -> Option<Self::Item> {
        loop {
            match self.records.next(&mut self.values, self.delimiter).transpose()? {
                Ok((_, Ok(()))) if self.values.is_decoration() => {}
                record => {
                    let domain = self.default_domain.as_deref();
                    return Some(record.map(|(line, split)| (line, split.and_then(|()| self.row(domain)))));
                }
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn read(table: &str, domain: Option<&str>) -> Vec<String> {
        let rows = PeopleRows::new(table.as_bytes(), domain.map(str::to_owned)).unwrap();
        let row = |(line, names): (u64, Result<Vec<UserName>, Invalid>)| match names {
            Ok(names) => names.into_iter().map(String::from).collect::<Vec<_>>().join(" "),
            Err(invalid) => format!("line {line}: {}", invalid.field),
        };
        rows.map(Result::unwrap).map(row).collect()
    }

    #[test]
    fn a_row_with_very_many_names_compares_no_name_with_every_other() {
        let [small, large] = [200, 800].map(|count| {
            let table =
                format!("upn,names\nada,{}", (0..count).map(|n| format!("é{n};")).collect::<String>());
            allocation_counter::measure(|| assert_eq!(read(&table, Some("CORP")), ["line 2: row"]))
                .count_total
        });
        assert!(large < 5 * small, "{small} allocations, and {large} for four times the names");
    }

    #[test]
    fn two_people_who_claim_one_name_get_neither() {
        let compared = |rows: &str| {
            let table = format!("upn,onPremisesSamAccountName,onPremisesDomainName,Room\n{rows}");
            let mut rows = PeopleRows::new(table.as_bytes(), Some("CORP".to_owned())).unwrap();
            assert_eq!(rows.ignored_columns(), ["Room"]);
            let second =
                |((_, names), _): AccountRow| names.map_or("-".to_owned(), |names| names[1].to_string());
            rows.next_compared(Timestamp(0)).unwrap().into_iter().map(second).collect::<Vec<_>>()
        };
        assert_eq!(
            compared("a@x.example,js,,\nb@x.example,js,,\nc@x.example,cy,,\n"),
            ["-", "-", r"CORP\cy"]
        );
        assert_eq!(compared("a@x.example,js,ad.example,\n"), [r"CORP\js"]);
        assert_eq!(
            compared("a@x.example,js,lab.example,\nb@x.example,js,corp.example,\n"),
            [r"lab.example\js", r"CORP\js"]
        );
    }

    #[test]
    fn a_row_may_say_that_its_account_is_disabled_or_expired() {
        let table = "upn,Enabled,AccountExpirationDate\na@x.example,True,\nb@x.example,False,2030-01-01\n\
                     c@x.example,True,2026-01-31\nd@x.example,,0\ne@x.example,perhaps,\nf@x.example,True,03/12/2026\n\
                     g@x.example,False,03/12/2026\n";
        let mut rows = PeopleRows::new(table.as_bytes(), None).unwrap();
        assert!(rows.ignored_columns().is_empty());
        let rows = rows.next_compared("2026-06-01T00:00:00Z".parse().unwrap()).unwrap();
        let states = Vec::from_iter(rows.into_iter().map(|((_, names), state)| names.and(state).ok()));
        assert_eq!(
            states,
            [
                Some(AccountStatus::ENABLED),
                Some(AccountStatus { is_disabled: Some(true), is_expired: Some(false) }),
                Some(AccountStatus::EXPIRED),
                Some(AccountStatus { is_disabled: None, is_expired: Some(false) }),
                None,
                None,
                Some(AccountStatus::DISABLED)
            ]
        );
    }

    #[test]
    fn a_row_has_the_names_of_one_person() {
        let table = "#TYPE ADUser\nStaff\nSID;Mail;SamAccountName;UserPrincipalName;AzureAD Name\n\
                     S-1-5-21-1-2-3-4;m@corp.example;user1;o'one@corp.example;User One\n\n;;user2\n;m;;;\na;b;c;d;e;f\n";
        let first = r"corp.example\o'one CORP\user1 SID\S-1-5-21-1-2-3-4 AzureAD\User One";
        assert_eq!(read(table, Some("CORP")), [first, r"CORP\user2", "line 7: row", "line 8: row"]);
        assert_eq!(read(table, None)[0], "line 4: samaccountname");
        assert_eq!(
            read("account,domain,other_names\nuser1,LAB,a@b.example;c\n", None),
            [r"LAB\user1 b.example\a LAB\c"]
        );
        assert!(PeopleRows::new("mail,room\n".as_bytes(), None).is_err());
    }
}
