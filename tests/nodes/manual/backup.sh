# shellcheck shell=bash
# A backup is made, tested, read and restored; docs/servers/backup.md shows this on hosts.
# It needs node 1 as the only member, as recovery.sh leaves it, and leaves that node running as a restored cluster.

# To a file and into a pipe. With the identity, `verify` opens every key.
strongroom backup create acme.backup --profile profiles/ops
strongroom backup create - --profile profiles/ops | gzip > acme.backup.gz
strongroom backup verify acme.backup --ca node-1/tls/ca.crt --identity offline-identity.txt

# What backup software runs around an image. `freeze` writes a backup to the node's folder, which the drill restores.
strongroom backup hook freeze --config node-1/node.toml --timeout 20
strongroom backup hook thaw --config node-1/node.toml
strongroom backup drill --profile profiles/ops

# One machine's keys without a node. The reveal is recorded beside the backup.
strongroom key show acme.backup --machine PC-0001 --identity offline-identity.txt --reason "locked out"
cat acme.backup.shown

# The old data directory may have later keys, so `salvage` reads it afterwards.
kill "$(cat node-1/pid)" && wait "$(cat node-1/pid)"
mv node-1/data old-disk
strongroom restore acme.backup --config node-1/node.toml --dry-run
strongroom restore acme.backup --config node-1/node.toml --identity - --yes < offline-identity.txt
start 1
strongroom health --admin 127.0.0.1:7422 --wait 60
strongroom salvage old-disk --identity offline-identity.txt --profile profiles/officer --apply

# The restore has suspended the ties of users to keys.
strongroom machine user resume --yes --profile profiles/officer
