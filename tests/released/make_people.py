"""People who have left or are never users, and machines that have several devices or only an id of their source."""

import os

from make_cluster import Making, bitlocker, new_id, tool
from make_devices import enrol, enrolment_key
from make_keys import grpc_call


def import_accounts(m: Making, *rows: str) -> None:
    table = "\n".join(["UserPrincipalName,SamAccountName,SID,Enabled", *rows, ""])
    m.must("importer", "import", "people", m.file("people.csv", table), "--default-domain", "CORP")


def disable_accounts(m: Making) -> None:
    """One account is disabled, one is enabled again, and the name of a third has gone to somebody else."""
    rows, keys = {}, {}
    for number, name in enumerate(("dora", "bea", "fred"), 1200):
        rows[name] = f"{name}@corp.example,{name},S-1-5-21-1-2-3-{number}"
        keys[name] = m.import_key(f"LEAVER-{name.upper()}", f"CORP\\{name}")
        m.issue("self-service", f"CORP/{name}", "profiles", name)
    m.issue("helpdesk-advanced", "dora", "profiles", "desk-dora")
    import_accounts(m, *(f"{row},False" for row in rows.values()))
    import_accounts(m, f"{rows['bea']},True")
    m.goes_to("the account is disabled", keys["dora"], not_to=["CORP\\dora"])
    for profile in ("dora", "desk-dora"):
        m.decides("the account is disabled", keys["dora"], "denied", profile)
    m.decides("the account is enabled again", keys["bea"], "shown", "bea")

    m.must("officer", "person", "release", "CORP\\fred")
    successor = m.import_key("NEW-FRED", "CORP\\fred")
    m.goes_to("the name has a new holder", successor, "CORP\\fred")
    m.decides("the certificate is of the former holder", successor, "denied", "fred")
    m.goes_to("the policy says that it is no user", m.import_key("SERVICED", "CORP\\tech-1"), not_to=["CORP\\tech-1"])


def rename_accounts(m: Making) -> None:
    """Two users are renamed. A new employee gets the former name of one now, and of the other during the check."""
    keys = {}
    for number, name in enumerate(("mia", "max"), 1300):
        keys[name] = m.import_key(f"RENAMED-{name.upper()}", f"CORP\\{name}")
        for account in (name, f"{name}.new"):
            import_accounts(m, f"{account}@corp.example,{account},S-1-5-21-1-2-3-{number},True")
        m.goes_to("the user was renamed", keys[name], f"CORP\\{name}.new")
    import_accounts(m, "mia@corp.example,mia,S-1-5-21-1-2-3-1310,True")
    m.goes_to("a new employee has the user's former name", keys["mia"], not_to=["CORP\\mia"])
    m.expected["renamed"] = {"key": keys["max"], "user": "CORP\\max.new", "former_name": "CORP\\max"}


def rehire(m: Making) -> None:
    """Two users are offboarded, and the account of one is enabled again. The check imports both as users again."""
    m.expected["offboarded"] = []
    for number, (name, is_rehired) in enumerate((("rhea", True), ("otto", False)), 1320):
        account = f"{name}@corp.example,{name},S-1-5-21-1-2-3-{number}"
        machine, user = f"OFFBOARDED-{name.upper()}", f"CORP\\{name}"
        key_id = m.import_key(machine, user)
        import_accounts(m, f"{account},False")
        m.must("officer", "person", "release", user)
        if is_rehired:
            import_accounts(m, f"{account},True")
        m.goes_to("the user was offboarded", key_id, not_to=[user])
        m.expected["offboarded"].append({"machine": machine, "user": user, "key": key_id, "is_rehired": is_rehired})


def end_a_directory_run(m: Making) -> None:
    """`import ldap` needs a domain controller. Its last request has no accounts, and curl sends that."""
    empty = ["--data-binary", f"@{m.file('empty', bytes(5))}", "--dump-header", "-", "-o", os.devnull]
    assert b"grpc-status: 0" in (said := tool("curl", *grpc_call(m, "AccessService/ImportAccounts"), *empty)), said


def keep_needs(m: Making) -> None:
    """A key needs an approval because of its former machine, and another because of a former link between names."""
    moved = m.import_key("CEO-OLD")
    m.import_key("INTERN-1")
    m.must("officer", "key", "move", moved, "--to", "INTERN-1")
    m.keys[moved]["machine"] = "INTERN-1"
    m.needs_approval("the policy names the former machine of the key", moved)

    import_accounts(m, "boss@corp.example,chair,,")
    import_accounts(m, "boss@corp.example,boss,,")
    m.needs_approval("the user was linked to a name in the policy", m.import_key("OFFICE-3", "boss@corp.example"))


def join_sources(m: Making) -> None:
    """Keys come with only the id of their device, and a list then names its machine."""
    key_id, device, secret = new_id(), new_id(), bitlocker()
    m.import_table("Id,CreatedDateTime,DeviceId,Key,VolumeType", f"{key_id},2024-03-14T09:30:00Z,{device},{secret},1")
    header = "Device name,Azure AD Device ID,Serial number,Primary user UPN"
    m.import_table(header, f"INTUNE-1,{device},SN-INTUNE-1,ines@corp.example")
    (found,) = m.must("auditor", "find", "--key-id", key_id, "--consistency", "quorum")["keys"]
    m.keep(key_id, found["machine"], secret)
    m.goes_to("the id of a source has joined the key to its machine", key_id, "ines@corp.example")


def list_namesakes(m: Making) -> None:
    """A table has two keys under one name. Entra knows the device of one, and then lists a reinstallation."""
    of_device, by_name, older = m.import_key("LISTED-1"), m.import_key("LISTED-1"), new_id()
    header = "Device name,Azure AD Device ID,Enrollment date,Primary user UPN"
    m.import_table(header, f"LISTED-1,{older},2023-01-01T08:00:00Z,lena@corp.example")
    m.import_table("Id,DeviceId,Key", f"{of_device},{older},{m.keys[of_device]['secret']}")
    m.import_table(header, f"LISTED-1,{new_id()},2024-01-01T08:00:00Z,noor@corp.example")
    m.goes_to("the key is of the older device", of_device, not_to=["lena@corp.example", "noor@corp.example"])
    m.goes_to("a newer device has the name", by_name, "noor@corp.example", not_to=["lena@corp.example"])


def enrol_namesakes(m: Making) -> None:
    """Two devices under one name."""
    for profile, user in (("first-namesake", "CORP\\one"), ("second-namesake", "CORP\\two")):
        enrol(m, "NAMESAKE", enrolment_key(m, profile, "--machine", "NAMESAKE")[1])
        os.rename(m.path("profiles", "NAMESAKE"), m.path("profiles", profile))
        key_id = m.escrow("NAMESAKE", "--key-id", new_id(), profile=profile)
        m.report(profile, "NAMESAKE", key_id, users=[user])
    m.goes_to("the key is of the second device of a name", key_id, "CORP\\two", not_to=["CORP\\one"])
