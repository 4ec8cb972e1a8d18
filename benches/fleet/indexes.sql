-- The keys and indexes of schema.sql. They are built after the load.

ALTER TABLE machine ADD PRIMARY KEY (id);
ALTER TABLE machine_user ADD PRIMARY KEY (account, domain, machine);
ALTER TABLE volume ADD PRIMARY KEY (machine, volume);
ALTER TABLE recovery_key ADD PRIMARY KEY (id);
CREATE INDEX ON recovery_key (machine);

-- The summary reads only this index. It also orders the machines of a status by their reports.
CREATE INDEX ON machine (status, reported_at, id);
CREATE INDEX ON machine (reported_at, id);
-- The order of urgency, for the machines with a recent report and for the stale ones.
CREATE INDEX ON machine (urgency, status, id);
CREATE INDEX ON machine (urgency, reported_at, id);
CREATE INDEX ON machine (id) WHERE findings IS NOT NULL;
-- Patterns of names, and the search.
CREATE INDEX ON machine USING gin (id gin_trgm_ops, name gin_trgm_ops);
CREATE INDEX ON machine USING gin (search gin_trgm_ops);
