-- The limits that apply to this server, as one line of JSON. `members` has the members' names.
WITH settings AS (SELECT jsonb_object_agg(name, setting) AS s FROM pg_settings),
found AS (
    SELECT limits.* FROM settings, LATERAL (VALUES
        ((s->>'server_version_num')::int < 130000, true,
            'PostgreSQL ' || (s->>'server_version') || ' cannot follow a new primary without a restart',
            'upgrade to PostgreSQL 13 or later'),
        (NOT current_setting('is_superuser')::bool, true,
            'the agent''s user ' || session_user || ' is no superuser, so it cannot fail over',
            'make it one, or change `user` in [adapter.postgres]'),
        (EXISTS (SELECT FROM pg_stat_activity WHERE application_name ~ '^Patroni( |$)'), true,
            'Patroni is connected, and would undo a promotion by Quorate',
            'let only one of the two fail over this cluster'),
        (s->>'hot_standby' = 'off', false,
            'hot_standby is off, so as a standby this server could be neither read nor promoted',
            'set hot_standby = on'),
        (s->>'wal_log_hints' = 'off' AND s->>'data_checksums' = 'off', false,
            'wal_log_hints and data checksums are off, so pg_rewind cannot rejoin this server after a failover',
            'set wal_log_hints = on, and restart the server'),
        (s->>'full_page_writes' = 'off', false,
            'full_page_writes is off, so pg_rewind cannot rejoin a former primary to this server',
            'set full_page_writes = on, and reload'),
        (s->>'wal_keep_size' = '0', false,
            'wal_keep_size is 0, so a checkpoint may remove WAL that a standby or pg_rewind needs after a failover',
            'set wal_keep_size = 1GB or more, and reload'),
        (s->>'fsync' = 'off', false,
            'fsync is off, so a power cut or a fence can lose commits that counted as safe',
            'set fsync = on, and reload'),
        (s->>'wal_receiver_timeout' = '0', false,
            'wal_receiver_timeout is 0, so a hung primary is replaced only once operators isolate it',
            'reset wal_receiver_timeout, and reload')
    ) AS limits (applies, blocks, fact, fix)
    UNION ALL
    SELECT count(*) > 0, true,
        'the start command sets ' || string_agg(name, ', ') || ', so a failover cannot change that',
        'move it to postgresql.conf, and restart the server'
    FROM pg_settings
    WHERE source = 'command line'
        AND name IN ('primary_conninfo', 'primary_slot_name', 'recovery_min_apply_delay')
    UNION ALL
    SELECT count(*) > 0, false,
        min(name) || ' is set, so as a standby this server would never be promoted',
        'remove that setting, and restart the server'
    FROM pg_settings
    WHERE setting <> '' AND name ~ '^recovery_target(_lsn|_name|_time|_xid)?$'
    UNION ALL
    SELECT count(*) > 0, false,
        'a failover can lose commits unnoticed, because synchronous_commit is lowered for '
            || string_agg(coalesce(nullif(concat_ws(' in ', 'role ' || rolname, 'database ' || datname), ''), 'all roles'), ', '),
        'reset it with ALTER ROLE or ALTER DATABASE, unless those commits may be lost'
    FROM pg_db_role_setting
        LEFT JOIN pg_roles ON pg_roles.oid = setrole
        LEFT JOIN pg_database ON pg_database.oid = setdatabase,
        unnest(setconfig) AS entry
    WHERE entry ~* '^synchronous_commit=(off|false|no|0|local|remote_write)$'
        AND current_setting('synchronous_standby_names') <> ''
    UNION ALL
    SELECT count(*) > 0, false,
        'nobody uses the replication slots ' || string_agg(slot_name, ', ' ORDER BY slot_name) || ', which keep WAL until the disk is full',
        'start their consumers, or drop them with pg_drop_replication_slot()'
    FROM pg_replication_slots AS slot
    WHERE NOT active AND restart_lsn IS NOT NULL AND NOT to_jsonb(slot) @> '{"synced": true}'
        AND coalesce(current_setting('max_slot_wal_keep_size', true), '-1') = '-1'
    UNION ALL
    -- The column `failover` exists from version 17 on.
    SELECT count(*) > 0, false,
        'a new primary would lack the logical slots ' || string_agg(slot_name, ', '),
        'use the failover slots of PostgreSQL 17, or plan to set up their subscribers again'
    FROM pg_replication_slots AS slot
    WHERE slot_type = 'logical' AND NOT temporary AND NOT pg_is_in_recovery()
        AND NOT to_jsonb(slot) @> '{"failover": true}'
    UNION ALL
    SELECT count(*) > 0, false,
        'a failover points only members at the new primary, and these consumers of WAL have no member''s name: '
            || string_agg(DISTINCT application_name, ', '),
        'set a member''s cluster_name to its name; give any other consumer an address that follows the primary'
    FROM pg_stat_replication
    WHERE state = 'streaming' AND NOT pg_is_in_recovery() AND application_name <> 'pg_basebackup'
        AND lower(application_name) <> ALL (string_to_array(lower(:members), ','))
        AND NOT EXISTS (SELECT FROM pg_replication_slots WHERE active_pid = pid AND slot_type = 'logical')
)
SELECT jsonb_build_object(
    'major', (s->>'server_version_num')::int / 10000,
    'directory', s->>'data_directory',
    'limits', ARRAY(SELECT to_jsonb(found) FROM found WHERE applies))
FROM settings
