//! A company without agents, what happens to it in a year, and what its systems export.

use std::collections::BTreeSet;

use serde_json::{Value, json};

use crate::common::seeded::Seeded;
use crate::common::{deposit, key};

pub const TECHNICIAN: &str = "tech@corp.example";

/// How the company exports Entra and Intune.
#[derive(Debug, Clone, Copy, PartialEq)]
pub enum Export {
    /// As the manual says: one file, with the primary users.
    OfManual,
    /// One file, without the primary users.
    WithoutPrimaryUsers,
    /// Entra's devices, Intune's devices and the keys, each in a file of its own.
    ThreeFiles,
}

pub struct Person {
    pub account: String,
    pub is_enabled: bool,
    /// An export has shown the name as disabled. The source dates every key before that, so no import ties one to it.
    pub has_left: bool,
}

pub struct Computer {
    pub name: String,
    serial: String,
    pub user: usize,
    /// False if the user cannot count on the exports for a tie, until an officer assigns them.
    pub is_tied: bool,
    /// An officer has assigned the current key, so no import ties it to anybody else.
    is_assigned: bool,
    /// An import does not renew their ties.
    former_users: BTreeSet<usize>,
    pub is_in_use: bool,
    /// Its keys, the current one last, each with those who had the computer while it was current.
    pub keys: Vec<(u64, BTreeSet<usize>)>,
    /// Its objects in Entra, the current one last. A computer that only MBAM knows has none.
    objects: Vec<EntraObject>,
    work_accounts: Vec<EntraObject>,
}

struct EntraObject {
    id: u64,
    name: String,
    month: u64,
    /// A computer that a technician has joined to the domain has none.
    owner: Option<usize>,
    /// Who enrolled it in Intune; `None` for the technician.
    enroller: Option<usize>,
    /// The keys with their months.
    keys: Vec<(u64, u64)>,
}

pub struct Company {
    dice: Seeded,
    export: Export,
    month: u64,
    next_number: u64,
    pub people: Vec<Person>,
    pub computers: Vec<Computer>,
    /// The renamed users, with the names that they have given up.
    free_names: Vec<(usize, String)>,
    /// What has happened, for the message of a failure.
    pub story: Vec<String>,
}

impl Company {
    pub fn new(seed: u64, export: Export, size: usize) -> Self {
        let person = |number| Person { account: format!("user{number}"), is_enabled: true, has_left: false };
        let mut company = Self {
            dice: Seeded::of(seed),
            export,
            month: 0,
            next_number: 0,
            people: (0..size).map(person).collect(),
            computers: Vec::new(),
            free_names: Vec::new(),
            story: Vec::new(),
        };
        for user in 0..size {
            company.buy(format!("PC-{user}"), user);
            let computer = company.computers.last_mut().expect("just bought");
            match company.dice.draw(5) {
                0 => computer.objects.clear(),
                1 => (computer.objects[0].owner, computer.objects[0].enroller) = (None, None),
                _ => {}
            }
            // MBAM's users are only proposals.
            computer.is_tied = computer.objects.last().is_some_and(|object| object.owner.is_some());
        }
        company
    }

    /// One month of changes. Returns the leavers whose names an officer releases, although that is not needed.
    pub fn live_a_month(&mut self) -> Vec<usize> {
        self.month += 1;
        let (mut released, mut touched) = (Vec::new(), BTreeSet::new());
        // A name is given out again only after the night in which it became free.
        let free_names = std::mem::take(&mut self.free_names);
        // The exports have one date for each month, so a computer changes at most once in it.
        let computers = self.computers.len();
        for _ in 0..computers / 4 {
            let [place, other] =
                [computers, self.people.len()].map(|count| self.dice.draw(count as u64) as usize);
            if self.computers[place].is_in_use && self.people[other].is_enabled && touched.insert(place) {
                let (name, user) = (self.computers[place].name.clone(), self.computers[place].user);
                let what = self.change(place, other, &mut released);
                self.story.push(format!(
                    "month {}: {name} of person {user}, with person {other}: {what}",
                    self.month
                ));
            }
        }
        for (former_holder, account) in free_names {
            // An officer would have to release a leaver's name first.
            if self.people[former_holder].is_enabled {
                self.story.push(format!("month {}: a joiner gets the name {account}", self.month));
                let has_left = self.people[former_holder].has_left;
                self.people.push(Person { account, is_enabled: true, has_left });
                let name = format!("PC-N{}", self.number());
                self.buy(name, self.people.len() - 1);
            }
        }
        for person in &mut self.people {
            person.has_left |= !person.is_enabled;
        }
        for computer in &mut self.computers {
            let user = &self.people[computer.user];
            computer.is_tied &= user.is_enabled && (computer.is_assigned || !user.has_left);
        }
        released.retain(|leaver| !self.people[*leaver].is_enabled);
        released
    }

