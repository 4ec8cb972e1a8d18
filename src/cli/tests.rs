use clap::error::ErrorKind;
use strongroom_client::EndpointAddress;

use super::usage::{format_in, usage_failure};
use super::*;

fn parse(line: &str) -> Result<Cli, String> {
    let words: Vec<_> =
        std::iter::once("strongroom").chain(line.split_whitespace()).map(OsString::from).collect();
    Cli::try_parse_from(&words).map_err(|error| usage_failure(&error, &words).render(OutputFormat::Table))
}

#[test]
fn the_flags_are_consistent() {
    command().debug_assert();
}

#[test]
fn every_command_of_the_contract_parses() {
    let id = "b0b1c2d3-0000-4000-8000-000000000001";
    for line in [
        "demo",
        "demo --keep",
        "dev --dir D",
        "dev --dir D --nodes 5 --base-port 7420",
        "cert ca --dir ca --cluster acme",
        "init --config F --offline-recipient age1x",
        "init --config F --offline-identity-out O",
        "server --config F",
        "server --config F --check --set listen.api=0.0.0.0:7420 --set zone=east",
        "init --config F --offline-recipient age1x --set zone=east",
        "health",
        "health --admin 127.0.0.1:7432 --wait 60",
        r"escrow --machine M --volume C: --kind generic --user CORP\user1 --secret-file F",
        &format!(
            "escrow --machine M --volume C: --kind luks-recovery --key-id {id} --package-file P --receipt-out R"
        ),
        "find --key-id b0b1c2d3",
        "find --machine M --consistency quorum --min-index 7 --limit 1000",
        r"find --user CORP\user1",
        &format!("recover {id} --reason x"),
        &format!("recover {{{id}}} --reason x --user CORP\\user1"),
        &format!("recover {id} --reason x --escalate"),
        "approval require",
        "approval require off --as-node node.toml",
        "approval list --consistency quorum --as-node",
        &format!("approval show {id} --as-node"),
        &format!("approval reject {id} --as-node"),
        &format!("access approve {id} --as-node"),
        "access unblock ada --as-node",
        &format!("custody {id}"),
        "receipt verify F",
        "receipt verify F --ca ca.crt",
        "status",
        "--endpoints a:1,b:2 --profile P --output json --timeout 5 status",
        "status --endpoints a:1,b:2 --profile P --output json --timeout 5 --zone west",
        "compliance put F",
        "compliance put - --many",
        "compliance get M --as-of 2026-01-31 --consistency quorum --min-index 7",
        "compliance schema",
        "compliance exempt request M --reason x --until 2030-01-31",
        "compliance exempt grant M --until 2030-01-31T12:00:00Z",
        &format!("compliance exempt reject M {id}"),
        "compliance exempt revoke M",
        "compliance exempt list --waiting --limit 5",
        "compliance policy show",
        "compliance policy set F --replaces 2",
        "report enterprise",
        "report enterprise --details --status non-compliant,unknown --sort last_contact --descending --format csv",
        "report computer M --as-of 2026-01-31",
        "report recovery-audit --since 2026-01-01 --until 2026-02-01 --actor desk1 --machine PC-*",
        r"report findings --finding recovery-key-missing --domain CORP --user CORP\user1 --after M --limit 9",
        "report stale --days 60 --format json --at 2026-01-31 --min-index 7",
        "member list",
        "member add host:7421 --learner --dry-run",
        "member add host:7421 --any-voter-count",
        "member promote 4 --dry-run",
        "member demote 4 --any-voter-count",
        "member remove 4 --dry-run --any-voter-count",
        "member replace 3 host:7421 --dry-run",
        "member replace 3 4",
        "member transfer",
        "member transfer 2 --dry-run",
        "keyring status",
        "keyring rotate",
        "key show D --identity F",
        "key show D --identity F --key-id b0b1c2d3 --machine M",
        "key show D --identity F --export E",
        "salvage D --identity F",
        "salvage D --identity F --apply",
        "bench escrow --clients 64 --seconds 10 --output json",
        &format!("bench find --key-id {id} --key-id {id}"),
        &format!("bench recover --key-id {id} --clients 2"),
        "completions bash",
        "man",
    ] {
        assert!(parse(line).is_ok(), "{line}: {:?}", parse(line).err());
    }
}

#[test]
fn an_alias_means_the_same_as_the_main_name() {
    let id = "b0b1c2d3-0000-4000-8000-000000000001";
    for (line, alias, main) in [
        ("install NAME", "--plan", "--dry-run"),
        ("policy set F NAME", "--check", "--dry-run"),
        ("compliance policy set F NAME", "--check", "--dry-run"),
        ("server NAME", "--check", "--dry-run"),
        (&format!("NAME {id} --reason x"), "recover", "reveal"),
        (&format!("bench NAME --key-id {id}"), "recover", "reveal"),
    ] {
        let parsed = |name| format!("{:?}", parse(&line.replace("NAME", name)).unwrap());
        assert_eq!(parsed(alias), parsed(main));
    }
}

