# shellcheck shell=bash
# Two nodes are lost, and the survivor makes a new cluster.

for n in 2 4; do kill -9 "$(cat "node-$n/pid")"; done
for n in 2 4; do wait "$(cat "node-$n/pid")" || mv "node-$n/data" "disk-$n"; done

strongroom recover-cluster --plan --config node-1/node.toml
kill "$(cat node-1/pid)" && wait "$(cat node-1/pid)"
cluster=$(strongroom recover-cluster --plan --config node-1/node.toml --output json |
    grep -m 1 -o '"cluster": "[^"]*"' | cut -d'"' -f4)
strongroom recover-cluster --apply --config node-1/node.toml --confirm "$cluster"
start 1
strongroom health --admin 127.0.0.1:7422 --wait 60
strongroom recover 3f1c0d52-7b1e-4a53-9a59-3c1f6f0a7d11 --reason "locked out" \
    --profile profiles/desk --endpoints 127.0.0.1:7420
