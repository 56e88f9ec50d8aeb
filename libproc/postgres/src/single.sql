-- Adds a quicker form of commit_batch for a batch of one commit. Each change is a statement that finds one row, whereas
-- commit_batch has to start joins over all partitions. The commit must not check that a variable is missing.
-- The function does nothing and returns NULL if a setting could lose the commit.
DO $install$ BEGIN
    PERFORM set_config('lock_timeout', '500ms', true), pg_advisory_xact_lock(hashtext('{schema}'))
    WHERE to_regproc('{schema}.commit_batch_of_one') IS NULL;
    IF to_regproc('{schema}.commit_batch_of_one') IS NOT NULL THEN
        RETURN;
    END IF;
    CREATE FUNCTION {schema}.commit_batch_of_one(own bigint, previous bigint, commits int[], actions smallint[],
        names bytea[], expected bytea[], versions bytea[], contents bytea[]) RETURNS int[]
    LANGUAGE plpgsql SET lock_timeout = '3s' SET plan_cache_mode = force_generic_plan SET enable_seqscan = off
    SET jit = off AS $$
    BEGIN
        IF 'off' IN (current_setting('fsync'), current_setting('synchronous_commit')) THEN
            RETURN NULL;
        END IF;
        UPDATE {schema}.writers SET batch = previous + 1 WHERE id = own AND batch = previous;
        IF NOT FOUND THEN
            RAISE EXCEPTION 'the batch does not follow the last one of its writer' USING ERRCODE = 'TP001';
        END IF;
        BEGIN
            FOR i IN 1..cardinality(names) LOOP
                IF actions[i] = 2 THEN
                    PERFORM FROM {schema}.variables WHERE name = names[i] AND version = expected[i] FOR SHARE;
                ELSIF actions[i] = 1 THEN
                    DELETE FROM {schema}.variables WHERE name = names[i] AND version = expected[i];
                ELSIF expected[i] IS NULL THEN
                    INSERT INTO {schema}.variables VALUES (names[i], versions[i], contents[i]) ON CONFLICT (name) DO NOTHING;
                ELSE
                    UPDATE {schema}.variables SET version = versions[i], value = contents[i]
                    WHERE name = names[i] AND version = expected[i];
                END IF;
                IF NOT FOUND THEN
                    RAISE SQLSTATE 'TP002';
                END IF;
            END LOOP;
        EXCEPTION WHEN SQLSTATE 'TP002' THEN
            RETURN commits[1:1];
        END;
        RETURN '{}';
    END $$;
    GRANT EXECUTE ON FUNCTION {schema}.commit_batch_of_one TO PUBLIC;
END $install$
