-- Refuses the lease of a host whose build is below the level of the store. Such a host may have been paused while the
-- level rose, or may skip its own check. Leases are named leases/LEVEL.ID, and up to level 2 leases/ID.
DO $install$ BEGIN
    PERFORM set_config('lock_timeout', '2s', true), pg_advisory_xact_lock(hashtext('{schema}'));
    IF to_regproc('{schema}.check_lease') IS NOT NULL THEN
        RETURN;
    END IF;
    CREATE FUNCTION {schema}.check_lease() RETURNS trigger LANGUAGE plpgsql AS $$
    DECLARE
        needed int := (SELECT convert_from(value, 'UTF8') FROM {schema}.variables WHERE name = 'store/level');
        own int := coalesce(substring(convert_from(NEW.name, 'UTF8') FROM '^leases/([0-9]+)[.]'), '2');
    BEGIN
        IF own < needed THEN
            -- The host repeats its attempt at once, and each one is logged.
            PERFORM pg_sleep(1);
            RAISE EXCEPTION 'the store has level %, which this build cannot serve: use a build of a later release',
                needed USING ERRCODE = 'object_not_in_prerequisite_state';
        END IF;
        RETURN NULL;
    END $$;
    CREATE TRIGGER check_lease AFTER INSERT ON {schema}.variables_other FOR EACH ROW
    WHEN (NEW.name > 'leases/' AND NEW.name < 'leases0' AND NEW.name <> 'leases/list')
    EXECUTE FUNCTION {schema}.check_lease();
END $install$
