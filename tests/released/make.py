#!/usr/bin/env -S python3 -B
"""Makes the archive of a release: stopped nodes with something of everything that it can store, and what they must say.

usage: make.py STRONGROOM NAME.tar.xz

It also writes NAME.node.toml and NAME.agent.toml. It needs root, age-keygen, cryptsetup, curl, faketime, ip, openssl
and unshare, and runs in namespaces of its own. What a new release can store is added in a step here.
"""

import contextlib
import gzip
import os
import shutil
import sys
import tarfile
import tempfile
from collections.abc import Callable, Iterator
from pathlib import Path
from typing import Any, TypeVar

import make_answers as answers
import make_assignments as assignments
import make_companions as companions
import make_compliance as compliance
import make_corrections as corrections
import make_devices as devices
import make_history as history
import make_keys as keys
import make_own_ca as own_ca
import make_people as people
import make_staff as staff
import outside
from make_cluster import AGE_DAYS, Making, set_clock

T = TypeVar("T")
TOOLS = ("age-keygen", "cryptsetup", "curl", "faketime", "ip", "openssl", "unshare")
UNSHARE = ("unshare", "--net", "--uts", "--pid", "--fork", "--mount-proc", "--kill-child")
# The ports are free in there, and what the agent reports of its computer is made up.
MADE_UP_HOST = """
ip link set lo up
echo lnx-0042 >/proc/sys/kernel/hostname
mount -t tmpfs none /dev/shm
echo 'PRETTY_NAME="Example Linux 1"' >/dev/shm/os-release
mount --bind /dev/shm/os-release /etc/os-release
mount --bind /dev/null /proc/cpuinfo
[ ! -d /sys/class/dmi ] || mount -t tmpfs none /sys/class/dmi
ON_MADE_UP_HOST=1 exec "$@"
"""


def fill(m: Making) -> None:
    def step(action: Callable[..., T], *arguments: Any) -> T:
        print(f"{action.__module__}.{action.__name__}", flush=True)
        return action(m, *arguments)

    step(Making.lay_out)
    step(devices.configure)
    step(staff.configure)
    with outside.serving(m.folder, m.expected["provider"]) as received:
        step(history.begin)
        step(history.lose_and_salvage)
        revealed = step(keys.store_keys)
        # The list would take back the grants that follow.
        step(staff.revoke_certificate)
        guarded = step(keys.approve)
        step(history.lose_endings)
        step(staff.notify, received)
        for action in (
            keys.receipt_with_a_proof,
            keys.import_tables,
            keys.import_directory,
            compliance.report_compliance,
            compliance.exempt,
            assignments.assign_by_devices,
            assignments.assign_by_officers,
            assignments.assign_by_imports,
            assignments.assign_after_a_wipe,
            assignments.link_and_part,
            corrections.correct_keys,
            corrections.correct_machines,
            corrections.correct_imports,
            corrections.part_with_machines,
            corrections.import_key_elsewhere,
            devices.check_in,
            devices.enrol_devices,
            devices.claim_machines,
            devices.run_agent,
            people.disable_accounts,
            people.rename_accounts,
            people.rehire,
            people.end_a_directory_run,
            people.keep_needs,
            people.join_sources,
            people.list_namesakes,
            people.enrol_namesakes,
            staff.bind_accounts,
            staff.invite,
            history.change_recipients,
            history.admit_and_remove,
        ):
            step(action)
    step(staff.leave_a_message)
    step(keys.deny_often, revealed)
    step(staff.use_the_portal, revealed)
    step(history.reveal_alone, revealed, guarded)
    step(history.move_a_node)
    step(history.save_census)
    step(history.back_up)
    step(answers.record_all)
    step(answers.assert_events)
    step(history.stop_with_a_journal, revealed)
    step(history.add_backup_and_restored_node)
    step(companions.add_files)
    m.save_expected()


@contextlib.contextmanager
def making(program: str, folder: str, scratch: str) -> Iterator[Making]:
    m = Making(program, folder, scratch)
    try:
        yield m
    finally:
        m.stop(*m.servers)


def owned_by_root(member: tarfile.TarInfo) -> tarfile.TarInfo:
    member.uid = member.gid = 0
    member.uname = member.gname = "root"
    return member


def assert_nowhere(path: str, folder: str) -> None:
    for file in filter(Path.is_file, Path(folder).rglob("*")):
        content = gzip.decompress(file.read_bytes()) if file.suffix == ".gz" else file.read_bytes()
        assert path.encode() not in content, f"{file} names {path}"


@contextlib.contextmanager
def archiving(archive: str) -> Iterator[tuple[str, str]]:
    """Starts the script again on the made-up host. Yields the folder that becomes the archive, and a scratch folder."""
    os.environ["PATH"] += ":/usr/sbin:/sbin"
    if missing := [name for name in TOOLS if not shutil.which(name)]:
        sys.exit(f"not on the PATH: {', '.join(missing)}")
    if os.path.exists(archive):
        sys.exit(f"{archive} exists, and the archive of a release is never made again")
    if "ON_MADE_UP_HOST" not in os.environ:
        os.execvp("unshare", [*UNSHARE, "sh", "-ec", MADE_UP_HOST, "sh", sys.executable, "-B", *sys.argv])
    scratch = tempfile.mkdtemp(prefix="release-")
    print(f"working in {scratch}, which stays if a step fails", flush=True)
    folder = os.path.join(scratch, "cluster")
    set_clock(AGE_DAYS)
    yield folder, scratch
    assert_nowhere(scratch, folder)
    with tarfile.open(archive, "w:xz", preset=9) as packed:
        packed.add(folder, "cluster", filter=owned_by_root)
    shutil.rmtree(scratch)
    print(f"{archive}: {Path(archive).stat().st_size} bytes")


def main(program: str, archive: str) -> None:
    companions.assert_complete()
    with archiving(archive) as (folder, scratch):
        with making(program, folder, scratch) as m:
            fill(m)
        with making(program, os.path.join(folder, "own-ca"), scratch) as m:
            own_ca.fill(m)
    companions.write(archive.removesuffix(".tar.xz"))


if __name__ == "__main__":
    if len(sys.argv) != 3 or not sys.argv[2].endswith(".tar.xz"):
        sys.exit(__doc__)
    main(*sys.argv[1:])