    fn change(&mut self, place: usize, other: usize, released: &mut Vec<usize>) -> &'static str {
        let (user, month, number) = (self.computers[place].user, self.month, self.number());
        let next_user = if self.dice.draw(3) == 0 && self.people[user].is_enabled { user } else { other };
        let (computer, choice) = (&mut self.computers[place], self.dice.draw(10));
        let fresh = |name: &str| EntraObject::new(number, name, month, next_user);
        match (choice, computer.objects.last_mut()) {
            (0 | 1, _) if !self.people[user].is_enabled => {
                self.people[user].is_enabled = true;
                "a rehire"
            }
            (0, _) => {
                self.people[user].is_enabled = false;
                released.extend(number.is_multiple_of(2).then_some(user));
                "a leaver"
            }
            (1 | 2, _)
                if self.people[user].is_enabled && !self.people[user].account.starts_with("married") =>
            {
                let former = std::mem::replace(&mut self.people[user].account, format!("married{number}"));
                self.free_names.push((user, former));
                "a rename"
            }
            (3, _) => {
                let object = EntraObject {
                    keys: Vec::new(),
                    ..EntraObject::new(number, &computer.name, month, other)
                };
                computer.work_accounts.push(object);
                "a work account"
            }
            (4 | 5, Some(object)) => {
                object.owner = Some(other);
                computer.hand_to(other);
                "a hand-over"
            }
            (6 | 7, Some(object)) => {
                if choice == 7 {
                    computer.name = format!("PC-R{number}");
                }
                let keys = [std::mem::take(&mut object.keys), vec![(number, month)]].concat();
                *object = EntraObject { id: object.id, keys, ..fresh(&computer.name) };
                computer.reinstall_for(next_user, number);
                "a reset that keeps Entra's object"
            }
            (8, _) => {
                computer.objects.push(fresh(&computer.name));
                computer.reinstall_for(next_user, number);
                "a reset with a new object"
            }
            // Only a file with both lists tells a new laptop from a reinstalled one at once.
            (9, Some(_)) if self.export != Export::ThreeFiles => {
                computer.is_in_use = false;
                let name = computer.name.clone();
                self.buy(name, next_user);
                "a new laptop with the same name"
            }
            _ => "nothing",
        }
    }

    fn buy(&mut self, name: String, user: usize) {
        let number = self.number();
        self.computers.push(Computer {
            objects: vec![EntraObject::new(number, &name, self.month, user)],
            name,
            serial: format!("SN{number}X"),
            user,
            is_tied: true,
            is_assigned: false,
            former_users: BTreeSet::new(),
            is_in_use: true,
            keys: vec![(number, BTreeSet::from([user]))],
            work_accounts: Vec::new(),
        });
    }

    fn number(&mut self) -> u64 {
        self.next_number += 1;
        self.next_number
    }

    /// The two files of `Export-MbamKeys.ps1`.
    pub fn mbam(&self) -> [String; 2] {
        let mut machines = "machine,domain,users\n".to_owned();
        let mut keys = "machine,domain,kind,key_id,secret,package,created,disclosed\n".to_owned();
        for Computer { name, user, keys: own, .. } in &self.computers {
            machines += &format!("{name},corp.example,CORP\\{}\n", self.people[*user].account);
            let (id, secret) = (key(own[0].0), password(own[0].0));
            keys += &format!("{name},corp.example,bitlocker-password,{id},{secret},,{},0\n", date(0));
        }
        [machines, keys]
    }

    /// As `Get-ADUser` exports them, the newest first.
    pub fn people_table(&self) -> String {
        let row = |(number, Person { account, is_enabled, .. }): (usize, &Person)| {
            format!("{account}@corp.example,{account},S-1-5-21-1-2-3-{},{is_enabled}\n", 1_100 + number)
        };
        "UserPrincipalName,SamAccountName,SID,Enabled\n".to_owned()
            + &String::from_iter(self.people.iter().enumerate().rev().map(row))
    }

    /// Graph's replies, as the files of one night.
    pub fn graph(&self) -> Vec<String> {
        let (mut devices, mut managed, mut keys) = (Vec::new(), Vec::new(), String::new());
        for computer in &self.computers {
            for object in &computer.objects {
                devices.push(self.device(object, "AzureAd", computer.is_in_use));
                for (number, month) in &object.keys {
                    let key = json!({
                        "id": key(*number).to_string(), "createdDateTime": date(*month), "volumeType": "1",
                        "deviceId": object.device_id(), "key": password(*number),
                    });
                    keys += &format!("{key}\n");
                }
            }
            devices
                .extend(computer.work_accounts.iter().map(|object| self.device(object, "Workplace", true)));
            managed
                .extend(computer.objects.last().map(|object| self.managed_device(object, &computer.serial)));
        }
        let files = [
            format!("{}\n", json!({ "value": devices })),
            format!("{}\n", json!({ "value": managed })),
            keys,
        ];
        match self.export {
            // A device's new key is tied only once the source names its user again, so Entra's devices also come last.
            Export::ThreeFiles => [&files[..], &files[..1]].concat(),
            Export::OfManual | Export::WithoutPrimaryUsers => vec![files.concat()],
        }
    }

    fn device(&self, object: &EntraObject, trust_type: &str, is_enabled: bool) -> Value {
        json!({
            "id": format!("0b000000-0000-4000-8000-{:012}", object.id), "deviceId": object.device_id(), "displayName": object.name,
            "accountEnabled": is_enabled, "registrationDateTime": date(object.month), "operatingSystem": "Windows",
            "trustType": trust_type, "registeredOwners": self.users(object.owner),
        })
    }

    fn managed_device(&self, object: &EntraObject, serial: &str) -> Value {
        let mut device = json!({
            "id": format!("0c000000-0000-4000-8000-{:012}", object.id), "azureADDeviceId": object.device_id(),
            "deviceName": object.name, "serialNumber": serial, "enrolledDateTime": date(object.month), "operatingSystem": "Windows",
            "userPrincipalName": object.enroller.map_or(TECHNICIAN.to_owned(), |person| self.upn(person)),
        });
        if self.export == Export::OfManual {
            device["primaryUsers"] = self.users(object.owner);
        }
        device
    }

    fn users(&self, person: Option<usize>) -> Value {
        person.into_iter().map(|person| json!({ "userPrincipalName": self.upn(person) })).collect()
    }

    pub fn upn(&self, person: usize) -> String {
        format!("{}@corp.example", self.people[person].account)
    }
}

