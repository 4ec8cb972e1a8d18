//! Computers with the certificates of AD CS: RSA, an empty subject, and one DNS name. The domain's tests cover the rules.

use strongroom_local_cluster::ClusterPlan;

use super::device::*;
use crate::common::*;

const CA: &str = "openssl req -x509 -newkey rsa:2048 -nodes -subj '/DC=example/DC=corp/CN=Corp CA' -keyout ca.key -out ca.crt
    printf '[ca]\\ndefault_ca=c\\n[c]\\ndatabase=issued\\ncrlnumber=number\\ndefault_md=sha256\\n' >ca.cnf
    touch issued; echo 01 >number";
const LIST: &str =
    "openssl ca -config ca.cnf -cert ca.crt -keyfile ca.key -gencrl -crldays 2 | openssl crl -outform DER";

#[tokio::test(flavor = "multi_thread")]
async fn a_computer_certificate_enrols_its_machine_also_after_a_reinstall() {
    needs!("cryptsetup");
    let mut test = laid_out(&ClusterPlan { nodes: 1, members: 1, ..plan("") });
    let [ca, first, second] = ["ca", "ignored", "ignored"].map(|name| Device::new(&test, name, ""));
    let node = test.cluster.layout().nodes[0].clone();
    let (at_ca, at_node) = (ca.path("").display().to_string(), node.dir.display().to_string());
    ca.sh(&format!(
        "{CA}; {LIST} >{at_node}/devices.crl; cp ca.crt {at_node}/agent-ca.crt
        printf '\\n[web.checkin]\\ndevice_ca = \"agent-ca.crt\"\\ndevice_crl = \"devices.crl\"\\n' >>{}",
        node.config_path().display()
    ));
    let issue = |device: &Device, host: &str| {
        device.sh(&format!(
            "cd profile; cp {at_node}/ca.crt .
            openssl req -x509 -newkey rsa:2048 -nodes -subj / -CA {at_ca}/ca.crt -CAkey {at_ca}/ca.key -config /dev/null \\
                -addext subjectAltName=critical,DNS:{host}.corp.example -addext extendedKeyUsage=clientAuth \\
                -keyout computer.key -out computer.crt"
        ))
    };
    let post = |device: &Device, path: &str, arguments: &str| {
        device.sh(&format!(
            "cd profile; curl --silent -o answer -w '%{{http_code}}' --cacert ca.crt --cert computer.crt --key computer.key \\
                {arguments} https://{}{path} || true",
            node.web_address().expect("a web port")
        ))
    };
    test.cluster.form().await.expect("it starts");

    for device in [&first, &second] {
        issue(device, "pc-2");
        device.agent("run --once", 0);
    }
    // The new device has revoked no other, and a used certificate enrols again.
    first.agent("run --once", 0);
    first.sh("rm profile/client.*");
    first.agent("run --once", 0);
    second.agent("run --once", 0);

    let ten_requests = format!(
        "cd profile; curl --silent -o answer -w '%{{num_connects}}' --cacert ca.crt --cert client.crt --key client.key \
            'https://{}/api/v1/cluster?[0-9]'",
        node.web_address().expect("a web port")
    );
    let connections = || [&first, &second].map(|device| device.sh(&ten_requests).matches('1').count());
    assert_eq!(connections(), [1, 1], "an enrolled device keeps its connection");
    let revoked =
        test.strongroom("officer", &[1], &["enrolment", "revoke", "--machine", "pc-2.corp.example"]);
    assert!(revoked.status.success(), "{revoked:?}");
    for device in [&first, &second] {
        assert!(device.agent("run --once", 4).contains("or it was revoked"));
    }
    let counts = connections();
    assert!(counts.iter().all(|count| *count > 1), "a revoked device loses its connections: {counts:?}");
    second.sh("rm profile/client.*");
    assert!(second.agent("run --once", 4).contains("officer has revoked the device"));

    issue(&first, "pc-3");
    let check_in = |serial: &str| {
        post(&first, "/checkin/", &format!("-d serial={serial} -d recovery_password=a-passphrase"))
    };
    assert_eq!(["pc-3", "pc-3.corp.example", "pc-4"].map(check_in), ["200", "200", "403"]);
    let enrol = |machine: &str| {
        first.sh(&format!(
            r#"cd profile; openssl req -newkey ec -pkeyopt ec_paramgen_curve:P-256 -nodes -subj /CN=x -keyout own.key -outform DER |
                base64 -w0 | xargs printf '{{"machine":"{machine}","request":"%s"}}' >body"#
        ));
        post(&first, "/api/v1/enrolments", "-H content-type:application/json -d @body")
    };
    assert_eq!(post(&first, "/api/v1/cluster", ""), "401", "it is no credential for other routes");
    assert_eq!(["pc-4", "pc-3.lab.example", "pc-3"].map(enrol), ["403", "403", "200"]);

    // With 6,000 further entries the list has two parts. It comes as `device_crl`, and counts on the API port too.
    issue(&second, "pc-5");
    ca.sh(&format!(
        r"printf 'R\t350101000000Z\t250101000000Z,superseded\t7E%036d\tunknown\t/CN=x\n' $(seq 6000) >issued
        serial=$(openssl x509 -in {} -noout -serial)
        printf 'R\t350101000000Z\t250101000000Z\t%s\tunknown\t/CN=y\n' ${{serial#*=}} >>issued
        {LIST} >new.crl; mv new.crl {at_node}/devices.crl",
        second.path("profile/computer.crt").display()
    ));
    support::wait_until(|| {
        let listed = test.strongroom("auditor", &[1], &["audit", "list"]);
        String::from_utf8_lossy(&listed.stdout).contains("revocation-list-stored")
    })
    .await;
    test.cluster.stop(1).await.expect("stopped");
    ca.sh(&format!("sed -i /device_crl/d {}", node.config_path().display()));
    test.cluster.start(1).await.expect("started");
    assert!(second.agent("run --once", 4).contains("revoked"));
    assert_eq!(post(&second, "/verify/pc-5/recovery_key/", ""), "000");
}
