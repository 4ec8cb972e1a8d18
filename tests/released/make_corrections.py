"""Corrections of keys, machines and imports, and machines that leave."""

from make_cluster import Making, bitlocker, days_ago, new_id


def correct_keys(m: Making) -> None:
    """Keys that are moved, withdrawn, restored, disputed, shared, and without a machine."""
    moved = m.import_key("MOVED-FROM", "CORP\\from")
    m.import_key("MOVED-TO", "CORP\\to")
    m.must("officer", "key", "move", moved, "--to", "MOVED-TO")
    m.keys[moved]["machine"] = "MOVED-TO"
    m.goes_to("the key was moved", moved, "CORP\\to", not_to=["CORP\\from"])

    withdrawn, restored = (m.import_key(machine, "CORP\\wanda") for machine in ("WITHDRAWN", "RESTORED"))
    for key_id in (withdrawn, restored):
        m.must("officer", "key", "withdraw", key_id, "--reason", "mistyped")
    m.must("officer", "key", "accept", restored)
    m.goes_to("the key is withdrawn", withdrawn, not_to=["CORP\\wanda"])
    m.goes_to("the key was withdrawn and restored", restored, "CORP\\wanda")

    # The device's secret takes the id, and the imported one gets another.
    key_id = m.import_key("DISPUTED", "CORP\\carl")
    imported = m.keys[key_id]["secret"]
    m.issue("agent", "DISPUTED")
    m.escrow("DISPUTED", "--key-id", key_id, profile="DISPUTED")
    m.goes_to("the device has won a dispute", key_id, "CORP\\carl")
    m.goes_to("the key is disputed", m.keep_found("DISPUTED", imported), not_to=["CORP\\carl"])
    invalid = m.import_key("MISTYPED", "CORP\\carl", invalid="yes")
    m.goes_to("its import calls the key invalid", invalid, not_to=["CORP\\carl"])
    m.import_key("SEEN-BEFORE", disclosed="yes")

    shared = m.escrow("SHARED-1")
    m.escrow("SHARED-2", secret=m.keys[shared]["secret"])

    key_id, secret = new_id(), bitlocker()
    m.import_table("machine,key_id,secret", f",{key_id},{secret}")
    (found,) = m.must("auditor", "find", "--key-id", key_id, "--consistency", "quorum")["keys"]
    m.keep(key_id, found["machine"], secret)


def correct_machines(m: Making) -> None:
    """A rename, a merge, and two machines of one name."""
    key_id = m.escrow("CFO-1")
    m.must("officer", "machine", "rename", "CFO-1", "RENAMED")
    m.keys[key_id]["machine"] = "RENAMED"
    m.needs_approval("the policy names a former name of the machine", key_id)

    key_id = m.import_key("MERGED-AWAY", "CORP\\merged")
    m.escrow("MERGED", volume="D:")
    m.must("officer", "machine", "merge", "MERGED-AWAY", "--into", "MERGED")
    m.keys[key_id]["machine"] = "MERGED"
    m.goes_to("users move in a merge", key_id, "CORP\\merged")

    m.import_key("TWIN", "CORP\\twin1", serial="SN-TWIN-1")
    key_id = m.import_key("TWIN", "CORP\\twin2", serial="SN-TWIN-2")
    m.keys[key_id]["machine"] = "SN-TWIN-2"
    m.goes_to("a serial number tells two machines apart", key_id, "CORP\\twin2", not_to=["CORP\\twin1"])


def correct_imports(m: Making) -> None:
    """An import that is undone, one that is overruled, and one that the check undoes."""
    header = "machine,volume,key_id,secret,user"
    for machine in ("UNDONE", "TO-UNDO"):
        right, wrong, secret = m.import_key(machine, "CORP\\right"), new_id(), bitlocker()
        mistake = m.import_table(header, f"{machine},D:,{wrong},{secret},CORP\\wrong")
        m.keep(wrong, machine, secret)
        if machine == "UNDONE":
            m.must("importer", "import", "undo", mistake)
            m.goes_to("the import that replaced the user is undone", right, "CORP\\right", not_to=["CORP\\wrong"])
            m.goes_to("the import of the key is undone", wrong, not_to=["CORP\\right", "CORP\\wrong"])
        else:
            m.goes_to("an import has replaced the user", right, "CORP\\wrong", not_to=["CORP\\right"])
            m.expected["undo"] = {"import": mistake, "key": right, "user": "CORP\\right", "withdrawn": wrong}

    key_id, secret = m.import_key("OVERRULED", "CORP\\right"), bitlocker()
    overruled = m.keys[key_id]["secret"]
    m.import_table(header, f"OVERRULED,C:,{key_id},{secret},CORP\\right", more=["--correct"])
    m.keep(key_id, "OVERRULED", secret)
    m.goes_to("the secret of a correcting import", key_id, "CORP\\right")
    m.goes_to("the secret is overruled", m.keep_found("OVERRULED", overruled), not_to=["CORP\\right"])


def part_with_machines(m: Making) -> None:
    """Machines that are retired, reactivated, lost and purged."""
    keys = {name: m.import_key(name, "CORP\\present") for name in ("RETIRED", "BACK", "LOST", "TO-PURGE", "PURGED")}
    for machine in ("RETIRED", "BACK", "TO-PURGE", "PURGED"):
        m.must("officer", "machine", "retire", machine, "--reason", "sold")
    m.must("officer", "machine", "reactivate", "BACK")
    m.goes_to("the machine is retired", keys["RETIRED"], not_to=["CORP\\present"])
    m.goes_to("the machine was reactivated", keys["BACK"], "CORP\\present")
    m.expected["retired"] = {"machine": "RETIRED", "key": keys["RETIRED"], "user": "CORP\\present"}
    m.import_key("DISABLED", retired="yes")

    m.report("importer", "LOST", keys["LOST"], 5)
    copy = m.escrow("COPY-OF-LOST", secret=m.keys[keys["LOST"]]["secret"])
    m.must("officer", "machine", "lost", "LOST", "--reason", "left on a train", "--on", days_ago(3))
    m.needs_approval("the machine is lost", keys["LOST"])
    m.decides("the machine is lost", keys["LOST"], "denied", "present")
    m.needs_approval("a lost machine has the same secret", copy)

    for officer, machine in (("officer", "TO-PURGE"), ("officer", "PURGED"), ("second-officer", "PURGED")):
        m.must(officer, "machine", "purge", machine)
    m.expiring["purge"] = {"machine": "TO-PURGE", "profile": "officer"}
    m.expected["purged"] = {"key_id": keys["PURGED"], **m.keys.pop(keys["PURGED"])}


def import_key_elsewhere(m: Making) -> None:
    """An import lists the key of a computer under another one. The key stays, and its computer cannot be purged."""
    m.issue("agent", "DONOR")
    key_id = m.escrow("DONOR", "--key-id", new_id(), profile="DONOR")
    m.import_key("RECIPIENT", "CORP\\rene")
    row = f"RECIPIENT,C:,{key_id},{m.keys[key_id]['secret']},CORP\\rene"
    listing = m.import_table("machine,volume,key_id,secret,user", row)
    m.goes_to("the key is stored under another computer", key_id, not_to=["CORP\\rene"])
    m.must("officer", "machine", "retire", "DONOR", "--reason", "sold")
    m.expected["elsewhere"] = {"machine": "DONOR", "import": listing}
