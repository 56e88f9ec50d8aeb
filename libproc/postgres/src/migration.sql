-- Updates the objects of schema.sql. Clients of all releases can use the schema before, during and after this.
DO $migrate$ BEGIN
    IF to_regproc('{schema}.row_key') IS NOT NULL THEN
        RETURN;
    END IF;
    PERFORM pg_advisory_xact_lock(hashtext('{schema}'));
    -- Running hosts queue behind a lock that waits, for example for pg_dump.
    SET LOCAL lock_timeout = '500ms';

    -- Updates and deletions in a published table need a replica identity. FULL also suits existing subscribers, whose
    -- tables lack the primary keys.
    ALTER TABLE {schema}.meta REPLICA IDENTITY FULL;
    ALTER TABLE {schema}.losses REPLICA IDENTITY FULL;
    IF NOT EXISTS (SELECT FROM pg_index WHERE indrelid = '{schema}.meta'::regclass AND indisprimary) THEN
        ALTER TABLE {schema}.meta ADD PRIMARY KEY (program);
    END IF;
    IF NOT EXISTS (SELECT FROM pg_index WHERE indrelid = '{schema}.losses'::regclass AND indisprimary) THEN
        ALTER TABLE {schema}.losses ADD PRIMARY KEY (writer, noticed);
    END IF;

    -- Returns the key in the table `states`. Text cannot contain NUL, so such a key keeps the escaped form of its
    -- variable, padded to a length that no other key has.
    CREATE OR REPLACE FUNCTION {schema}.row_key(variable text, key text) RETURNS text LANGUAGE sql IMMUTABLE AS $$
        SELECT CASE WHEN strpos(variable, '@00') = 0 THEN key ELSE rpad(split_part(variable, '/', 3), 256) END
    $$;
    GRANT EXECUTE ON FUNCTION {schema}.row_key TO PUBLIC;

    -- A row that a user has locked must not delay the other commits of a batch. Clients repeat them.
    CREATE OR REPLACE FUNCTION {schema}.copy_state() RETURNS trigger LANGUAGE plpgsql SET lock_timeout = '100ms' AS $$
    DECLARE
        pair jsonb := convert_from(coalesce(NEW.value, OLD.value), 'UTF8');
        variable text := convert_from(coalesce(NEW.name, OLD.name), 'UTF8');
        its_kind text := split_part(variable, '/', 2);
        its_key text := {schema}.row_key(variable, pair ->> 0);
    BEGIN
        IF its_key <> pair ->> 0 AND TG_OP <> 'INSERT' THEN
            -- A row from before the migration has U+FFFD in place of NUL.
            UPDATE {schema}.states SET key = its_key
            WHERE kind = its_kind AND key = pair ->> 0 AND state = convert_from(OLD.value, 'UTF8')::jsonb -> 1
                AND NOT EXISTS (SELECT FROM {schema}.states WHERE kind = its_kind AND key = its_key);
        END IF;
        IF TG_OP = 'DELETE' THEN
            DELETE FROM {schema}.states WHERE kind = its_kind AND key = its_key;
        ELSE
            INSERT INTO {schema}.states VALUES (its_kind, its_key, pair -> 1)
            ON CONFLICT (kind, key) DO UPDATE SET state = excluded.state;
        END IF;
        RETURN NULL;
    END $$;
END $migrate$
