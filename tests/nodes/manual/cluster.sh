# shellcheck shell=bash
# Three nodes on one machine with a CA of your own, and the profiles that the later scripts and pages use.

repository=$PWD
mkdir -p "${workdir:=/tmp/strongroom}" && cd "$workdir" || exit

# A certificate authority. Keep this folder private and off the nodes.
strongroom cert ca --dir ca --cluster acme

# Each node gets a folder for its configuration, its certificate, the CA and revocation list, and later its data.
for n in 1 2 3; do
    mkdir -p "node-$n"
    strongroom cert issue --dir ca --role node --name "$n" --out "node-$n/tls"
    cp ca/crl.pem "node-$n/tls/crl.pem" # the revocation list, still empty
    cp "$repository/cluster/local/node$n.toml" "node-$n/node.toml"
done

# Each person or service gets a profile: a folder with the certificate that identifies them.
strongroom cert issue --dir ca --role operator --name ops --out profiles/ops
strongroom cert issue --dir ca --role importer --name migration --out profiles/migration
strongroom cert issue --dir ca --role helpdesk-advanced --name desk --out profiles/desk
strongroom cert issue --dir ca --role officer --name olga --out profiles/officer
strongroom cert issue --dir ca --role auditor --name siem --out profiles/siem

# Create the cluster on the first node. The offline identity opens every key even if all nodes are lost: print it, lock
# it away, delete the file.
strongroom init --config node-1/node.toml --offline-identity-out offline-identity.txt

start() { # start N: run node N in the background
    strongroom server --config "node-$1/node.toml" 2>> "node-$1/log" &
    echo $! > "node-$1/pid"
}
for n in 1 2 3; do start "$n"; done

# The other nodes wait until the first one adds them.
export STRONGROOM_ENDPOINTS=127.0.0.1:7420
strongroom health --admin 127.0.0.1:7422 --wait 60
strongroom member add 127.0.0.1:7431 --profile profiles/ops
strongroom member add 127.0.0.1:7441 --profile profiles/ops
export STRONGROOM_ENDPOINTS=127.0.0.1:7420,127.0.0.1:7430,127.0.0.1:7440
strongroom status --profile profiles/ops

# Escrow through one node, reveal through another.
echo 000000-000011-000022-000033-000044-000055-000066-000077 |
    strongroom escrow --machine PC-0001 --volume C: --kind bitlocker-password \
        --key-id 3f1c0d52-7b1e-4a53-9a59-3c1f6f0a7d11 --profile profiles/migration --endpoints 127.0.0.1:7420
strongroom find --machine PC-0001 --profile profiles/desk
strongroom reveal 3f1c0d52-7b1e-4a53-9a59-3c1f6f0a7d11 --reason "locked out" \
    --profile profiles/desk --endpoints 127.0.0.1:7440
