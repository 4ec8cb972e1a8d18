use super::Purpose::{Change, Reveal};
use super::TargetColumn::{Device, User};
use super::*;

fn rows(text: &str, purpose: Purpose) -> Vec<String> {
    let row = |own: &ListedComputer| format!("{} {} {}", own.place, own.name, own.target);
    let list = ComputerList::read(text, purpose).unwrap();
    list.computers.iter().map(|own| row(own).trim_end().to_owned()).collect()
}

fn fault(text: &str, column: Option<TargetColumn>) -> Fault {
    ComputerList::read(text, Change(column)).unwrap_err()
}

#[test]
fn a_file_is_a_list_of_names_or_a_table() {
    let rows = |text| rows(text, Change(None));
    assert_eq!(rows("PC-1\r\n\r\n# sold\r\n\"PC-2\"\r\n"), ["line 1 PC-1", "line 4 PC-2"]);
    assert_eq!(
        rows("ComputerName;Domain\nPC-1;corp.example\nPC-2;\n"),
        ["line 2 PC-1.corp.example", "line 3 PC-2"]
    );
    assert_eq!(rows("Name\n----\nPC-1\n(1 rows affected)\n"), ["line 3 PC-1"]);
    assert_eq!(rows(r"PC-1,CORP\ada"), ["line 1 PC-1"]);
    assert_eq!(
        rows("DistinguishedName\n\"CN=PC-1,OU=Berlin,DC=corp,DC=example\""),
        ["line 2 PC-1.corp.example"]
    );
    assert_eq!(
        rows("Name,Serial Number\nAda's MacBook,C02X1\n,C02X2\nPC-3,SN3"),
        ["line 2 C02X1", "line 3 C02X2", "line 4 PC-3"]
    );
    assert_eq!(fault("PC-1\nPC/2\n", None).place, Place::Line(2));
}

#[test]
fn only_the_column_of_names_matters() {
    for text in [
        "Name,Enabled,LastLogonDate\nPC-1,True,3/14/2026 9:00:00 AM\nPC-2,perhaps,\n",
        "Room,Device\n2.14,PC-1\n\"a \"\"b\"\", and\nc\",PC-2\n",
        "Model;Computer name;Key ID\n14\" laptop;PC-1;3435A8B3\n15\" laptop;PC-2;\n",
        "Textbox1\nA report\n\nDetails_Table0_User_Name0,Details_Table0_Netbios_Name0\nada,PC-1\nben,PC-2\n",
        "Stale computers,,\nId,DeviceId,DisplayName\n1,2,PC-1\nId,DeviceId,DisplayName\n3,4,PC-2\n",
        "Name,Host\nPC-1,HV-1\nPC-2,HV-1\n",
    ] {
        for purpose in [Reveal, Change(None)] {
            assert_eq!(ComputerList::read(text, purpose).unwrap().names(), ["PC-1", "PC-2"], "{text}");
        }
    }
}

#[test]
fn a_reveal_skips_what_a_change_refuses() {
    let with_gap = "Computer name,Caller\nPC-1,Ada\n,Ben\n";
    let list = ComputerList::read(with_gap, Reveal).unwrap();
    assert_eq!(list.names(), ["PC-1"]);
    assert_eq!(list.skipped[0].to_string(), "line 3: the computer name is missing");
    assert_eq!(fault(with_gap, None).place, Place::Line(3));
    let without_header = "PC-1,PC-2\nPC-3,Workstation\n";
    assert_eq!(
        ComputerList::read(without_header, Reveal).unwrap().names(),
        ["PC-1", "PC-2", "PC-3", "Workstation"]
    );
    assert!(fault(without_header, None).to_string().contains("heading \"Computer name\""));
    assert_eq!(fault("PC-OLD,PC-NEW", None).place, Place::Line(1));
}

#[test]
fn a_list_is_refused_at_the_first_row_beyond_the_limit() {
    let text = String::from_iter((0..LISTED_MAX + 10).map(|number| format!("PC-{number}\n")));
    assert_eq!(ComputerList::read(&text, Reveal).unwrap_err().place, Place::Line(LISTED_MAX + 1));
}

