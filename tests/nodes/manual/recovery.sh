# shellcheck shell=bash
# Two of three nodes are lost, and the survivor begins a new cluster; docs/servers/outages.md shows this on hosts.
# It needs nodes 1, 2 and 4 of members.sh. It leaves node 1 alone, and disk-2 and disk-4 for disks.sh.

# `wait` fails for a killed process, and only then is its disk free.
for n in 2 4; do kill -9 "$(cat "node-$n/pid")"; done
for n in 2 4; do wait "$(cat "node-$n/pid")" || mv "node-$n/data" "disk-$n"; done

# The dry run shows the survivors both while the node runs and after it has stopped. A running node is an objection.
strongroom restore --dry-run --config node-1/node.toml || [ $? = 5 ]
kill "$(cat node-1/pid)" && wait "$(cat node-1/pid)"
strongroom restore --dry-run --config node-1/node.toml
strongroom restore --config node-1/node.toml --yes

# The new cluster has the key of cluster.sh.
start 1
strongroom health --admin 127.0.0.1:7422 --wait 60
strongroom reveal 3f1c0d52-7b1e-4a53-9a59-3c1f6f0a7d11 --reason "locked out" \
    --profile profiles/desk --endpoints 127.0.0.1:7420
