//! Runs the recipes in `docs/reference/identity.md`, with a software TPM and a stand-in for a key service.

use std::io::{BufRead as _, BufReader, Read as _, Write as _};
use std::net::{TcpListener, TcpStream};
use std::os::unix::fs::PermissionsExt as _;
use std::path::Path;
use std::process::Command;

use data_encoding::BASE64;
use strongroom_node::seal::NodeKey;

use super::*;

const INIT: &str = "init --config node-1/node.toml --offline-identity-out offline";

/// `systemd-creds` with the TPM whose state is in `tpm/`; without that folder there is none. Each call gets a fresh
/// process, which stands in for the kernel's resource manager. The file `updated` changes PCR 7.
pub const WITH_SOFTWARE_TPM: &str = r#"#!/bin/sh
unset LD_PRELOAD
if [ -d tpm ]; then
    swtpm socket --tpm2 --daemon --tpmstate dir="$PWD/tpm" --pid file="$PWD/pid" --flags not-need-init,startup-clear \
        --server type=unixio,path="$PWD/socket" --ctrl type=unixio,path="$PWD/socket.ctrl" || exit
    export TPM2TOOLS_TCTI="swtpm:path=$PWD/socket"
    # A TPM locks itself after a few stops without a shutdown.
    trap 'tpm2 shutdown --clear; kill "$(cat pid)"; while [ -e pid ]; do sleep 0.01; done' EXIT
    [ ! -e updated ] || tpm2 pcrextend "7:sha256=$(printf %064d 1)" || exit
fi
PATH=${PATH#*:} systemd-creds --tpm2-device="swtpm:path=$PWD/socket" "$@"
"#;

/// The block of the page that has `part`, with its files in `dir`.
pub fn block(part: &str, dir: &Path) -> String {
    let mut blocks = include_str!("../../../docs/reference/identity.md").split("```").skip(1).step_by(2);
    let (_language, block) =
        blocks.find(|block| block.contains(part)).expect(part).split_once('\n').expect(part);
    let dir = dir.to_str().expect("UTF-8");
    block.replace("/etc/strongroom", dir).replace("/var/lib/strongroom", dir).replace("[identity]\n", "")
}

pub fn install(path: &Path, script: &str) {
    // By a child: a file that this process has open may still be open in the child of another test, and not run.
    let mut copy = Command::new("cp");
    copy.arg("/dev/stdin").arg(path);
    assert!(run(copy, script).status.success());
    fs::set_permissions(path, fs::Permissions::from_mode(0o755)).expect("executable");
}

pub fn has_software_tpm() -> bool {
    has_programs(&["swtpm", "tpm2", "systemd-creds"])
}

/// A shell in `dir`, which looks there first for tools. `$0` is the program.
pub fn shell(dir: &Path, script: &str) -> Command {
    let path = format!("{}:{}", dir.display(), std::env::var("PATH").expect("a path"));
    let mut shell = without_settings("sh");
    shell.args(["-c", script]).arg(program()).current_dir(dir).env("PATH", path);
    // Where systemd would keep the key that it uses in place of a TPM.
    shell.env("SYSTEMD_CREDENTIAL_SECRET", dir.join("credential.secret"));
    shell
}

#[tokio::test(flavor = "multi_thread")]
async fn an_identity_sealed_to_a_tpm_opens_only_with_that_tpm() {
    if !has_software_tpm() {
        return;
    }
    let test = laid_out(&plan(""));
    let dir = test.dir.path();
    install(&dir.join("systemd-creds"), WITH_SOFTWARE_TPM);
    let shell = |script: &str| run(shell(dir, script), "");
    NodeKey::load_or_create(&dir.join("identity.key")).expect("made");
    let seal = block("systemd-creds encrypt", dir);
    assert!(!shell(&seal).status.success() && !dir.join("identity.cred").exists());

    fs::create_dir(dir.join("tpm")).expect("made");
    configure(&test, &block(r#"["systemd-creds""#, dir));
    let made = shell(&format!("{seal}\"$0\" {INIT}"));
    assert!(made.status.success() && !dir.join("credential.secret").exists(), "{made:?}");
    done(&test, "key show node-1/data --identity identity.key");

    fs::remove_dir_all(dir.join("tpm")).and_then(|()| fs::create_dir(dir.join("tpm"))).expect("another TPM");
    let elsewhere = shell(&format!("\"$0\" {SERVER} --dry-run"));
    let why = "systemd-creds did not provide the node's private key: it failed";
    assert!(String::from_utf8_lossy(&elsewhere.stderr).contains(why), "{elsewhere:?}");
}

/// Answers one request as the HTTP API of Vault does, for the role and key `strongroom-1`.
fn answer(stream: TcpStream, identity: &NodeKey) {
    let mut stream = BufReader::new(stream);
    let head: Vec<_> =
        (&mut stream).lines().map_while(Result::ok).take_while(|line| !line.is_empty()).collect();
    let header = |name| head.iter().find_map(|line| line.strip_prefix(name));
    let mut body = vec![0; header("Content-Length: ").map_or(0, |length| length.parse().expect("a number"))];
    stream.read_exact(&mut body).expect("a body");
    let body: Value = serde_json::from_slice(&body).expect("JSON");
    let (status, answer) = match head[0].as_str() {
        "POST /v1/auth/approle/login HTTP/1.1" if body["role_id"] == "strongroom-1" => {
            ("200 OK", json!({ "auth": { "client_token": "hvs.granted", "lease_duration": 60 } }))
        }
        "POST /v1/transit/decrypt/strongroom-1 HTTP/1.1"
            if header("X-Vault-Token: ") == Some("hvs.granted")
                && body["ciphertext"] == "vault:v1:c2VhbGVk" =>
        {
            ("200 OK", json!({ "data": { "plaintext": BASE64.encode(identity.to_text().expose()) } }))
        }
        _ => ("403 Forbidden", json!({ "errors": ["permission denied"] })),
    };
    let response = format!("HTTP/1.1 {status}\r\nConnection: close\r\n\r\n{answer}");
    stream.get_mut().write_all(response.as_bytes()).expect("answered");
}

#[tokio::test(flavor = "multi_thread")]
async fn an_identity_comes_from_a_key_service_and_a_refusal_changes_nothing() {
    let (test, identity) = (laid_out(&plan("")), NodeKey::generate());
    let (dir, service) = (test.dir.path(), TcpListener::bind("127.0.0.1:0").expect("a port"));
    let url = format!("http://{}", service.local_addr().expect("bound"));
    fs::write(dir.join("identity.json"), r#"{"ciphertext": "vault:v1:c2VhbGVk"}"#).expect("written");
    let served = identity.clone();
    std::thread::spawn(move || service.incoming().flatten().for_each(|stream| answer(stream, &served)));
    install(&dir.join("unseal"), &block("#!/bin/sh", dir));
    let setting = block(r#"/unseal", "#, dir).replace("https://vault.acme.example:8200", &url);

    configure(&test, &setting.replace("strongroom-1", "strongroom-2"));
    refused(&test, INIT, 1, "403");
    assert!(!trail::data(&test, 1).join("storage.json").exists() && !dir.join("offline").exists());

    configure(&test, &setting);
    done(&test, INIT);
    strongroom_util::private_file::write(&dir.join("plain"), identity.to_text().expose(), 0o600, false)
        .expect("written");
    done(&test, "key show node-1/data --identity plain");
}
