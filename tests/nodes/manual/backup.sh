# shellcheck shell=bash
# A backup is made, verified and restored.

strongroom backup create acme.backup --profile profiles/ops
strongroom backup create - --profile profiles/ops | gzip > acme.backup.gz
strongroom backup verify acme.backup --ca node-1/tls/ca.crt --identity offline-identity.txt

strongroom backup hook freeze --config node-1/node.toml --timeout 20
strongroom backup hook thaw --config node-1/node.toml

strongroom backup drill --profile profiles/ops

strongroom backup show acme.backup --machine PC-0001 --identity offline-identity.txt --reason "locked out"
cat acme.backup.shown

kill "$(cat node-1/pid)" && wait "$(cat node-1/pid)" && mv node-1/data old-disk
strongroom backup restore acme.backup --config node-1/node.toml --plan
strongroom backup restore acme.backup --config node-1/node.toml --identity - < offline-identity.txt
start 1
strongroom health --admin 127.0.0.1:7422 --wait 60
strongroom salvage --data old-disk --identity offline-identity.txt --profile profiles/officer --apply
