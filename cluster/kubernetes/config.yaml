# One configuration a pod, by the pod's name. It begins as node N, but a node id is never used again: a pod whose volume is
# lost goes on as another node (docs/kubernetes.md). Addresses come from the environment of each pod, as does the
# zone (see strongroom.yaml).
apiVersion: v1
kind: ConfigMap
metadata:
  name: strongroom
  labels: {app.kubernetes.io/name: strongroom}
data:
  strongroom-1.toml: |
    cluster = "acme"
    node_id = 1
    data_dir = "/var/lib/strongroom/data"

    [listen]
    admin = "0.0.0.0:7422" # the probes come from outside of the pod

    [backup]
    folder = "/var/backups/strongroom/files"
    keep = 2

    [tls]
    ca = "/etc/strongroom/trust/ca.crt"
    cert = "/etc/strongroom/tls/node.crt"
    key = "/etc/strongroom/tls/node.key"
    crl = "/etc/strongroom/trust/crl.pem"
  strongroom-2.toml: |
    cluster = "acme"
    node_id = 2
    data_dir = "/var/lib/strongroom/data"

    [listen]
    admin = "0.0.0.0:7422" # the probes come from outside of the pod

    [backup]
    folder = "/var/backups/strongroom/files"
    keep = 2

    [tls]
    ca = "/etc/strongroom/trust/ca.crt"
    cert = "/etc/strongroom/tls/node.crt"
    key = "/etc/strongroom/tls/node.key"
    crl = "/etc/strongroom/trust/crl.pem"
  strongroom-3.toml: |
    cluster = "acme"
    node_id = 3
    data_dir = "/var/lib/strongroom/data"

    [listen]
    admin = "0.0.0.0:7422" # the probes come from outside of the pod

    [backup]
    folder = "/var/backups/strongroom/files"
    keep = 2

    [tls]
    ca = "/etc/strongroom/trust/ca.crt"
    cert = "/etc/strongroom/tls/node.crt"
    key = "/etc/strongroom/tls/node.key"
    crl = "/etc/strongroom/trust/crl.pem"
