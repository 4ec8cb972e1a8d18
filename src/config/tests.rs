use std::collections::BTreeSet;
use std::io;

use super::*;

const MINIMAL: &str = r#"
    cluster = "acme"
    node_id = 1
    data_dir = "/var/lib/strongroom"
    [advertise]
    api = "one.acme.example:7420"
    peer = "one.acme.example:7421"
    [tls]
    ca = "tls/ca.crt"
    cert = "/etc/pki/node.crt"
    key = "tls/node.key"
"#;

fn parse(text: &str) -> Result<Config, ConfigError> {
    Config::parse(text, Path::new("/etc/strongroom"))
}

/// The invalid fields, with the expected values.
fn problems(text: &str) -> Vec<(String, String)> {
    match parse(text) {
        Err(ConfigError::Invalid(problems)) => problems.into_iter().map(|p| (p.field, p.expected)).collect(),
        other => panic!("expected a refusal of\n{text}\ngot {other:?}"),
    }
}

/// [`MINIMAL`] with `line` put at the head of `section` (of the whole file if empty), in place of the line
/// for the same field if there is one.
fn with(section: &str, line: &str) -> String {
    let mut table: toml::Table = MINIMAL.parse().unwrap();
    let change: toml::Table = line.parse().unwrap();
    let target = match section {
        "" => &mut table,
        section => table.entry(section).or_insert_with(|| toml::Table::new().into()).as_table_mut().unwrap(),
    };
    target.extend(change);
    table.to_string()
}

fn without(section: &str, field: &str) -> String {
    let mut table: toml::Table = MINIMAL.parse().unwrap();
    match section {
        "" => table.remove(field),
        section => table[section].as_table_mut().unwrap().remove(field),
    };
    table.to_string()
}

#[test]
fn fields_have_their_documented_defaults() {
    let config = parse(MINIMAL).unwrap();
    assert_eq!(config.cluster.as_str(), "acme");
    assert_eq!(config.zone, "");
    assert_eq!(config.listen.api, "0.0.0.0:7420".parse().unwrap());
    assert_eq!(config.listen.peer, "0.0.0.0:7421".parse().unwrap());
    assert_eq!(config.listen.admin, "127.0.0.1:7422".parse().unwrap());
    assert_eq!(config.identity.node_key, Path::new("/var/lib/strongroom/identity.key"));
    assert_eq!(config.recovery.quorum_timeout(), Duration::from_secs(2));
    assert_eq!(
        config.limits,
        NodeLimits { max_connections: 1_024, max_in_flight: 1_024, drain_timeout_ms: 10_000 }
    );
    assert_eq!(
        config.raft,
        RaftSettings {
            heartbeat_ms: 100,
            election_min_ms: 400,
            election_max_ms: 800,
            snapshot_log_bytes: 67_108_864,
            keep_entries: 5_000,
        }
    );
}

#[test]
fn a_quorum_timeout_shorter_than_an_election_causes_a_warning() {
    let warned = |section, line: &str| {
        let warnings = parse(&with(section, line)).unwrap().warnings();
        warnings.iter().map(ToString::to_string).collect::<Vec<_>>()
    };
    for (section, line) in
        [("", ""), ("recovery", "quorum_timeout_ms = 1900"), ("raft", "election_max_ms = 850")]
    {
        assert_eq!(warned(section, line), [""; 0], "[{section}] {line}");
    }
    for (section, line, advice) in [
        ("recovery", "quorum_timeout_ms = 500", "Set it to at least 1900"),
        ("recovery", "quorum_timeout_ms = 1899", "Set it to at least 1900"),
        ("raft", "election_max_ms = 1000", "Set it to at least 2300"),
        ("raft", "election_max_ms = 1051", "lower raft.election_max_ms"),
    ] {
        let warnings = warned(section, line);
        assert_eq!(warnings.len(), 1, "[{section}] {line}");
        assert!(warnings[0].starts_with("recovery.quorum_timeout_ms: "), "{warnings:?}");
        assert!(warnings[0].contains(advice), "{warnings:?}");
    }
}

#[test]
fn the_feature_level_is_that_of_the_release_unless_it_is_held() {
    assert_eq!(parse(MINIMAL).unwrap().upgrade.feature_level(), FeatureLevel::SUPPORTED);
    let held = parse(&with("upgrade", "hold_feature_level = 14")).unwrap();
    assert_eq!(held.upgrade.feature_level(), FeatureLevel(14));
}

