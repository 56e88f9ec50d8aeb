-- The tables and functions of one program. {schema} stands for its quoted name. Only the table `states` is public.
-- This is the first released schema: changes belong in migration.sql.

-- One row. Clients with a format from `oldest_format` on can use the schema.
CREATE TABLE {schema}.meta (
    program text NOT NULL,
    format int NOT NULL,
    oldest_format int NOT NULL,
    key bytea NOT NULL,
    is_deployed boolean NOT NULL DEFAULT false
);

-- Names are bytes, so that their order does not depend on a collation.
CREATE TABLE {schema}.variables (name bytea PRIMARY KEY, version bytea NOT NULL, value bytea NOT NULL)
PARTITION BY RANGE (name);
-- Free space in each page lets most updates leave the index unchanged.
CREATE TABLE {schema}.variables_other PARTITION OF {schema}.variables DEFAULT WITH (fillfactor = 80);
CREATE TABLE {schema}.variables_json PARTITION OF {schema}.variables FOR VALUES FROM ('json/') TO ('json0')
WITH (fillfactor = 80);
-- Queues. Deleted rows slow their searches, so they are vacuumed often, however large the other partitions are.
CREATE TABLE {schema}.variables_due PARTITION OF {schema}.variables FOR VALUES FROM ('due/') TO ('due0')
WITH (autovacuum_vacuum_scale_factor = 0, autovacuum_vacuum_threshold = 10000, vacuum_truncate = false);
CREATE TABLE {schema}.variables_work PARTITION OF {schema}.variables FOR VALUES FROM ('work/') TO ('work0')
WITH (autovacuum_vacuum_scale_factor = 0, autovacuum_vacuum_threshold = 10000, vacuum_truncate = false);

-- The number of the last batch of each connection that writes.
CREATE TABLE {schema}.writers (id bigint PRIMARY KEY, batch bigint NOT NULL, used timestamptz NOT NULL)
WITH (fillfactor = 10);
-- Batches that were confirmed to a writer, and that it has found missing.
CREATE TABLE {schema}.losses (
    writer bigint NOT NULL,
    host text NOT NULL,
    batches bigint NOT NULL,
    noticed timestamptz NOT NULL
);

CREATE TABLE {schema}.states (kind text, key text, state jsonb NOT NULL, PRIMARY KEY (kind, key))
WITH (fillfactor = 80);

-- Copies a variable json/KIND/…, whose value is the JSON array [KEY, STATE], to the table `states`.
CREATE FUNCTION {schema}.copy_state() RETURNS trigger LANGUAGE plpgsql AS $$
DECLARE
    pair jsonb := convert_from(coalesce(NEW.value, OLD.value), 'UTF8');
    its_kind text := split_part(convert_from(coalesce(NEW.name, OLD.name), 'UTF8'), '/', 2);
BEGIN
    IF TG_OP = 'DELETE' THEN
        DELETE FROM {schema}.states WHERE kind = its_kind AND key = pair ->> 0;
    ELSE
        INSERT INTO {schema}.states VALUES (its_kind, pair ->> 0, pair -> 1)
        ON CONFLICT (kind, key) DO UPDATE SET state = excluded.state;
    END IF;
    RETURN NULL;
END $$;
CREATE TRIGGER copy_state AFTER INSERT OR UPDATE OR DELETE ON {schema}.variables_json
FOR EACH ROW EXECUTE FUNCTION {schema}.copy_state();

-- Moves the counter of a writer beyond all batches that it has sent, so that none of them can still be applied.
-- Returns the number of its confirmed batches that were ever found missing.
CREATE FUNCTION {schema}.settle(own bigint, own_host text, confirmed bigint, target bigint) RETURNS bigint
LANGUAGE plpgsql SET lock_timeout = '3s' AS $$
DECLARE
    stored bigint;
BEGIN
    SELECT batch INTO stored FROM {schema}.writers WHERE id = own FOR UPDATE;
    IF coalesce(stored, 0) < confirmed THEN
        INSERT INTO {schema}.losses VALUES (own, own_host, confirmed - coalesce(stored, 0), now());
    END IF;
    INSERT INTO {schema}.writers AS w VALUES (own, target, now())
    ON CONFLICT (id) DO UPDATE SET batch = greatest(w.batch, target), used = now();
    -- Running writers call this function every hour.
    DELETE FROM {schema}.writers WHERE used < now() - interval '30 days';
    DELETE FROM {schema}.losses WHERE noticed < now() - interval '30 days';
    RETURN (SELECT coalesce(sum(batches), 0) FROM {schema}.losses WHERE writer = own);
