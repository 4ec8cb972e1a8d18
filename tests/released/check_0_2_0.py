#!/usr/bin/env python3
"""As `check_5651a1f.py`, for the archives from 0.2.0 on. Above all, it checks who may and who may not get which key.

usage: check_0_2_0.py STRONGROOM ARCHIVE

The archive has a second cluster, which `setup` made. NAME.node.toml and NAME.agent.toml lie beside NAME.tar.xz. The
nodes listen on ports 31900 to 31923 on the loopback interface. Ends with 0 if everything is there.

With STRONGROOM_LONG it makes every check. Otherwise it opens every key from the disks, asks the nodes for only some,
and leaves out the decisions after a restore or a replay, the node that was restored then, and the second cluster.
"""

import contextlib
import json
import os
import shutil
import time
import uuid
from collections.abc import Iterable
from pathlib import Path
from typing import Any

import outside
from check import NODES, PATIENCE_SECONDS, REASON, Cluster, check, difference, run_script
from check_5651a1f import SecondRelease

# The profiles whose reveals do not depend on the users of a computer.
ROLES_WITHOUT_USER = ("helpdesk-advanced", "officer", "auditor", "operator", "importer")


def outcome(cluster: Cluster, keys: dict[str, Any], profile: str, key_id: str, user: str | None = None) -> str:
    """`shown`, `denied`, or else what went wrong."""
    named = ["--user", user] if user else []
    revealed, error = cluster.ask(profile, "recover", key_id, "--reason", REASON, *named)
    if not error:
        return "shown" if revealed[0]["secret"] == keys[key_id]["secret"] else "another secret"
    return "denied" if error.startswith("exit code 4:") else str(error)


def assignments_of(cluster: Cluster, machine: str, user: str | None) -> list[Any]:
    """The current assignments of a computer; only those of `user`, if that is given."""
    said, _ = cluster.ask("officer", *(("person", "show", user) if user else ("machine", "show", machine)))
    return [
        one for answer in said for one in answer["assignments"] if one["machine"] == machine and not one["ended_at"]
    ]


def is_proposed(cluster: Cluster, machine: str, user: str | None) -> bool:
    """For a refused user: whether a proposal waits for an officer, or an import has tied the drive's newest key."""
    return any(one["source"] == "import" for one in assignments_of(cluster, machine, user))


def is_on_unverified_device(cluster: Cluster, machine: str, user: str | None) -> bool:
    """Such a user gets no proposal, because the device may be a stranger's. Sign-ins on three days give its key."""
    said, _ = cluster.ask("officer", "machine", "show", machine)
    unverified = {one["id"] for answer in said for one in answer["devices"] if one["standing"] == "unproved"}
    return any(one["by"] in unverified for one in assignments_of(cluster, machine, user))


def confirm(cluster: Cluster, keys: dict[str, Any], key_id: str, user: str) -> str | None:
    """An officer says that the computer of a key is the user's. Returns the error, if that fails."""
    error: str | None = cluster.ask("officer", "machine", "user", "add", keys[key_id]["machine"], user)[1]
    return error


def resume_ties(cluster: Cluster) -> None:
    _, error = cluster.ask("officer", "machine", "user", "resume")
    check("an officer resumes the ties that the restore has suspended", not error, error)


