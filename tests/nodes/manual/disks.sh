# shellcheck shell=bash
# Keys are read from the disks of stopped nodes; docs/reference/failures.md shows this on hosts.
# It needs node 1, disk-2 and disk-4 of recovery.sh, and leaves node 1 running.

# A disk is wiped only after the cluster has all of its keys. A failure of `salvage` ends the test.
strongroom salvage disk-2 --identity offline-identity.txt --profile profiles/officer --dry-run
for n in 2 4; do
    strongroom salvage "disk-$n" --identity offline-identity.txt --profile profiles/officer --apply
    rm -r "disk-$n"
done

# With no node running, a copy of one disk and the offline identity give every key: tested, shown and exported.
mkdir attic
kill "$(cat node-1/pid)" && wait "$(cat node-1/pid)"
cp -R node-1/data attic/data
strongroom key show attic/data --identity offline-identity.txt
strongroom key show attic/data --identity offline-identity.txt --machine PC-0001
strongroom key show attic/data --identity offline-identity.txt --export attic/keys.jsonl
rm -r attic

start 1
strongroom health --admin 127.0.0.1:7422 --wait 60
