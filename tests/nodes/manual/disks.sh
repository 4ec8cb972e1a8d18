# shellcheck shell=bash
# Keys come back from the disks of the lost nodes.

strongroom salvage --data disk-2 --identity offline-identity.txt --profile profiles/officer
for n in 2 4; do
    strongroom salvage --data "disk-$n" --identity offline-identity.txt --profile profiles/officer --apply &&
        rm -r "disk-$n"
done

mkdir attic && kill "$(cat node-1/pid)" && wait "$(cat node-1/pid)" && cp -R node-1/data attic/data
strongroom keyring open --data attic/data --identity offline-identity.txt
strongroom keyring open --data attic/data --identity offline-identity.txt --machine PC-0001
strongroom keyring open --data attic/data --identity offline-identity.txt --export attic/keys.jsonl
rm -r attic
start 1
strongroom health --admin 127.0.0.1:7422 --wait 60