def check_decisions(cluster: Cluster, expected: dict[str, Any], is_replayed: bool = False) -> None:
    """Whoever was refused a key is still refused. Whoever got one still gets it, or has a proposal waiting.

    A log that is replayed from its start has no old assignments to convert, so a user may be left without either.
    """
    decisions = expected["decisions"]
    outcomes = [outcome(cluster, expected["keys"], one["profile"], one["key"], one["user"]) for one in decisions]
    # A reveal that needs a second person has the exit code of a denial, and leaves a request.
    listed, error = cluster.ask("officer", "approval", "list", "--consistency", "quorum")
    check("the requests for approval are listed", not error, error)
    waiting = {(one["key_id"], one["asked_by"].split("/")[-1]) for answer in listed for one in answer["approvals"]}
    for decision, now in zip(decisions, outcomes, strict=True):
        profile, user = decision["profile"], decision["user"]
        if now == "denied" and (decision["key"], profile) in waiting:
            now = "approval"
        who = f"{profile} for {user}" if user else profile
        holds, machine = now == decision["outcome"], expected["keys"][decision["key"]]["machine"]
        if not holds and now == "denied" and (user or profile not in ROLES_WITHOUT_USER):
            holds = (
                is_replayed or is_proposed(cluster, machine, user) or is_on_unverified_device(cluster, machine, user)
            )
        check(f"{decision['why']}: {who}: {decision['outcome']}", holds, now)
    served = [now for decision, now in zip(decisions, outcomes, strict=True) if decision["user"] and now == "shown"]
    were_served = [one for one in decisions if one["user"] and one["outcome"] == "shown"]
    print(f"  MEASURED: {len(served)} of {len(were_served)} named users get their key without an officer")
    check("some users get their key without an officer", bool(served) or len(were_served) < 10, len(were_served))


def check_access(released: SecondRelease) -> None:
    """Who gets which key, and which credentials are refused. It reveals keys, so it follows the other checks."""
    expected = released.expected
    check_decisions(released, expected)
    for bound in expected["accounts"]:
        said = []
        error = confirm(released, expected["keys"], bound["key"], bound["name"])
        # The other account comes first. It would get a name that is not bound.
        for account in (bound["other"], bound["holder"]):
            token = outside.bearer(expected["provider"], time.time(), account, bound["name"])
            path = f"/api/v1/keys/{bound['key']}/reveal"
            said.append(released.web(1, "POST", path, json.dumps({"reason": REASON}), token)[0])
        check(f"{bound['name']} belongs to its account", said == [403, 200], error or said)

    def is_served(node: int, profile: str) -> bool:
        # A node may refuse in the handshake.
        with contextlib.suppress(OSError):
            return bool(released.web(node, "GET", "/api/v1/me", profile=profile)[0] == 200)
        return False

    served = [[is_served(node, profile) for profile in ("auditor", "leaver")] for node in released.servers]
    check("the stored revocation list counts", all(pair == [True, False] for pair in served), served)
    request = json.dumps(expected["computer_enrolment"])
    # At feature level 13 a used certificate is refused only after an officer has revoked its device.
    _, error = released.ask("officer", "enrolment", "revoke", "--machine", expected["computer_enrolment"]["machine"])
    check("the device of a computer certificate is revoked", not error, error)
    for profile, status, what in (("computer", 403, "does not enrol again"), ("unused-computer", 200, "enrols once")):
        said = released.web(1, "POST", "/api/v1/enrolments", request, profile=profile)
        check(f"a computer certificate {what}", said[0] == status, said[::2])


def check_changes(released: SecondRelease) -> None:
    """Commands that act on what the release has remembered."""
    keys, undo, retired, purged = (released.expected[name] for name in ("keys", "undo", "retired", "purged"))
    _, error = released.ask("importer", "import", "undo", undo["import"])
    now = [outcome(released, keys, "helpdesk", key, undo["user"]) for key in (undo["key"], undo["withdrawn"])]
    holds = now == ["denied", "denied"] and is_proposed(released, keys[undo["key"]]["machine"], undo["user"])
    check("an import of then is undone, and the earlier user is back as a proposal", holds, error or now)
    error = confirm(released, keys, undo["key"], undo["user"])
    now = [outcome(released, keys, "helpdesk", key, undo["user"]) for key in (undo["key"], undo["withdrawn"])]
    check("an officer confirms it, which gives no key of the undone import", now == ["shown", "denied"], error or now)
    _, error = released.ask("officer", "machine", "reactivate", retired["machine"])
    now = [outcome(released, keys, "helpdesk", retired["key"], retired["user"])]
    error = error or confirm(released, keys, retired["key"], retired["user"])
    now.append(outcome(released, keys, "helpdesk", retired["key"], retired["user"]))
    check("a retired machine comes back, and its user with an officer's word", now == ["denied", "shown"], error or now)
    fresh = {"machine": "FRESH", "key_id": str(uuid.uuid4()), "secret": "-".join(["000121"] * 8)}
    rows = ("{machine},C:,{key_id},{secret}\n".format(**row) for row in (purged, fresh))
    table = Path(released.scratch, "purged.csv")
    table.write_text("machine,volume,key_id,secret\n" + "".join(rows))
    _, error = released.ask("importer", "import", "csv", str(table))
    kept = outcome(released, {fresh["key_id"]: fresh}, "helpdesk-advanced", fresh["key_id"])
    check("an import keeps the row after a purged one", kept == "shown", error or kept)
    _, gone = released.ask("helpdesk-advanced", "recover", purged["key_id"], "--reason", REASON)
    check("an import does not bring a purged key back", not error and "exit code 3:" in str(gone), error or gone)


