//! The search finds what callers say, and tells no role more than it may know.

use strongroom_domain::callers::must_name_user;
use strongroom_domain::callers::scope::Scope;
use strongroom_domain::computers::scope::Members;
use strongroom_domain::naming::split_records::SplitRecord;
use strongroom_domain::policy;
use strongroom_domain::search::summary::NoKey;
use strongroom_domain::search::{FoundBy, FoundMachine, SearchResult, search};

use super::*;

const ANNA: &str = r"CORP\anna.schmidt";
const LONDON: &str = "LON-LT-0001";
const MAC: &str = "C02XBOARD001";
/// Their ids begin with `655fc934` and `7a10be22`.
const ANNAS_KEY: u128 = (0x655f_c934 << 96) + 1;
const BENS_KEY: u128 = (0x7a10_be22 << 96) + 2;

/// Anna's laptop, and Ben's Mac, whose id is its serial number.
fn office() -> Fleet {
    let mut fleet = Fleet::new();
    fleet.escrow_as(LONDON, 1, ANNAS_KEY, ANNA);
    fleet.sign_ins(&named(LONDON), &[ANNA], &[ANNAS_KEY]);
    fleet.label(&named(LONDON), LONDON, "", "5CG1234XYZ");
    fleet.escrow_as(MAC, 2, BENS_KEY, BEN);
    fleet.on_enough_days(|fleet| fleet.rename(&named(MAC), "CEO-MacBook", &[BEN], &[BENS_KEY]));
    fleet
}

fn advanced() -> Identity {
    identity(Role::HelpdeskAdvanced, "lead")
}

fn ids(machines: &[FoundMachine]) -> Vec<&str> {
    machines.iter().map(|machine| machine.id.as_str()).collect()
}

impl Fleet {
    /// Escrows secret number `secret` with the id `key`.
    fn escrow_as(&mut self, machine: &str, secret: u128, key: u128, owner: &str) {
        let escrow = Escrow { key_id: key_id(key), ..self.key(machine, "", secret, Some(owner)) };
        self.run(&named(machine), Action::Escrow(escrow));
    }

    /// Searches as a node does: its census has the machines of all groups.
    fn search_in(&self, groups: &[&str], by: &Identity, text: &str) -> SearchResult {
        let (state, census) = (&self.replica.state, self.census());
        let policy = policy::policy(state).unwrap();
        let members: Members = Scope::new(groups).unwrap().members(&policy);
        let query = Query {
            names_asked_only: must_name_user(by.role),
            seen_by: by.user(),
            domains: policy.domains,
            ..Query::default()
        };
        search(&members.over(state), &census, &text.parse().unwrap(), &query, self.now).unwrap()
    }

    fn search_as(&self, by: &Identity, text: &str) -> SearchResult {
        self.search_in(&[], by, text)
    }

    #[track_caller]
    fn only_match(&self, text: &str) -> FoundMachine {
        let mut found = self.search_as(&advanced(), text);
        assert!(found.machines.len() == 1 && found.suggestions.is_empty(), "{text}: {found:?}");
        assert!(!found.truncated && !found.indexing, "{text}");
        found.machines.remove(0)
    }
}

#[test]
fn whatever_a_caller_says_finds_the_computer() {
    let fleet = office();
    let in_braces = format!("{{{}}}", key_id(ANNAS_KEY));
    for (machine, found_by, texts) in [
        (LONDON, FoundBy::KeyId, &["655FC934", in_braces.as_str()][..]),
        (LONDON, FoundBy::Name, &[LONDON, "LON LT 0001", "LT-0001", "LON-LT-000", "LONLT0001", "0001"][..]),
        (LONDON, FoundBy::Name, &["lon-lt-0001.corp.example", "5CG1234XYZ", "234xyz"][..]),
        (LONDON, FoundBy::User, &[ANNA, "anna.schmidt", "schmidt", "Anna Schmidt", "Schmidt, Anna"][..]),
        (MAC, FoundBy::Name, &[MAC, "CEO-MacBook", "macbook", "ARD001"][..]),
    ] {
        for text in texts {
            let found = fleet.only_match(text);
            assert_eq!(
                (found.id.as_str(), found.found_by, found.keys.len()),
                (machine, found_by, 1),
                "{text}"
            );
        }
    }
    assert_eq!(fleet.only_match("ARD001").summary.description.name, "CEO-MacBook");
}