#[test]
fn the_words_of_the_portal_are_commands_too() {
    let id = "b0b1c2d3-0000-4000-8000-000000000001";
    for (line, of_portal, own) in [
        (format!("approval NAME {id}").as_str(), "approve", "grant"),
        (&format!("approval NAME {id}"), "deny", "reject"),
        (&format!("access NAME {id}"), "deny", "withdraw"),
        ("compliance NAME M", "exemption approve", "exempt grant"),
        ("compliance exempt NAME M", "deny", "reject"),
        ("compliance exempt NAME M", "end", "revoke"),
        ("NAME M ada", "computer user assign", "machine user add"),
        ("machine user NAME M ada", "unassign", "remove"),
        ("machine NAME M --into N", "join", "merge"),
        ("key NAME 3f1c0d52", "use", "accept"),
        ("NAME ada", "user offboard", "person release"),
        ("NAME ada", "search", "find"),
        ("NAME list", "node", "member"),
        ("NAME list", "enrollment", "enrolment"),
    ] {
        let parsed = |name| format!("{:?}", parse(&line.replace("NAME", name)).unwrap());
        assert_eq!(parsed(of_portal), parsed(own));
    }
}

#[test]
fn the_commands_for_a_node_use_the_installed_configuration_by_default() {
    for line in ["server", "init --offline-recipient age1x", "restore F", "restore", "backup hook freeze"] {
        let parsed = |flag| format!("{:?}", parse(&format!("{line} {flag}")).unwrap());
        assert_eq!(parsed(""), parsed("--config /etc/strongroom/node.toml"));
    }
}

