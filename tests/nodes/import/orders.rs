//! Computers that were installed three times, each time for another owner. Tables, Entra and Intune tell parts of that, in any order.
//!
//! Each computer has a seeded story of its own, and each file has the next step of every story.

use std::collections::BTreeSet;

use rand::rngs::Xoshiro256PlusPlus;
use rand::{RngExt as _, SeedableRng as _};

use super::*;

/// One search finds all keys of an owner.
const COMPUTERS: u64 = 300;
const INSTALLATIONS: u64 = 3;
const NEWEST: u64 = INSTALLATIONS - 1;
const FILES: u64 = 6;

/// A record about one installation.
#[derive(Debug, Clone, Copy, PartialEq)]
enum Record {
    /// Its key under the computer's name.
    Table { is_dated: bool },
    /// Its key under its device's id.
    Key,
    /// Its device, with the owner.
    Entra,
    /// The same, with the serial number.
    Intune,
}

struct Story {
    computer: u64,
    files: Vec<Vec<(u64, Record)>>,
}

impl Story {
    /// Adds a step, and returns its lines.
    fn go_on(&mut self, random: &mut Xoshiro256PlusPlus) -> Vec<String> {
        let has_intune = self.computer.is_multiple_of(3);
        let device = if has_intune && random.random() { Record::Intune } else { Record::Entra };
        let records = match random.random_range(0..4) {
            0 => vec![Record::Table { is_dated: random.random() }],
            1 => vec![Record::Key],
            2 => vec![device],
            _ => vec![device, Record::Key],
        };
        let first = random.random_range(0..INSTALLATIONS);
        let installations = (0..INSTALLATIONS).filter(|own| *own == first || random.random_ratio(1, 4));
        let file =
            Vec::from_iter(installations.flat_map(|own| records.iter().map(move |record| (own, *record))));
        let lines = file.iter().map(|(installation, record)| self.line(*installation, *record)).collect();
        self.files.push(file);
        lines
    }

    fn line(&self, installation: u64, record: Record) -> String {
        let (number, name) = (self.number(installation), format!("PC-{}", self.computer));
        let (device, owner) = (format!("de000000-0000-4000-8000-{number:012}"), owner(installation));
        let [enrolled, made] = ["08", "09"].map(|hour| format!("202{installation}-01-01T{hour}:00:00Z"));
        let (id, secret) = (key(number).to_string(), deposit(number).secret);
        let secret = secret.expose_text();
        // No key replaces that of a data drive.
        let (volume, kind) =
            if self.computer.is_multiple_of(2) && installation == 0 { ("D:", "2") } else { ("C:", "1") };
        match record {
            Record::Table { is_dated } => json!({"machine": name, "volume": volume, "key_id": id, "secret": secret,
                "created": is_dated.then_some(made)}),
            Record::Key => json!({"id": id, "deviceId": device, "createdDateTime": made, "volumeType": kind, "key": secret}),
            Record::Entra => json!({"deviceId": device, "displayName": name, "createdDateTime": enrolled,
                "registeredOwners": [{"userPrincipalName": owner}]}),
            Record::Intune if self.has_primary_user() => json!({"azureADDeviceId": device, "deviceName": name,
                "enrolledDateTime": enrolled, "serialNumber": format!("SN{}X", self.computer),
                "userPrincipalName": owner, "primaryUsers": [{"userPrincipalName": owner}]}),
            Record::Intune => json!({"azureADDeviceId": device, "deviceName": name, "enrolledDateTime": enrolled,
                "serialNumber": format!("SN{}X", self.computer), "userPrincipalName": owner}),
        }
        .to_string()
    }

    fn number(&self, installation: u64) -> u64 {
        self.computer * INSTALLATIONS + installation
    }

    fn has(&self, installation: u64, record: Record) -> bool {
        self.files.iter().flatten().any(|own| *own == (installation, record))
    }

    /// Otherwise Intune names the owner only as the person who enrolled the device, which makes no tie.
    fn has_primary_user(&self) -> bool {
        !self.computer.is_multiple_of(9)
    }

    fn names_owner(&self, installation: u64) -> bool {
        self.has(installation, Record::Entra)
            || (self.has_primary_user() && self.has(installation, Record::Intune))
    }

    /// Whether the owner of installation `own` must get the key of installation `of`, or must not. `None` if the files leave it open.
    fn verdict(&self, own: u64, of: u64) -> Option<bool> {
        // Only the device's id joins an owner and a key.
        if own != of || !self.names_owner(own) || !self.has(own, Record::Key) {
            return Some(false);
        }
        // If a former device has the name, and a table has put the key there, an officer may have to merge the two.
        let is_device = |record: &Record| matches!(record, Record::Entra | Record::Intune);
        let first_list = self.files.iter().find(|file| file.iter().any(|(_, record)| is_device(record)));
        let has_name = first_list.is_some_and(|file| file.iter().any(|(listed, _)| *listed == own));
        let is_in_table = [true, false].iter().any(|&is_dated| self.has(of, Record::Table { is_dated }));
        // An undated key that comes later may be that of a newer installation.
        let later_files = self.files.iter().skip_while(|file| !file.contains(&(own, Record::Key)));
        let is_in_doubt = later_files
            .flatten()
            .any(|&(other, record)| other != own && record == (Record::Table { is_dated: false }));
        (own == NEWEST && !is_in_doubt && (has_name || !is_in_table)).then_some(true)
    }
}

fn owner(installation: u64) -> String {
    format!("owner{installation}@corp.example")
}

#[tokio::test(flavor = "multi_thread")]
async fn no_order_of_files_gives_a_key_to_the_owner_of_another_installation() {
    for seed in seeds("import-orders", [0]) {
        let seed = seed.number;
        let (test, mut random) = (one_node().await, Xoshiro256PlusPlus::seed_from_u64(seed));
        let (desk, path) = (test.client("helpdesk-advanced", &[1]), test.dir.path().join("export.json"));
        let mut stories =
            Vec::from_iter((1..=COMPUTERS).map(|computer| Story { computer, files: Vec::new() }));
        for _ in 0..FILES {
            let lines = Vec::from_iter(stories.iter_mut().flat_map(|story| story.go_on(&mut random)));
            std::fs::write(&path, lines.join("\n")).unwrap();
            let output = test.strongroom("importer", &[1], &["import", "json", path.to_str().unwrap()]);
            // A key is rejected if an earlier file has put it under another computer.
            assert!(matches!(output.status.code(), Some(0 | 1)), "{output:?}");
            let mut wrong = Vec::new();
            for own in 0..INSTALLATIONS {
                let request = FindRequest { user: owner(own), limit: 1_000, ..FindRequest::default() };
                let found = BTreeSet::from_iter(
                    desk.find(&request).await.unwrap().keys.into_iter().map(|key| key.key_id),
                );
                for (story, of) in
                    stories.iter().flat_map(|story| (0..INSTALLATIONS).map(move |of| (story, of)))
                {
                    let gets = found.contains(&key(story.number(of)).to_string());
                    if story.verdict(own, of) == Some(!gets) {
                        wrong.push(format!(
                            "PC-{}: owner {own} gets key {of}: {gets}, after {:?}",
                            story.computer, story.files
                        ));
                    }
                }
            }
            assert!(wrong.is_empty(), "seed {seed}\n{}", wrong.join("\n"));
        }
    }
}
