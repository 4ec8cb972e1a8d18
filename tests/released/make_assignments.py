"""Assignments from each source and with each end, and people with several names."""

from make_cluster import Making, new_id


def trusted_device(m: Making, machine: str) -> str:
    """Makes a device whose profile has the name of its machine. Returns its key."""
    m.issue("agent", machine)
    # A report can list only an id that the device has chosen.
    return m.escrow(machine, "--key-id", new_id(), profile=machine)


def assign_by_devices(m: Making) -> None:
    """No assignment here is on its way to lapse: that would depend on the day."""
    key_id = trusted_device(m, "HANDED-ON")
    # The policy lets a user lapse after 20 days, and the default would not.
    m.report("HANDED-ON", "HANDED-ON", key_id, 25, users=["CORP\\former"], serial="SN-HANDED-ON", tpm="ready")
    m.report("HANDED-ON", "HANDED-ON", key_id, 1, users=["CORP\\present"], serial="SN-HANDED-ON", tpm="ready")
    m.goes_to("a user has lapsed", key_id, "CORP\\present", not_to=["CORP\\former"])
    for user, outcome in (("present", "shown"), ("former", "denied")):
        m.issue("self-service", f"CORP/{user}", "profiles", user)
        m.decides("a user has lapsed", key_id, outcome, user)
    removable = m.escrow("HANDED-ON", volume=f"removable-{new_id()}", profile="HANDED-ON")
    m.goes_to("the drive may be a colleague's", removable, not_to=["CORP\\present"])

    key_id = trusted_device(m, "DRAWER")
    m.report("DRAWER", "DRAWER", key_id, 200, users=["CORP\\drawer"])
    m.goes_to("a laptop in a drawer keeps its owner", key_id, "CORP\\drawer")
    m.goes_to("the policy's domains", key_id, "drawer@ad.example", not_to=["drawer@other.example"])

    old = trusted_device(m, "NEW-DISK")
    m.report("NEW-DISK", "NEW-DISK", old, 2, users=["CORP\\before"])
    new = m.escrow("NEW-DISK", "--key-id", new_id(), profile="NEW-DISK")
    m.report("NEW-DISK", "NEW-DISK", new, users=["CORP\\after"])
    m.goes_to("the key of a new disk", new, "CORP\\after", not_to=["CORP\\before"])
    m.goes_to("the key of the former disk", old, not_to=["CORP\\after", "CORP\\before"])

    # Copies of one image each confirm their own key.
    replaced = [trusted_device(m, "CLONED"), m.rotate("CLONED", "CLONED")]
    m.rotate("CLONED", "CLONED")
    refused = [bool(m.ask("CLONED", "rotation", "confirm", key, "--machine", "CLONED")[1]) for key in replaced]
    assert refused == [True, False], refused


def assign_by_officers(m: Making) -> None:
    old = m.escrow("OFFICE-1")
    new = m.rotate("OFFICE-1")
    for change, user in (("add", "CORP\\added"), ("add", "CORP\\removed"), ("remove", "CORP\\removed")):
        m.must("officer", "machine", "user", change, "OFFICE-1", user)
    m.goes_to("an officer has added one user and removed one", new, "CORP\\added", not_to=["CORP\\removed"])
    m.goes_to("the key was replaced before the assignment", old, not_to=["CORP\\added"])
    m.needs_approval("the policy names the user", m.import_key("OFFICE-2", "CORP\\chair"))


def assign_by_imports(m: Making) -> None:
    key_id = m.import_key("REIMPORTED", "CORP\\older")
    m.import_table("machine,users", "REIMPORTED,CORP\\newer")
    m.goes_to("a newer import names another user", key_id, "CORP\\newer", not_to=["CORP\\older"])

    old = m.import_key("DATED", "CORP\\first", created="2021-01-01T00:00:00Z")
    new = m.import_key("DATED", "CORP\\second", created="2023-01-01T00:00:00Z")
    m.goes_to("the user of the newer key", new, "CORP\\second", not_to=["CORP\\first"])
    m.goes_to("the older key was another user's", old, not_to=["CORP\\second"])


def assign_after_a_wipe(m: Making) -> None:
    """The import that names the next user has no dates, so only the order of the imports shows whose key is whose."""
    old = m.import_key("WIPED", "CORP\\previous", created="2021-01-01T00:00:00Z")
    new = m.import_key("WIPED", created="2023-01-01T00:00:00Z")
    m.import_table("machine,users", "WIPED,CORP\\next")
    m.goes_to("the key was made after the disk was wiped", new, "CORP\\next")
    m.goes_to("the key is of the previous user's wiped disk", old, not_to=["CORP\\next"])


def link_and_part(m: Making) -> None:
    """A person with three names, a leaver, and a forgotten person."""
    people = "UserPrincipalName,SamAccountName,SID\nada.l@corp.example,ada,S-1-5-21-1-2-3-1104\n"
    m.must("importer", "import", "people", m.file("people.csv", people), "--default-domain", "CORP")
    key_id = m.import_key("LINKED", "CORP\\ada")
    m.goes_to("linked names", key_id, "CORP\\ada", "ada.l@corp.example", not_to=["ada.m@corp.example"])
    for change, user in (("release", "CORP\\gone"), ("forget", "CORP\\erased")):
        key_id = m.import_key(f"PERSON-{change.upper()}", user)
        m.must("officer", "person", change, user)
        m.goes_to(f"after `person {change}`", key_id, not_to=[user])