#[test]
fn a_computer_is_found_by_the_beginning_of_its_name_however_short() {
    let mut fleet = office();
    fleet.escrow_as("PC-0001", 3, 3, BEN);
    fleet.escrow_as("PC-0002", 4, 4, BEN);
    fleet.escrow_as("OLD-PC", 5, 5, BEN);
    for by in [advanced(), identity(Role::Helpdesk, "desk")] {
        for text in ["P", "pc", "PC-", "PC-0"] {
            assert_eq!(ids(&fleet.search_as(&by, text).machines), ["PC-0001", "PC-0002"], "{text}");
        }
    }
    assert_eq!(fleet.only_match("ce").found_as, "CEO-MacBook");
}

#[test]
fn one_wrong_character_of_a_key_id_is_a_suggestion_and_no_match() {
    let fleet = office();
    for text in ["655FC984", "655FC943", "655FC93X"] {
        let found = fleet.search_as(&advanced(), text);
        assert_eq!((ids(&found.machines), ids(&found.suggestions)), (vec![], vec![LONDON]), "{text}");
    }
    assert_eq!(fleet.search_as(&advanced(), "655FC888"), SearchResult::default());
}

#[test]
fn a_known_computer_says_why_it_has_no_key() {
    let mut fleet = office();
    fleet.import_users("SILENT", &[ADA]);
    fleet.report(&named("LOCKED"), &[], &[7]);
    let plain = serde_json::json!({
        "machine": "PLAIN", "at": fleet.now.to_string(), "policy": {"enforcement": "enforced"},
        "volumes": [{"volume": "C:", "kind": "os", "protection": "off", "conversion": "decrypted"}],
    });
    let plain = MachineReport::from_json(&plain.to_string()).unwrap();
    fleet.run(&named("PLAIN"), Action::ReportCompliance(vec![plain]));
    for (machine, reason) in
        [("SILENT", NoKey::NoReport), ("LOCKED", NoKey::NotStored), ("PLAIN", NoKey::NotEncrypted)]
    {
        assert_eq!(fleet.only_match(machine).no_key, Some(reason), "{machine}");
    }

    assert!(fleet.only_match(LONDON).summary.volumes_without_key.is_empty());
    fleet.report(&named(LONDON), &[ANNA], &[8]);
    let found = fleet.only_match(LONDON);
    assert_eq!((found.no_key, found.summary.volumes_without_key.len()), (None, 1));
}

#[test]
fn the_plain_help_desk_learns_nothing_from_parts_of_user_names() {
    let (fleet, desk) = (office(), identity(Role::Helpdesk, "desk"));
    for text in ["schmidt", "anna", "anna.schmid", r"CORP\anna", r"LAB\anna.schmidt"] {
        assert_eq!(fleet.search_as(&desk, text), SearchResult::default(), "{text}");
    }
    for text in [ANNA, "anna.schmidt", "Anna Schmidt"] {
        assert_eq!(ids(&fleet.search_as(&desk, text).machines), [LONDON], "{text}");
    }
    for text in ["LT-0001", "655FC934", "655FC984"] {
        let answer = format!("{:?}", fleet.search_as(&desk, text));
        assert!(answer.contains(LONDON) && !answer.contains("schmidt"), "{answer}");
    }
}