END $$;

-- Applies independent commits, and returns the numbers of those that have expected another version.
-- The arrays have one element for each change, sorted by name so that batches lock rows in one order.
-- Actions: 0 sets, 1 removes, 2 only checks. An expected version of NULL: the variable must not exist.
CREATE FUNCTION {schema}.commit_batch(own bigint, previous bigint, commits int[], actions smallint[],
    names bytea[], expected bytea[], versions bytea[], contents bytea[]) RETURNS int[]
LANGUAGE plpgsql SET lock_timeout = '3s' {by_index} AS $$
DECLARE
    stale int[];
    absent bytea[] := '{}';
BEGIN
    UPDATE {schema}.writers SET batch = previous + 1 WHERE id = own AND batch = previous;
    IF NOT FOUND THEN
        RAISE EXCEPTION 'the batch does not follow the last one of its writer' USING ERRCODE = 'TP001';
    END IF;

    stale := ARRAY(
        SELECT c.number FROM unnest(commits, actions, names, expected) c(number, action, name, was)
        WHERE c.was IS DISTINCT FROM CASE c.action
            WHEN 2 THEN (SELECT v.version FROM {schema}.variables v WHERE v.name = c.name FOR SHARE)
            ELSE (SELECT v.version FROM {schema}.variables v WHERE v.name = c.name FOR UPDATE) END);

    UPDATE {schema}.variables v SET version = c.version, value = c.value
    FROM unnest(commits, actions, names, expected, versions, contents) c(number, action, name, was, version, value)
    WHERE v.name = c.name AND c.action = 0 AND c.was IS NOT NULL AND c.number <> ALL (stale);

    IF array_position(expected, NULL) IS NOT NULL THEN
        -- Only a row can be locked, so a check for absence inserts one, which is removed below. If another
        -- batch has inserted a name meanwhile, this one fails with a unique violation, and is sent again.
        absent := ARRAY(
            SELECT DISTINCT c.name FROM unnest(commits, actions, names, expected) c(number, action, name, was)
            WHERE c.action = 2 AND c.was IS NULL AND c.number <> ALL (stale));
        INSERT INTO {schema}.variables
        SELECT c.name, c.version, c.value
        FROM unnest(commits, actions, names, expected, versions, contents) c(number, action, name, was, version, value)
        WHERE c.action = 0 AND c.was IS NULL AND c.number <> ALL (stale)
        UNION ALL SELECT unnest(absent), '', '';
    END IF;

    IF 1 = ANY (actions) OR cardinality(absent) > 0 THEN
        DELETE FROM {schema}.variables v USING (
            SELECT c.name FROM unnest(commits, actions, names) c(number, action, name)
            WHERE c.action = 1 AND c.number <> ALL (stale)
            UNION ALL SELECT unnest(absent)) c
        WHERE v.name = c.name;
    END IF;
    RETURN stale;
END $$;

-- Reads the variables `names`, and then ranges of variables. Each row has the number of its request, from 1.
CREATE FUNCTION {schema}.read_batch(names bytea[], firsts bytea[], ends bytea[], limits bigint[], with_values boolean[])
RETURNS TABLE (request bigint, found_name bytea, found_version bytea, found_value bytea)
LANGUAGE plpgsql STABLE {by_index} AS $$
BEGIN
    IF cardinality(names) > 0 THEN
        RETURN QUERY SELECT r.number, v.name, v.version, v.value
        FROM unnest(names) WITH ORDINALITY r(name, number) JOIN {schema}.variables v ON v.name = r.name;
    END IF;
    IF cardinality(firsts) > 0 THEN
        RETURN QUERY SELECT cardinality(names) + r.number, v.name, v.version,
            CASE WHEN r.with_value THEN v.value ELSE ''::bytea END
        FROM unnest(firsts, ends, limits, with_values) WITH ORDINALITY r(low, high, most, with_value, number),
        LATERAL (SELECT * FROM {schema}.variables v WHERE v.name >= r.low AND v.name < r.high
            ORDER BY v.name LIMIT r.most) v;
    END IF;
END $$;