#[test]
fn bad_arguments_get_a_sentence_with_the_mistake_and_the_remedy() {
    for (line, said) in [
        ("escrow --volume C: --kind generic", "`strongroom escrow` also needs --machine."),
        ("escrow --volume C:", "also needs --machine and --kind."),
        (
            "escrow --machine a/b --volume C: --kind generic",
            "The value of --machine is not valid. Expected 1 to",
        ),
        ("escrow --machine M --volume C: --kind nonsense", "--kind is not valid. Expected one of"),
        (
            "escrow --machine M --volume C: --kind generic --key-id 12",
            "--key-id is not valid. Expected a UUID",
        ),
        (
            "escrow --machine M --volume C: --kind generic x",
            "must come from standard input or from --secret-file",
        ),
        (r"find --user CORP\", r"--user is not valid. Expected a user name such as ada, 'CORP\ada'"),
        ("find", "also needs --key-id, --machine, --user or TEXT."),
        ("find --limit 5", "also needs --key-id, --machine, --user or TEXT."),
        ("find --key-id b0b1c2d", "--key-id is not valid. The key ID has 7 characters. Enter the first 8"),
        ("find --machine", "--machine needs a value."),
        ("find --machine M --machine N", "--machine is given more than once."),
        ("find --machin M", "`strongroom find` has no option --machin. Did you mean --machine?"),
        ("find --machine M --limit 1001", "Expected a number from 1 to 1000."),
        ("find --machine M --consistency strong", "Use local or quorum."),
        ("report stale --limit 0", "Expected a number of at least 1."),
        ("recover PC-0142 --reason x", "To list the keys of a computer, use --machine."),
        ("recover b0b1c2d3-0000-4000-8000-000000000001", "`strongroom reveal` also needs --reason."),
        ("reveal 3f1c0d52 --reason locked out", "put quotes around a value with spaces"),
        ("approval grant b0b1c2d3", "Expected the whole ID"),
        ("custody", "also needs KEY_ID."),
        ("member add nonsense", "Expected a host with its peer port"),
        ("member remove", "also needs ID."),
        ("member remove 0", "Expected the ID of a node"),
        ("member promote host:7421", "Expected the ID of a node"),
        ("member replace 3", "also needs NEW."),
        ("member replace 3 nonsense", "NEW is not valid. Expected a host with its peer port"),
        ("member transfer x", "Expected the ID of a node"),
        ("status --endpoints nonsense", "Expected a host with its port, such as host-1:7420"),
        ("status --timeout 0", "Expected a number from 1 to 3600."),
        ("status --timeout 5s", "Expected a positive whole number, without a unit."),
        ("health --admin host-1", "Expected a numeric IP address"),
        ("status --output xml", "Use table or json."),
        ("status --steps=yes", "--steps takes no further value."),
        ("init --config F --offline-recipient a --offline-identity-out b", "with --offline-identity-out."),
        ("key show --identity F", "also needs SOURCE."),
        ("key show D --identity F --key-id b0b1c2d", "Enter the first 8 to 32"),
        ("key show D --identity F --machine M --export E", "cannot be used with --export."),
        ("salvage D --apply", "also needs --identity."),
        ("bench escrow --clients 0", "Expected a number from 1 to 4096."),
        ("server --check node.toml", "hint: `strongroom server --help` shows"),
        ("salvage D --identity F --dry-run --apply", "--dry-run cannot be used with --apply. Remove one"),
        ("policy set F --check --replaces 2", "cannot be used with"),
        ("--output json machine user", "A command is missing after `strongroom machine user`."),
    ] {
        let message = parse(line).err().unwrap_or_default();
        assert!(message.contains(said), "{line}: {message}");
    }
}

#[test]
fn an_unknown_command_gets_the_likely_ones_and_all_choices() {
    for (line, said) in [
        ("nonsense", "`strongroom` has no such command.\nhint: `strongroom --help` lists all commands."),
        ("help nonsense", "`strongroom` has no such command.\n"),
        ("custoddy", "Did you mean `strongroom custody`?"),
        ("nodes list", "Did you mean `strongroom member`?"),
        ("Status", "Did you mean `strongroom status`?"),
        ("retire PC-1", "Did you mean `strongroom machine retire`?"),
        (
            "approve",
            "`strongroom approval grant`, `strongroom access approve` or `strongroom compliance exempt grant`?",
        ),
        ("show PC-1", "`strongroom machine show`"),
        ("machine assign PC-1 ada", "Did you mean `strongroom machine user add`?"),
        ("--profile status member lst", "Did you mean `strongroom member list`?"),
        ("help member lst", "Did you mean `strongroom member list`?"),
        ("import keys.csv", "Did you mean `strongroom import csv FILE`?"),
        ("import Export.LDF", "Did you mean `strongroom import ldif FILE`?"),
        (
            "approval accept",
            "hint: The commands of `strongroom approval` are grant, list, reject, require and show.",
        ),
    ] {
        let message = parse(line).err().unwrap_or_default();
        assert!(message.contains(said), "{line}: {message}");
    }
}

#[test]
fn help_is_a_command_as_well_as_a_flag() {
    let help = |line: &str| {
        let words = std::iter::once("strongroom").chain(line.split_whitespace());
        let error = command().try_get_matches_from(words).expect_err("help is no command to run");
        assert_eq!(error.kind(), ErrorKind::DisplayHelp, "{line}");
        error.render().to_string()
    };
    assert_eq!(help("help"), help("--help"));
    assert_eq!(help("help find"), help("find --help"));
    assert_eq!(help("help member add"), help("member add --help"));
    assert!(help("help server").contains("STRONGROOM_LOG"));
}

#[test]
fn addresses_may_have_spaces_and_a_comma_at_the_end() {
    let expected = ["a:1", "b:1"].map(|address| address.parse::<EndpointAddress>().unwrap());
    for list in ["a:1,b:1", "a:1, b:1", " a:1 , b:1, "] {
        let cli = Cli::try_parse_from(["strongroom", "status", "--endpoints", list]).unwrap();
        assert_eq!(cli.global.endpoints(), expected, "{list:?}");
    }
    let twice = ["strongroom", "status", "--endpoints", "a:1", "--endpoints", "b:1"];
    assert_eq!(Cli::try_parse_from(twice).unwrap().global.endpoints(), expected);
}

#[test]
fn an_argument_that_may_be_a_secret_is_not_repeated() {
    let secret = "111111-222222-333333";
    for line in [
        format!("escrow --machine M --volume C: --kind generic {secret}"),
        format!("escrow --machine M --volume C: --kind generic --secret {secret}"),
        format!("escrow --machine M --volume C: --kind generic --secret={secret}"),
        format!("escrow --machine M --volume C: --kind {secret}"),
        format!("escrow --machine M --volume C: --kind generic --key-id {secret}"),
        format!("find --user {secret}"),
        format!("find --machine M --limit {secret}"),
        format!("find --machine M --consistency {secret}"),
        format!("recover {secret} --reason x"),
        format!("custody {secret}"),
        format!("cert {secret}"),
        format!("find {secret}"),
        format!("help {secret}"),
        format!("completions {secret}"),
        format!("status --output {secret}"),
        format!("status --endpoints {secret}"),
        format!("status --timeout {secret}"),
        "status --timeout 111111".to_owned(),
        format!("status --steps={secret}"),
        format!("status --{secret}"),
        format!("import {secret}.csv"),
        format!("approval grant {secret}"),
        format!("machine user add M {secret}"),
        secret.to_owned(),
    ] {
        let message = parse(&line).err().unwrap();
        assert!(!message.contains("111111"), "{message}");
    }
    let luks_key = ["cbdefghi"; 8].join("-");
    assert!(!parse(&format!("status --{luks_key}")).unwrap_err().contains("cbdefghi"));
}

#[test]
fn no_command_takes_a_secret_as_an_argument() {
    let mut all = vec![command()];
    while let Some(next) = all.pop() {
        for argument in next.get_arguments() {
            let name = argument.get_id().as_str();
            let takes_value = argument.get_action().takes_values();
            assert!(!(takes_value && ["secret", "password", "key"].contains(&name)), "{name}");
        }
        all.extend(next.get_subcommands().cloned());
    }
}

#[test]
fn the_format_of_errors_is_known_even_if_the_arguments_do_not_parse() {
    let format = |line: &str| format_in(&line.split_whitespace().map(OsString::from).collect::<Vec<_>>());
    assert_eq!(format("strongroom find --output json"), OutputFormat::Json);
    assert_eq!(format("strongroom --output=json find"), OutputFormat::Json);
    assert_eq!(format("strongroom find --output table"), OutputFormat::Table);
}