#[test]
fn an_end_user_finds_and_is_suggested_only_own_keys() {
    let (mut fleet, anna) = (office(), identity(Role::SelfService, "CORP/anna.schmidt"));
    fleet.report(&named(LONDON), &[ANNA, r"CORP\technician"], &[ANNAS_KEY]);
    for text in ["655FC934", "LT-0001", "schmidt"] {
        let found = fleet.search_as(&anna, text);
        assert_eq!(ids(&found.machines), [LONDON], "{text}");
        assert!(!format!("{found:?}").contains("technician"), "{found:?}");
    }
    assert_eq!(ids(&fleet.search_as(&anna, "655FC984").suggestions), [LONDON]);
    for text in ["7A10BE22", "7A10BE23", MAC, "macbook", BEN, "technician"] {
        assert_eq!(fleet.search_as(&anna, text), SearchResult::default(), "{text}");
    }
}

#[test]
fn a_user_who_has_lapsed_is_not_found() {
    let mut fleet = office();
    fleet.wait(1);
    fleet.report(&named(LONDON), &[ADA], &[ANNAS_KEY]);
    assert_eq!(fleet.only_match("schmidt").id.as_str(), LONDON);
    fleet.sign_ins(&named(LONDON), &[ADA], &[ANNAS_KEY]);
    for text in [ANNA, "schmidt"] {
        assert_eq!(fleet.search_as(&advanced(), text), SearchResult::default(), "{text}");
    }
    let anna = identity(Role::SelfService, "CORP/anna.schmidt");
    for text in [LONDON, "655FC934", "655FC984"] {
        assert_eq!(fleet.search_as(&anna, text), SearchResult::default(), "{text}");
    }
}

#[test]
fn a_limited_desk_gets_neither_matches_nor_suggestions_of_other_groups() {
    let mut fleet = office();
    fleet.set_policy(r#"{"groups": {"london": ["LON-*"]}}"#);
    let limited = |text: &str| fleet.search_in(&["london"], &advanced(), text);
    for text in ["001", "655FC934", "schmidt"] {
        assert_eq!(ids(&limited(text).machines), [LONDON], "{text}");
    }
    assert_eq!(ids(&limited("655FC984").suggestions), [LONDON]);
    for text in ["7A10BE22", "7A10BE23", MAC, "CEO-MacBook", "macbook", BEN, "ben"] {
        assert_ne!(fleet.search_as(&advanced(), text), SearchResult::default(), "{text}");
        assert_eq!(limited(text), SearchResult::default(), "{text}");
    }
}

#[test]
fn a_renamed_computer_is_found_before_the_record_that_an_import_has_made_for_its_new_name() {
    let mut fleet = office();
    let pair = |fleet: &Fleet, machine| SplitRecord::find(&fleet.replica.state, &id(machine)).unwrap();
    fleet.rename(&named(LONDON), "PAR-0142", &[ANNA], &[ANNAS_KEY]);
    assert_eq!(pair(&fleet, LONDON), None);
    let new = "PAR-0142.corp.example";
    fleet.import_users(new, &[BEN]);
    let split = Some(SplitRecord { old: id(LONDON), new: id(new) });
    assert_eq!([pair(&fleet, LONDON), pair(&fleet, new)], [split.clone(), split]);
    for text in ["par-0142", new] {
        assert_eq!(ids(&fleet.search_as(&advanced(), text).machines), [LONDON, new], "{text}");
    }
    assert_eq!(fleet.keys_for(BEN, [ANNAS_KEY]), [0_u128; 0], "a reported name gives no right");

    // A record with other keys, or with an agent of its own, is another computer.
    fleet.import("PC-OLD", &[(7, Some(BEN), None)]);
    fleet.rename(&named(MAC), "PC-OLD", &[BEN], &[BENS_KEY]);
    assert_eq!(pair(&fleet, MAC), None);
    assert_eq!(ids(&fleet.search_as(&advanced(), "PC-OLD").machines), ["PC-OLD", MAC]);
    fleet.report(&named(new), &[BEN], &[]);
    assert_eq!([pair(&fleet, LONDON), pair(&fleet, new)], [None, None]);
}