def import_table(released: SecondRelease, kind: str, *lines: str) -> str | None:
    """Returns the error, if the import fails."""
    table = Path(released.scratch, "table.csv")
    table.write_text("\n".join(lines) + "\n")
    error: str | None = released.ask("importer", "import", kind, str(table), "--default-domain", "CORP")[1]
    return error


def check_level_14(released: SecondRelease) -> None:
    """Continues a user's rename, a rehire, and a key that an import has listed under another computer."""
    keys, renamed, elsewhere = (released.expected[name] for name in ("keys", "renamed", "elsewhere"))
    account = renamed["former_name"].split("\\")[1]
    row = f"{account}@corp.example,{account},S-1-5-21-1-2-3-9000"
    error = import_table(released, "people", "UserPrincipalName,SamAccountName,SID", row)
    if outcome(released, keys, "helpdesk", renamed["key"], renamed["user"]) == "denied":
        check(
            "the renamed user has a proposal", is_proposed(released, keys[renamed["key"]]["machine"], renamed["user"])
        )
        error = error or confirm(released, keys, renamed["key"], renamed["user"])
    now = [outcome(released, keys, "helpdesk", renamed["key"], renamed[who]) for who in ("user", "former_name")]
    holds = not error and now == ["shown", "denied"]
    check("a new employee gets a renamed user's former name, but not the computer", holds, error or now)

    for leaver in released.expected["offboarded"]:
        error = import_table(released, "csv", "machine,users", "{machine},{user}".format(**leaver))
        now = outcome(released, keys, "helpdesk", leaver["key"], leaver["user"])
        check(
            f"a list of names gives the offboarded {leaver['user']} no key", not error and now == "denied", error or now
        )
        if leaver["is_rehired"]:
            error = confirm(released, keys, leaver["key"], leaver["user"])
            now = outcome(released, keys, "helpdesk", leaver["key"], leaver["user"])
            check(f"an officer assigns the rehired {leaver['user']}", now == "shown", error or now)

    def purge() -> str | None:
        ask = ("machine", "purge", elsewhere["machine"])
        error: str | None = released.ask("officer", *ask)[1] or released.ask("second-officer", *ask)[1]
        return error

    error = purge()
    check("a key that an import has listed elsewhere stops a purge", '"code":"conflict"' in str(error), error)
    error = released.ask("importer", "import", "undo", elsewhere["import"])[1] or purge()
    check("the purge succeeds once that import is undone", not error, error)


def check_census(released: SecondRelease) -> None:
    """A node counts its census again after a start. A plain report uses the result, one with `--at` not."""
    for node, name in ((1, "enterprise"), (2, "enterprise --details"), (3, "findings")):
        report = ("auditor", "report", *name.split())
        kept, wrong = released.ask(*report, nodes=[node])
        if not wrong:
            counted, error = released.ask(*report, "--at", kept[0]["header"]["at"], nodes=[node])
            wrong = error or difference(counted[1:], kept[1:])
        check(f"report {name}: the census of node {node} agrees with a new count", not wrong, wrong)


def check_notifications(released: SecondRelease, received: list[int]) -> None:
    deadline = time.monotonic() + PATIENCE_SECONDS
    while not received and time.monotonic() < deadline:
        time.sleep(0.2)
    is_next = set(received) == {released.expected["undelivered"]}
    check("the receiver gets the message that waited, and no earlier one", is_next, received)