#[test]
fn relative_paths_are_relative_to_the_directory_of_the_file() {
    let config = parse(&with("", r#"data_dir = "data""#)).unwrap();
    assert_eq!(config.data_dir, Path::new("/etc/strongroom/data"));
    assert_eq!(config.identity.node_key, Path::new("/etc/strongroom/data/identity.key"));
    assert_eq!(config.tls.ca, Path::new("/etc/strongroom/tls/ca.crt"));
    assert_eq!(config.tls.cert, Path::new("/etc/pki/node.crt"));
    assert_eq!(config.tls.crl, None);
    let config = parse(&with("identity", r#"node_key = "/run/credentials/node.key""#)).unwrap();
    assert_eq!(config.identity.node_key, Path::new("/run/credentials/node.key"));
    let config = parse(&with("tls", r#"crl = "tls/ca.crl""#)).unwrap();
    assert_eq!(config.tls.crl.as_deref(), Some(Path::new("/etc/strongroom/tls/ca.crl")));
}

#[test]
fn a_node_that_listens_on_one_address_advertises_it() {
    let text = without("", "advertise") + "[listen]\napi = '10.0.0.1:7420'\npeer = '[fd00::1]:7421'";
    let config = parse(&text).unwrap();
    assert_eq!(config.advertise, Advertise { api: "10.0.0.1:7420".into(), peer: "[fd00::1]:7421".into() });
}

#[test]
fn a_rendered_configuration_reads_back_unchanged() {
    let all = with("tls", r#"crl = "c.crl""#) + "[raft]\nheartbeat_ms = 50\n[limits]\nmax_in_flight = 7\n";
    for text in [MINIMAL, &all] {
        let config = parse(text).unwrap();
        let rendered = config.render().unwrap();
        assert_eq!(parse(&rendered).unwrap(), config, "{rendered}");
    }
}

#[test]
fn every_problem_names_its_field_and_the_expected_value() {
    let cases = [
        ("", r#"cluster = "Acme Inc""#, "cluster", "lower-case letters"),
        ("", r#"cluster = """#, "cluster", "required"),
        ("", "cluster = 7", "cluster", "a text in quotes, not 7"),
        ("", "node_id = 0", "node_id", "a whole number from 1"),
        ("", "node_id = -1", "node_id", "a whole number from 1"),
        ("", r#"node_id = "1""#, "node_id", r#"not "1""#),
        ("", "node_id = 1.5", "node_id", "a whole number from 1"),
        ("", r#"data_dir = """#, "data_dir", "must not be empty"),
        ("", r#"zone = "east wing""#, "zone", "letters, digits, dots, hyphens or underscores"),
        ("", &format!("zone = {:?}", "z".repeat(64)), "zone", "at most 63"),
        ("", "zones = 1", "zones", "no such setting"),
        ("", "listen = 7420", "listen", "a section [listen], not 7420"),
        ("listen", r#"api = "localhost:7420""#, "listen.api", "an IP address and a port"),
        ("listen", r#"api = "0.0.0.0""#, "listen.api", "an IP address and a port"),
        ("listen", r#"peer = "0.0.0.0:0""#, "listen.peer", "a port from 1"),
        ("listen", r#"admin = "127.0.0.1:70000""#, "listen.admin", "an IP address and a port"),
        ("listen", "admin = 7422", "listen.admin", "a text in quotes"),
        ("listen", r#"peer = "0.0.0.0:7420""#, "listen.peer", "the same port as listen.api"),
        ("listen", r#"peer = "10.0.0.1:7420""#, "listen.peer", "the same port as listen.api"),
        ("listen", r#"admin = "127.0.0.1:7421""#, "listen.admin", "the same port as listen.peer"),
        ("listen", r#"admin = "[::]:7420""#, "listen.admin", "the same port as listen.api"),
        ("listen", r#"portal = "0.0.0.0:443""#, "listen.portal", "no such setting"),
        ("advertise", r#"api = """#, "advertise.api", "host:port"),
        ("advertise", r#"api = "one.acme.example""#, "advertise.api", "host:port"),
        ("advertise", r#"api = "one.acme.example:0""#, "advertise.api", "host:port"),
        ("advertise", r#"api = "one.acme.example:+1""#, "advertise.api", "host:port"),
        ("advertise", r#"api = "0.0.0.0:7420""#, "advertise.api", "host:port"),
        ("advertise", r#"api = "[::]:7420""#, "advertise.api", "host:port"),
        ("advertise", r#"api = "fd00::1:7420""#, "advertise.api", "host:port"),
        ("advertise", r#"api = "300.1.1.1:7420""#, "advertise.api", "host:port"),
        ("advertise", r#"api = "-one:7420""#, "advertise.api", "host:port"),
        ("advertise", r#"api = "https://one:7420""#, "advertise.api", "host:port"),
        ("advertise", r#"peer = "one.acme.example:7420""#, "advertise.peer", "the same as advertise.api"),
        ("limits", "drain_timeout_ms = 300001", "limits.drain_timeout_ms", "from 0 to 300000"),
        ("tls", r#"ca = """#, "tls.ca", "required"),
        ("tls", r#"crl = """#, "tls.crl", "The path is empty"),
        ("tls", r#"cert_file = "x""#, "tls.cert_file", "no such setting"),
        ("identity", "command = []", "identity.command", "a program and its arguments"),
        ("identity", "command = ['echo', 'AGE-SECRET-KEY-1X']", "identity.command", "contains a private key"),
        ("identity", "command = 'unseal'\nnode_key = 'file'", "identity.command", "not both"),
        ("identity", "node_key = 1", "identity.node_key", "a text in quotes"),
        ("recovery", "quorum_timeout_ms = 499", "recovery.quorum_timeout_ms", "from 500 to 2400, not 499"),
        ("recovery", "quorum_timeout_ms = 2401", "recovery.quorum_timeout_ms", "from 500 to 2400, not 2401"),
        ("recovery", r#"quorum_timeout_ms = "2s""#, "recovery.quorum_timeout_ms", "a whole number"),
        ("limits", "max_connections = 0", "limits.max_connections", "from 1 to 65536"),
        ("limits", "max_in_flight = 65537", "limits.max_in_flight", "from 1 to 65536"),
        ("lmits", "max_in_flight = 1", "lmits", "no such section"),
        ("raft", "heartbeat_ms = 9", "raft.heartbeat_ms", "from 10 to 10000"),
        (
            "raft",
            "heartbeat_ms = 134",
            "raft.election_min_ms",
            "at least 402 (3 times raft.heartbeat_ms), not 400",
        ),
        (
            "raft",
            "election_max_ms = 400",
            "raft.election_max_ms",
            "more than raft.election_min_ms (400), not 400",
        ),
        ("raft", "election_max_ms = 120001", "raft.election_max_ms", "to 120000"),
        ("raft", "snapshot_log_bytes = 1048575", "raft.snapshot_log_bytes", "from 1048576"),
        ("raft", "keep_entries = true", "raft.keep_entries", "not true"),
        ("upgrade", "hold_feature_level = 0", "upgrade.hold_feature_level", "from 1 to 15, not 0"),
        ("upgrade", "hold_feature_level = 16", "upgrade.hold_feature_level", "from 1 to 15, not 16"),
    ];
    for (section, line, field, expected) in cases {
        let found = problems(&with(section, line));
        assert_eq!(found.len(), 1, "[{section}] {line}: {found:?}");
        assert_eq!(found[0].0, field, "[{section}] {line}: {found:?}");
        assert!(found[0].1.contains(expected), "[{section}] {line}: {found:?}");
    }
}

#[test]
fn required_fields_are_asked_for() {
    for (section, field, named) in [
        ("", "cluster", "cluster"),
        ("", "node_id", "node_id"),
        ("", "data_dir", "data_dir"),
        ("advertise", "api", "advertise.api"),
        ("advertise", "peer", "advertise.peer"),
        ("tls", "ca", "tls.ca"),
        ("tls", "cert", "tls.cert"),
        ("tls", "key", "tls.key"),
    ] {
        let fields: Vec<String> =
            problems(&without(section, field)).into_iter().map(|(field, _)| field).collect();
        assert_eq!(fields, [named]);
    }
}

#[test]
fn all_problems_are_reported_at_once_one_a_line() {
    let text = r#"
        node_id = "one"
        colour = "red"
        [listen]
        api = "nowhere"
        [limits]
        max_connections = 0
        [typo]
    "#;
    let printed = parse(text).unwrap_err().to_string();
    let fields: Vec<&str> = printed.lines().map(|line| line.split(':').next().unwrap()).collect();
    let expected =
        ["cluster", "colour", "data_dir", "limits.max_connections", "listen.api", "node_id", "typo"];
    assert_eq!(fields, expected, "{printed}");
}

#[test]
fn a_node_has_all_certificate_files_or_gets_its_certificate_from_the_cluster() {
    let with = |tls: &str| parse(&format!("{}{tls}", MINIMAL.split("[tls]").next().unwrap()));
    let tls = with("").unwrap().tls;
    assert!(tls.is_from_cluster() && tls.ca.ends_with("tls/ca.crt"));
    assert!(with("[tls]\nca = \"other.crt\"").unwrap().tls.is_from_cluster());
    let printed = with("[tls]\ncert = \"node.crt\"").unwrap_err().to_string();
    assert!(
        printed.contains("tls.ca: This setting is required")
            && printed.contains("tls.key: This setting is required"),
        "{printed}"
    );
}

#[test]
fn a_syntax_error_has_its_position() {
    let refused = parse("cluster = acme\n").unwrap_err();
    assert!(matches!(refused, ConfigError::Syntax(_)), "{refused:?}");
    assert!(refused.to_string().contains("line 1"), "{refused}");
    assert!(matches!(parse("node_id = 1\nnode_id = 2\n").unwrap_err(), ConfigError::Syntax(_)));
}

#[test]
fn a_missing_file_is_reported() {
    let directory = tempfile::tempdir().unwrap();
    let refused = Config::load(&directory.path().join("node.toml")).unwrap_err();
    assert!(matches!(&refused, ConfigError::Read(source) if source.kind() == io::ErrorKind::NotFound));
}

/// [`MINIMAL`] overridden by `environment` and `flags`.
fn overridden(environment: &[(&str, &str)], flags: &[&str]) -> Result<Loaded, ConfigError> {
    let environment = environment.iter().map(|(name, value)| ((*name).into(), (*value).into()));
    let flags: Vec<String> = flags.iter().map(|flag| (*flag).to_owned()).collect();
    Loaded::parse(MINIMAL, Overrides::new(environment, &flags), Path::new("/etc/strongroom"))
}

#[test]
fn flags_override_the_environment_which_overrides_the_file() {
    let zone = ("STRONGROOM_NODE__ZONE", "east");
    let node = ("STRONGROOM_NODE__NODE_ID", "7");
    let loaded = overridden(&[zone, node], &["zone=west", "limits.max_in_flight=5", "zone=north"]).unwrap();
    assert_eq!(loaded.config.zone, "north", "the last flag counts");
    assert_eq!(
        (loaded.config.node_id, loaded.source("node_id").to_string()),
        (7, "environment STRONGROOM_NODE__NODE_ID".to_owned())
    );
    assert_eq!(
        (loaded.config.limits.max_in_flight, loaded.source("limits.max_in_flight")),
        (5, ValueSource::Flag)
    );
    assert_eq!(loaded.source("cluster"), ValueSource::File);
    assert_eq!(loaded.source("raft.keep_entries"), ValueSource::Default);
}

#[test]
fn every_field_can_be_set_by_its_variable_and_by_a_flag() {
    let mut loaded = overridden(&[], &[]).unwrap();
    loaded.config = parse(&with("tls", r#"crl = "crl.pem""#)).unwrap();
    let config = loaded.config.clone();
    let fields = loaded.fields().unwrap();
    assert!(fields.len() > 20, "{fields:?}");
    let said = |value: &toml::Value| value.as_str().map_or_else(|| value.to_string(), str::to_owned);
    let variables: Vec<(String, String)> =
        fields.iter().map(|(field, value, _)| (variable_of(field), said(value))).collect();
    let flags: Vec<String> =
        fields.iter().map(|(field, value, _)| format!("{field}={}", said(value))).collect();
    let environment = || variables.iter().map(|(name, value)| (name.into(), value.into()));
    for overrides in [Overrides::new(environment(), &[]), Overrides::new([], &flags)] {
        let loaded = Loaded::parse("", overrides, Path::new("/elsewhere")).unwrap();
        assert_eq!(loaded.config, config);
        assert!(fields.iter().all(|(field, ..)| loaded.source(field) > ValueSource::Default));
    }
}

#[test]
fn only_paths_in_the_file_are_relative_to_the_file() {
    let loaded =
        overridden(&[("STRONGROOM_NODE__TLS__CERT", "here/node.crt")], &["tls.crl=crl.pem"]).unwrap();
    assert_eq!(loaded.config.tls.ca, Path::new("/etc/strongroom/tls/ca.crt"));
    assert_eq!(loaded.config.tls.cert, Path::new("here/node.crt"));
    assert_eq!(loaded.config.tls.crl.as_deref(), Some(Path::new("crl.pem")));
}

#[test]
fn problems_of_all_layers_are_reported_at_once_with_their_source() {
    let environment = [
        ("STRONGROOM_NODE__LISTEN__API", "nowhere"),
        ("STRONGROOM_NODE__LIMITS__MAX_IN_FLIGHT", "many"),
        ("STRONGROOM_NODE__LISTEN__PORTAL", "0.0.0.0:443"),
        ("STRONGROOM_NODE__zone", "x"),
        ("STRONGROOM_NODE_PORT", "tcp://10.0.0.1:7420"),
        ("STRONGROOM_ZONE", "the client's"),
    ];
    let printed = overridden(&environment, &["node_id=0", "lmits.x=1", "nonsense"]).unwrap_err().to_string();
    let lines: Vec<&str> = printed.lines().collect();
    assert_eq!(lines.len(), 7, "{printed}");
    for (line, field, source) in [
        (lines[0], "--set: The value is not valid. Expected a setting and its value", ""),
        (lines[1], "STRONGROOM_NODE__zone: This environment variable does not match a setting", ""),
        (
            lines[2],
            "limits.max_in_flight: The value is not valid. Expected a whole number",
            "variable STRONGROOM_NODE__LIMITS__MAX_IN_FLIGHT.",
        ),
        (
            lines[3],
            "listen.api: The value is not valid. Expected an IP address",
            "variable STRONGROOM_NODE__LISTEN__API.",
        ),
        (lines[4], "listen.portal: There is no such setting", "variable STRONGROOM_NODE__LISTEN__PORTAL."),
        (lines[5], "lmits.x: There is no such setting", "comes from --set."),
        (lines[6], "node_id: The value is not valid. Expected a whole number from 1", "comes from --set."),
    ] {
        assert!(line.starts_with(field) && line.ends_with(source), "{line}");
    }
    let in_file = parse(&with("", "zone = 7")).unwrap_err().to_string();
    assert!(in_file.ends_with("comes from the configuration file."), "{in_file}");
}

#[test]
fn a_key_in_place_of_its_path_is_refused_and_not_repeated() {
    let secret = "AGE-SECRET-KEY-1QQQQ";
    for printed in [
        overridden(&[], &[&format!("identity.node_key={secret}")]).unwrap_err().to_string(),
        overridden(&[("STRONGROOM_NODE__TLS__KEY", "-----BEGIN PRIVATE KEY-----\nQQQQ\n")], &[])
            .unwrap_err()
            .to_string(),
        parse(&with("tls", &format!("crl = {secret:?}"))).unwrap_err().to_string(),
        overridden(&[], &[secret]).unwrap_err().to_string(),
        parse(&format!("{MINIMAL}\n{secret}")).unwrap_err().to_string(),
    ] {
        assert!(!printed.contains("QQQQ"), "{printed}");
    }
}

#[test]
fn the_example_files_of_each_folder_form_one_cluster() {
    for (folder, size) in [("three", 3), ("five", 5), ("local", 3)] {
        let folder = Path::new(env!("CARGO_MANIFEST_DIR")).join("../../cluster").join(folder);
        let nodes: Vec<Config> =
            (1..=size).map(|n| Config::load(&folder.join(format!("node{n}.toml"))).unwrap()).collect();
        let distinct = |of: fn(&Config) -> String| nodes.iter().map(of).collect::<BTreeSet<_>>().len();
        assert_eq!(distinct(|node| node.cluster.to_string()), 1);
        assert_eq!(distinct(|node| format!("{:?}", node.raft)), 1);
        assert_eq!(distinct(|node| node.advertise.peer.clone()), size);
        for (n, node) in (1..).zip(&nodes) {
            assert_eq!(node.node_id, n);
            assert_eq!(node.tls.ca, folder.join("tls/ca.crt"));
        }
    }
}

const OIDC: &str = r#"
    [web.oidc]
    issuer = "https://login.corp.example"
    client_id = "portal"
    domains = "corp.example"
    roles = { helpdesk-advanced = ["CN=Leads,DC=corp"], self_service = "*" }
"#;

#[test]
fn the_web_port_opens_only_with_its_section() {
    assert_eq!(parse(MINIMAL).unwrap().web, None);
    let web = parse(&format!("{MINIMAL}[web]")).unwrap().web.unwrap();
    assert_eq!(
        (web.listen.to_string(), web.advertise),
        ("0.0.0.0:7443".into(), "one.acme.example:7443".into())
    );
    assert!(!web.sign_in_links && web.oidc.is_none());
    let config = parse(&format!("{MINIMAL}{OIDC}")).unwrap();
    assert_eq!(parse(&config.render().unwrap()).unwrap(), config);
    assert_eq!(config.web.unwrap().oidc.unwrap().roles.len(), 2);
}

#[test]
fn wrong_web_settings_are_refused_by_name() {
    for (flag, field) in [
        ("web.listen=0.0.0.0:7420", "web.listen"),
        ("web.cert=web.crt", "web.key"),
        ("web.sign_in_links=yes", "web.sign_in_links"),
        ("web.oidc.issuer=http://login.corp.example", "web.oidc.issuer"),
        ("web.oidc.domains=[]", "web.oidc.domains"),
        ("web.oidc.api_audience=portal", "web.oidc.api_audience"),
        ("web.oidc.proxy=https://proxy.corp.example:3128", "web.oidc.proxy"),
        ("web.oidc.proxy_secret_file=secret", "web.oidc.proxy"),
        ("web.oidc.scopes=[1]", "web.oidc.scopes"),
        (r#"web.oidc.roles.helpdesk=["Desk", "*"]"#, "web.oidc.roles.helpdesk"),
        ("web.oidc.roles.node=Servers", "web.oidc.roles.node"),
    ] {
        let overrides = Overrides::new([], &[flag.to_owned()]);
        let loaded = Loaded::parse(&format!("{MINIMAL}{OIDC}"), overrides, Path::new(""));
        let Err(ConfigError::Invalid(problems)) = loaded else { panic!("{flag} is accepted") };
        assert_eq!(problems.iter().map(|problem| &problem.field).collect::<Vec<_>>(), [field]);
    }
    assert_eq!(problems(&format!("{MINIMAL}{OIDC}client_secret = 'x'"))[0].0, "web.oidc.client_secret");
}

#[test]
fn trusted_proxies_are_addresses_or_networks_and_never_everybody() {
    let config = parse(&with("listen", r#"trusted_proxies = ["192.0.2.10", "2001:db8::/64"]"#)).unwrap();
    let trusts = |address: &str| config.listen.trusted_proxies.contains(address.parse().unwrap());
    assert!(trusts("192.0.2.10") && trusts("::ffff:192.0.2.10") && trusts("2001:db8::7"));
    assert!(!trusts("192.0.2.11") && !trusts("127.0.0.1"));
    assert_eq!(parse(&config.render().unwrap()).unwrap(), config);
    for wrong in ["proxy.corp.example", "0.0.0.0/0", "192.0.2.10/24", "192.0.2.10:80"] {
        let found = problems(&with("listen", &format!("trusted_proxies = '{wrong}'")));
        assert_eq!(found[0].0, "listen.trusted_proxies", "{wrong}");
    }
}

#[test]
fn a_password_in_the_url_of_a_proxy_is_refused_and_not_repeated() {
    let found = problems(&format!("{MINIMAL}{OIDC}proxy = 'http://user:hidden@proxy.corp.example:3128'"));
    assert!(found[0].1.contains("proxy_secret_file") && !found[0].1.contains("hidden"), "{found:?}");
}
