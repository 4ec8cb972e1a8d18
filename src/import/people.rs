//! A table of people: each row has the names of one person, as `Get-ADUser` and Entra export them. Other columns are
//! skipped. A mail address is not read as a name: in most directories it is no way to sign in.

use std::collections::HashSet;
use std::io::Read;

use strongroom_domain::access::people::STATED_NAMES_MAX;
use strongroom_domain::values::ids::{Invalid, UserName};
use strongroom_domain::values::typed::letters;

use super::ImportError;
use super::csv::{RecordReader, find_header, names};
use super::table::{FIELD, RowValues, text};

/// The columns with names, without case and punctuation. The first name of a row says who is meant.
#[rustfmt::skip]
const NAME_COLUMNS: [&str; 17] = [
    "userprincipalname", "upn", "user", "person", "account", "windowsname", "samaccountname",
    "onpremisessamaccountname", "username", "sid", "objectsid", "securityidentifier", "onpremisessecurityidentifier",
    "azureadname", "othernames", "names", "aliases",
];
/// The columns with the domain of names that have none.
const DOMAIN_COLUMNS: [&str; 3] = ["domain", "netbiosname", "netbiosdomain"];

/// The rows of a table of people, each with its line.
pub struct PeopleRows<R> {
    records: RecordReader<R>,
    delimiter: u8,
    values: RowValues,
    /// The places of the columns with names, and what they are called.
    columns: Vec<(usize, &'static str)>,
    domain_column: Option<usize>,
    default_domain: Option<String>,
}

impl<R: Read> PeopleRows<R> {
    /// Reads the header. `default_domain` is for names without one.
    ///
    /// # Errors
    /// [`ImportError::Header`] if no column has names.
    pub fn new(source: R, default_domain: Option<String>) -> Result<Self, ImportError> {
        let (mut records, mut values) = (RecordReader::new(source), RowValues::new());
        let ((columns, domain_column), delimiter) = find_header(&mut records, &mut values, |values| {
            let header: Vec<String> = names(values)?.into_iter().map(letters).collect();
            let place = |known: &str| header.iter().position(|name| name == known);
            let columns: Vec<_> =
                NAME_COLUMNS.into_iter().filter_map(|known| Some((place(known)?, known))).collect();
            if columns.is_empty() {
                return Err(Invalid::new(
                    "header",
                    "columns such as UserPrincipalName, SamAccountName, SID or other_names",
                ));
            }
            Ok((columns, DOMAIN_COLUMNS.into_iter().find_map(place)))
        })?;
        Ok(Self { records, delimiter, values, columns, domain_column, default_domain })
    }

    fn row(&self) -> Result<Vec<UserName>, Invalid> {
        let (expected, found) = (self.records.columns, self.values.ends.len());
        if (expected..found).any(|place| !self.values.at(place).trim_ascii().is_empty()) {
            return Err(Invalid::new(
                FIELD,
                format!("{expected} values, as many as there are columns, not {found}"),
            ));
        }
        let stated = self.domain_column.map(|place| self.text(place, "domain")).transpose()?;
        let domain = stated.filter(|domain| !domain.is_empty()).or(self.default_domain.as_deref());
        let (mut names, mut known) = (Vec::new(), HashSet::new());
        for &(place, column) in &self.columns {
            let domain = if column == "azureadname" { Some("AzureAD") } else { domain };
            for text in self.text(place, column)?.split(';').filter(|text| !text.trim().is_empty()) {
                let name = UserName::typed(text, domain).map_err(|invalid| {
                    Invalid::new(
                        column,
                        format!("{}; --default-domain is for a name alone", invalid.expected),
                    )
                })?;
                if known.insert(name.folded()) {
                    names.push(name);
                }
            }
        }
        if !(1..=STATED_NAMES_MAX).contains(&names.len()) {
            return Err(Invalid::new(FIELD, format!("1 to {STATED_NAMES_MAX} names, not {}", names.len())));
        }
        Ok(names)
    }

    fn text(&self, place: usize, field: &str) -> Result<&str, Invalid> {
        // A spreadsheet omits empty values at the end.
        let bytes = if place < self.values.ends.len() { self.values.at(place) } else { &[] };
        text(bytes, field)
    }
}

impl<R: Read> Iterator for PeopleRows<R> {
    type Item = Result<(u64, Result<Vec<UserName>, Invalid>), ImportError>;

    fn next(&mut self) -> Option<Self::Item> {
        loop {
            match self.records.next(&mut self.values, self.delimiter).transpose()? {
                Ok((_, Ok(()))) if self.values.is_decoration() => {}
                record => return Some(record.map(|(line, split)| (line, split.and_then(|()| self.row())))),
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