def check_sign_outs(released: SecondRelease) -> None:
    """From 0.3.0 on, node 3 has a sign-out in this file. It removes the file once it has told the others."""
    file, deadline = Path(released.path("node-3", "data", "sign-outs.json")), time.monotonic() + PATIENCE_SECONDS
    while file.exists() and time.monotonic() < deadline:
        time.sleep(0.2)
    check("no sign-out waits for a quorum any more", not file.exists())


def recipients_in_force(cluster: Cluster) -> list[str]:
    said, _ = cluster.ask("officer", "keyring", "recipient", "list")
    return sorted(one["recipient"] for answer in said for one in answer["recipients"] if not one["waits_until"])


def check_identities(released: SecondRelease, what: str, backup: str) -> None:
    verify = ["backup", "verify", backup, "--ca", released.path("ca", "ca.crt"), "--identity"]
    errors = {
        name: released.run(*verify, released.path(f"{name}-identity.txt"))[1]
        for name in ("added", "removed", "waiting")
    }
    opens = [name for name, error in errors.items() if not error]
    check(f"of the further offline identities, only the added one opens {what}", opens == ["added"], errors)


def check_recipients(released: SecondRelease) -> None:
    now = recipients_in_force(released)
    check("the same offline recipients are in force", now == released.expected["recipients"], now)
    backup = os.path.join(released.scratch, "new.backup")
    # The stored data key is already sealed for the right recipients.
    _, error = released.ask("operator", "keyring", "rotate", nodes=[1])
    error = error or released.ask("operator", "backup", "create", backup, nodes=[1])[1]
    check("a new data key and a new backup are made", not error, error)
    check_identities(released, "a new backup", backup)


def check_files(released: SecondRelease) -> None:
    """Without a node: the signed report, and which offline identities open the backup."""
    _, error = released.run("audit", "verify", released.path("evidence.json"), "--ca", released.path("ca", "ca.crt"))
    check("the signed report holds", not error, error)
    check_identities(released, "the backup", released.unzipped(released.path("cluster.backup.gz")))


def check_settings(released: SecondRelease, name: str) -> None:
    for kind in ("node", "agent"):
        shutil.copy(f"{name}.{kind}.toml", released.path(f"every.{kind}.toml"))
    # The settings name files by relative paths, which are then printed as they are.
    earlier = os.getcwd()
    os.chdir(released.folder)
    try:
        printed, error = released.run("server", "--config", "every.node.toml", "--check")
    finally:
        os.chdir(earlier)
    stored = {field: {"value": value, "source": "file"} for field, value in released.expected["settings"].items()}
    wrong = error or difference(stored, printed[0]["fields"])
    check("every setting of a node is taken", not wrong, wrong)
    agent = ["--profile", released.path("profiles", "laptop"), "--config", released.path("every.agent.toml")]
    _, error = released.run("agent", "status", *agent)
    check("every setting of the agent is taken", not error, error)


class WithRoots(SecondRelease):
    """Feature level 13 adds the roots to the keyring, in one more generation. All else in its status must stay."""

    def check_answers(self, changed: Iterable[str]) -> None:
        if self.expected.get("feature_level", 12) >= 13:
            return super().check_answers(changed)
        super().check_answers([*changed, "keyring status"])
        if "keyring status" in changed:
            return
        (asked,) = (asked for asked in self.expected["answers"] if asked["command"] == "keyring status")
        (stored,) = asked["answer"]
        deadline = time.monotonic() + PATIENCE_SECONDS
        while True:
            now, error = self.ask(asked["profile"], "keyring", "status")
            wrong = error or difference([{**stored, "generation": stored["generation"] + 1}], now)
            if not wrong or time.monotonic() > deadline:
                return check("keyring status", not wrong, wrong)
            time.sleep(0.2)


def check_running(released: SecondRelease, changed: Iterable[str] = (), is_restored: bool = False) -> None:
    released.check_contents(changed)
    if is_restored:
        resume_ties(released)
    check_access(released)
    check_changes(released)
    if released.expected.get("feature_level", 12) >= 14:
        check_level_14(released)


