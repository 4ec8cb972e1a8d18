-- The fleet in PostgreSQL. Whoever writes a key or a report also judges the machine, and stores the verdict on its row.
-- So no list, count or export needs a join.

CREATE EXTENSION pg_trgm;

-- In the order of urgency.
CREATE TYPE status AS ENUM ('non-compliant', 'unknown', 'exempt', 'temporarily-exempt', 'not-enforced', 'compliant');

CREATE TABLE machine (
    last_contact timestamptz NOT NULL,
    reported_at timestamptz NOT NULL,
    state_since timestamptz NOT NULL,
    status status NOT NULL,
    -- The rank of its most urgent finding.
    urgency smallint NOT NULL,
    keys_in_escrow smallint NOT NULL,
    id text NOT NULL,
    name text NOT NULL,
    serial text NOT NULL,
    users text NOT NULL,
    manufacturer text NOT NULL,
    model text NOT NULL,
    reasons text,
    findings text,
    os_drive text NOT NULL,
    fixed_drives text NOT NULL,
    -- The id, the name, the serial number and the accounts, each without case and separators.
    search text NOT NULL,
    -- These are the same for all machines of the bench.
    removable_drives text NOT NULL DEFAULT 'none',
    domain text NOT NULL DEFAULT 'CORP',
    type text NOT NULL DEFAULT 'portable',
    os text NOT NULL DEFAULT 'Windows 11 24H2',
    policy_enforcement text DEFAULT 'enforced',
    policy_cipher text DEFAULT 'xts-aes-256',
    policy_os_drive text DEFAULT 'required',
    policy_os_protector text,
    policy_fixed_drives text DEFAULT 'required',
    policy_removable_drives text DEFAULT 'not-configured',
    clock_ahead text DEFAULT 'no',
    exemption text NOT NULL DEFAULT 'none',
    exempt_since timestamptz,
    exempt_until timestamptz,
    status_until timestamptz,
    rotation_owed_since timestamptz,
    error_code integer,
    error text
);

CREATE TABLE machine_user (machine text NOT NULL, domain text NOT NULL, account text NOT NULL);

CREATE TABLE volume (
    machine text NOT NULL,
    volume text NOT NULL,
    encrypted boolean NOT NULL,
    recovery_key uuid NOT NULL
);

CREATE TABLE recovery_key (
    id uuid NOT NULL,
    machine text NOT NULL,
    volume text NOT NULL,
    state text NOT NULL DEFAULT 'active',
    escrowed_at timestamptz NOT NULL DEFAULT now(),
    sealed bytea NOT NULL DEFAULT decode(repeat('5a', 96), 'hex')
);

-- Older reports are stale, and older contacts are silence.
CREATE FUNCTION cutoff() RETURNS timestamptz STABLE PARALLEL SAFE LANGUAGE sql
    RETURN now() - interval '720 hours';

-- The columns of `report enterprise --details`. Only what depends on the time is computed.
CREATE VIEW details AS SELECT
    id AS machine, name AS computer_name, domain,
    CASE WHEN reported_at < cutoff() THEN 'unknown' ELSE status END AS status,
    CASE WHEN reported_at < cutoff() THEN concat_ws('; ', 'stale', reasons) ELSE reasons END AS reasons,
    status_until, exemption, exempt_since, exempt_until, users, os_drive, fixed_drives, removable_drives,
    policy_enforcement, policy_cipher, policy_os_drive, policy_os_protector, policy_fixed_drives, policy_removable_drives,
    manufacturer, model, type, os, error_code, error, last_contact, reported_at, clock_ahead, state_since,
    NULL::text AS told_later, keys_in_escrow, rotation_owed_since,
    CASE WHEN last_contact < cutoff() THEN concat_ws('; ', findings, 'machine-silent') ELSE findings END AS findings
FROM machine;