impl Computer {
    pub fn current_key(&self) -> u64 {
        self.keys.last().expect("one from the start").0
    }

    /// How an officer names it. A retired laptop may have the same name.
    pub fn label(&self) -> &str {
        if self.objects.is_empty() { &self.name } else { &self.serial }
    }

    pub fn note_assignment(&mut self) {
        (self.is_tied, self.is_assigned) = (true, true);
    }

    fn hand_to(&mut self, user: usize) {
        if user != self.user {
            self.former_users.insert(self.user);
            self.is_tied = !self.is_assigned && !self.former_users.contains(&user);
            self.user = user;
        }
        self.keys.last_mut().expect("one from the start").1.insert(user);
    }

    fn reinstall_for(&mut self, user: usize, key: u64) {
        self.keys.push((key, BTreeSet::new()));
        (self.is_tied, self.is_assigned) = (!self.former_users.contains(&user), false);
        self.hand_to(user);
    }
}

impl EntraObject {
    /// An installation that `user` has enrolled. Its key has the same number.
    fn new(id: u64, name: &str, month: u64, user: usize) -> Self {
        Self {
            id,
            name: name.to_owned(),
            month,
            owner: Some(user),
            enroller: Some(user),
            keys: vec![(id, month)],
        }
    }

    fn device_id(&self) -> String {
        format!("de000000-0000-4000-8000-{:012}", self.id)
    }
}

pub fn password(number: u64) -> String {
    deposit(number).secret.expose_text().expect("a password").to_owned()
}

fn date(month: u64) -> String {
    format!("{}-{:02}-15T08:00:00Z", 2024 + month / 12, month % 12 + 1)
}