def keep_to_some_keys(released: SecondRelease) -> None:
    """Saves time. `key show` and `backup verify` open every key, and the decisions still use all of them."""
    keys = enumerate(released.expected["keys"].items())
    released.keys = {key_id: key for number, (key_id, key) in keys if key["package"] or number % 5 == 0}


def certificate_of(own: Cluster, profile: str) -> bytes:
    return Path(own.path("profiles", profile, "client.crt")).read_bytes()


def is_renewed(own: Cluster, profile: str, stored: bytes) -> bool:
    """A profile tries after each command, and gives up soon."""
    deadline = time.monotonic() + PATIENCE_SECONDS
    while certificate_of(own, profile) == stored and time.monotonic() < deadline:
        own.ask(profile, "approval", "list")
    return certificate_of(own, profile) != stored


def check_own_ca(own: Cluster) -> None:
    """The cluster that `setup` made. Its certificates have expired, so nodes and profiles must renew them."""
    expected = json.loads(Path(own.path("EXPECTED.json")).read_text(encoding="utf-8"))
    certificates = {profile: certificate_of(own, profile) for profile in ("operator", "desk", "asleep")}
    own.start(*NODES)
    status, error = own.settle()
    check("the nodes start and agree", status and status["cluster"] == expected["cluster"], error or status)
    if not status:
        return
    voters = own.voters()
    check("all three vote", voters == list(NODES), voters)
    check_decisions(own, expected)
    for profile, stored in certificates.items():
        check(f"the profile {profile} renews its certificate", is_renewed(own, profile, stored))
    told, error = own.ask("auditor", "audit", "verify")
    holds = not error and told[0]["expired_to"] == expected["expired_to"]
    check("the trail holds, and begins where it began", holds, error or told)
    wrong = own.stop(*NODES)
    check("the nodes end in order", not wrong, wrong)

    shutil.rmtree(own.path("node-1"))
    trust = ["--identity", own.path("offline-identity.txt"), "--fingerprint", expected["fingerprint"]]
    place = ["--dir", own.path("node-1"), "--address", "127.0.0.1", "--base-port", "31900"]
    patience = ["--timeout", str(PATIENCE_SECONDS)]
    _, error = own.run("restore", own.path("cluster.backup"), "--yes", *trust, *place, *patience)
    check("the backup is restored, with the fingerprint of the first CA", not error, error)
    if not error:
        own.start(1)
        resume_ties(own)
        check_decisions(own, expected)


def main(program: str, archive: str) -> None:
    is_long = "STRONGROOM_LONG" in os.environ
    with WithRoots.unpacked(program, archive, "as stored") as released:
        released.check_without_nodes()
        released.check_files()
        check_files(released)
        check_settings(released, archive.removesuffix(".tar.xz"))
        if not is_long:
            keep_to_some_keys(released)
        with outside.serving(released.folder, released.expected["provider"]) as received:
            if released.check_start():
                check_census(released)
                check_running(released)
                check_notifications(released, received)
                check_sign_outs(released)
                check_recipients(released)
            print("-- restored now", flush=True)
            keep_to_some_keys(released)
            if released.check_restore(released.path("cluster.backup.gz")):
                # A restore draws a new data key.
                if is_long:
                    check_running(released, ["keyring status"], is_restored=True)
                else:
                    released.check_contents(["keyring status"])
    with WithRoots.unpacked(program, archive, "from the logs") as released:
        if released.check_replay() and is_long:
            check_decisions(released, released.expected, is_replayed=True)
    if not is_long:
        return
    with WithRoots.unpacked(program, archive, "restored then") as released:
        keep_to_some_keys(released)
        if released.check_restored_node():
            check_decisions(released, released.expected)
    with WithRoots.unpacked(program, archive, "with its own CA") as released:
        with Cluster(program, released.path("own-ca")).watched() as own:
            check_own_ca(own)


if __name__ == "__main__":
    run_script(main, __doc__)