#[test]
fn a_list_of_users_reads_the_same_with_any_separator_and_line_end() {
    for table in [
        "<PC-1>,<CORP\\ada>\n\n<PC-2>,<ben@corp.example>,\n,\n<PC-1>,<corp\\ADA>",
        "<Name>,<User>\n<PC-1>,<CORP\\ada>\n<PC-2>,<ben@corp.example>\n",
        "#TYPE Row\n<UPN>,<Room>,<Computer Name>\n<CORP\\ada>,,<PC-1>\n\n<ben@corp.example>,<7>,<PC-2>\n",
        "sep=,\n<machine>,<note>,<user>\n<PC-1>,\"a, b\",<CORP\\ada>\n<PC-2>,,<ben@corp.example>\n",
    ] {
        for (separator, quote, end) in [(",", "", "\n"), (";", "\"", "\r\n"), ("\t", "", "\r")] {
            let text = table.replace(',', separator).replace(['<', '>'], quote).replace('\n', end);
            let list = ComputerList::read(&text, Change(Some(User))).unwrap();
            let rows =
                Vec::from_iter(list.computers.iter().map(|own| (own.name.as_str(), own.target.as_str())));
            assert_eq!(rows, [("PC-1", r"CORP\ada"), ("PC-2", r"corp.example\ben")], "{text}");
        }
    }
}

#[test]
fn a_row_without_exactly_one_whole_user_is_refused() {
    let several = ["PC-2,a@b.example;c@b.example", r"PC-2,CORP\ben,CORP\cy", "PC-2,\"CORP\\ben\nCORP\\cy\""];
    for row in ["PC-2", "PC-2,", "PC-2,ben"].into_iter().chain(several) {
        for header in ["machine,user", "# no header"] {
            let text = format!("{header}\nPC-1,CORP\\ada\n{row}\n");
            assert_eq!(fault(&text, Some(User)).place, Place::Line(3), "{text}");
        }
    }
}

#[test]
fn a_row_may_name_a_device() {
    let (rows, expected) = (|text| rows(text, Change(Some(Device))), ["line 2 PC-1 0a1b2c3d", "line 3 PC-2"]);
    assert_eq!(rows("\nPC-1;0a1b2c3d\nPC-2\n"), expected);
    assert_eq!(rows("Device ID,machine\n=\"0a1b2c3d\",PC-1\n,PC-2\n"), expected);
    for text in ["name,device\nSN1001X,0a1b2c3d", "serial,device\nSN1001X,0a1b2c3d"] {
        assert_eq!(rows(text), ["line 2 SN1001X 0a1b2c3d"]);
    }
    assert_eq!(rows("machine,model\nPC-1,X13\n"), ["line 2 PC-1"]);
    assert_eq!(rows("Device,Room\nPC-1,2.14\n"), ["line 2 PC-1"]);
    let unnamed = "machine,stolen laptop\nPC-1,0a1b2c3d-0000-4000-8000-000000000001\n";
    assert_eq!(fault(unnamed, Some(Device)).place, Place::Line(2));
}

#[test]
fn our_json_output_is_a_list() {
    let lapsed = r#"{"assignments": [{"machine": "PC-1", "user": "CORP\\ada"}]}"#;
    assert_eq!(rows(lapsed, Change(Some(User))), [r"entry 1 PC-1 CORP\ada"]);
    assert_eq!(rows(r#"[{"Machine": "PC-1", "users": []}]"#, Change(Some(Device))), ["entry 1 PC-1"]);
    let shown = lapsed.replacen('{', r#"{"machine": "PC-1", "#, 1);
    assert_eq!(fault(&shown, Some(User)).place, Place::Entry(1));
    let report = r#"{"header": {}}
        {"row": {"machine": "PC-1", "users": ["CORP\\ada"]}}
        {"totals": {"machines": 1}}"#;
    assert_eq!(rows(report, Change(Some(User))), [r"entry 1 PC-1 CORP\ada"]);
}
