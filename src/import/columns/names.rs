//! The names of columns: our own, and those of common exports. These are scripts for Active Directory and Entra,
//! `Get-BitLockerVolume`, `csvde`, Microsoft Graph, and the database of MBAM.

pub(super) use strongroom_lists::computer_list::{NAME_COLUMNS, SERIAL_COLUMNS};

use super::ImportColumn::{
    self, Class, Created, Date, Device, DistinguishedName, Domain, KeyId, Kind, Machine, Make, Model, Name,
    Os, Package, Parent, Protector, Secret, Serial, Time, TpmOwner, Type, Unit, User, Volume, VolumeType,
};

/// Names of a column without case, spaces and punctuation, our own first.
pub(super) type ColumnNames = &'static [&'static str];

/// The columns of a table of keys.
#[rustfmt::skip]
pub(super) const KEY_COLUMNS: [(ImportColumn, ColumnNames); 19] = [
    (Machine, NAME_COLUMNS),
    (Volume, &["volume", "mountpoint", "driveletter", "drive", "volumeguid", "msfvevolumeguid", "volumeid"]),
    (VolumeType, &["volumetype", "drivetype", "bitlockerdrivetype"]),
    (Protector, &["keyprotectortype", "protectortype", "keyprotector", "protector", "keytype", "type"]),
    (TpmOwner, &[
        "tpmowner", "tpmpasswordhash", "tpmownerpasswordhash", "tpmownerpassword", "tpmownerauth", "ownerauth",
        "tpmhash", "mstpmownerinformation",
    ]),
    (Kind, &["kind", "secrettype"]),
    (Secret, &[
        "secret", "recoverypassword", "recoverykey", "msfverecoverypassword", "bitlockerrecoverypassword",
        "bitlockerrecoverykey", "bitlockerkey", "bitlockerpassword", "numericalpassword", "recoverypasswords",
        "recoverykeys", "filevaultrecoverykey", "personalrecoverykey", "wiederherstellungsschlüssel",
        "wiederherstellungskennwort", "clédérécupération", "clavederecuperación", "chiavediripristino", "password",
        "key", "bitlockerrecoverykeys", "bitlockerkeys", "filevaultkey", "individualrecoverykey", "recoverycode",
    ]),
    (KeyId, &[
        "keyid", "recoverykeyid", "passwordid", "recoverypasswordid", "bitlockerrecoverykeyid", "bitlockerkeyid",
        "keyprotectorid", "protectorid", "recoveryguid", "msfverecoveryguid", "numericalpasswordid", "keyids",
        "recoverykeyids", "keyidentifier", "id",
    ]),
    (Package, &["package", "keypackage", "recoverykeypackage", "recoverypackage", "msfvekeypackage"]),
    (User, USERS),
    (Created, &[
        "created", "createddatetime", "whencreated", "dateescrowed", "escrowedat", "creationdate", "updatedat",
        "createdat", "createdon", "createddate", "datecreated", "creationtime", "keycreated", "escrowdate",
        "backupdate", "backuptime", "dateadded", "lastupdatetime", "lastupdated", "lastupdate", "updated",
        "lastmodified", "lastmodifieddatetime", "whenchanged", "timestamp", "datetime",
    ]),
    (Date, &["date", "datum"]),
    (Time, &["time"]),
    (Domain, &["domain", "domainname", "machinedomain"]),
    (Device, DEVICES),
    (DistinguishedName, DISTINGUISHED_NAMES),
    (Parent, &["lastknownparent"]),
    (Serial, SERIAL_COLUMNS),
    (Name, &["computername", "devicename", "hostname", "name", "displayname", "assetname", "systemname"]),
];

/// The columns of a table of machines.
#[rustfmt::skip]
pub(super) const MACHINE_COLUMNS: [(ImportColumn, ColumnNames); 14] = [
    (Machine, &[
        "machine", "computername", "pscomputername", "machinename", "devicename", "computer", "hostname", "pcname",
        "serialnumber", "serial", "netbiosname0", "name0", "systemname", "endpointname", "assetname",
    ]),
    (DistinguishedName, DISTINGUISHED_NAMES),
    (Class, &["objectclass"]),
    (Domain, &["domain", "domainname"]),
    (Name, &["name", "displayname", "dnshostname", "assetname", "systemname", "devicename"]),
    (Device, DEVICES),
    (Make, &["make", "manufacturer", "vendor"]),
    (Model, &["model"]),
    (Type, &["type", "machinetype", "devicetype"]),
    (Os, &["os", "operatingsystem"]),
    (Unit, &["ou", "organizationalunit", "organisationalunit", "orgunitpath"]),
    (User, USERS),
    (Serial, SERIAL_COLUMNS),
    (Created, &[
        "created", "enrolleddatetime", "enrollmentdate", "registrationdatetime", "registrationtime", "createddatetime",
    ]),
];

/// Names of a column of distinguished names, in either table.
pub(super) const DISTINGUISHED_NAMES: ColumnNames =
    &["distinguishedname", "dn", "computerdistinguishedname", "computerdn"];

/// Names of a column with Microsoft's id of the device, in either table. Beside one of the others, `deviceid` is Intune's own.
pub(super) const DEVICES: ColumnNames =
    &["azureaddeviceid", "entradeviceid", "microsoftentradeviceid", "deviceid"];

/// Parts of the names of columns that make a table one about encryption.
pub(super) const ENCRYPTION_WORDS: [&str; 5] = ["bitlocker", "filevault", "encrypt", "protect", "tpm"];

/// Names of columns that give a machine its id only if no better column does.
pub(super) const LAST_RESORTS: ColumnNames = &["name", "displayname", "dnshostname", "uuid"];

/// Names of a column of users, in either table. The user who signed in last is missing: that may be a
/// technician.
#[rustfmt::skip]
const USERS: ColumnNames = &[
    "user", "owner", "userprincipalname", "upn", "primaryuser", "primaryuserupn", "username", "assigneduser", "users",
    "primaryuserprincipalname", "primaryusername", "primaryusers", "ownerupn", "owners", "registeredowner",
    "registeredowners", "deviceowner", "assignedto", "enduser", "endusers", "idpusername",
];
