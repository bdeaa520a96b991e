-- The content of a batch of a log.

-- A row of `record` as a part of a bundle. A bundle stays as it is, so bundles never nest.
CREATE OR REPLACE FUNCTION {s}.bundled(_position bigint, at_ms bigint, body bytea) RETURNS bytea
LANGUAGE sql IMMUTABLE AS $$
    SELECT CASE WHEN substring(body FOR 1) = decode('f6', 'hex') THEN body
        ELSE decode('f6', 'hex') || int8send(_position) || int8send(at_ms)
            || int4send(length(body)) || body END
$$;

-- Moves finished streams back, for a change that follows in the same transaction.
CREATE OR REPLACE FUNCTION {s}.reopen(addresses tid[]) RETURNS void LANGUAGE plpgsql AS $$
DECLARE
    was {s}.finished;
    _id bigint;
BEGIN
    FOR was IN SELECT * FROM {s}.take_finished(addresses) LOOP
        INSERT INTO {s}.stream (
            kind, name, slot, state, label, mark, is_open, is_kept, changed_at_ms,
            last_position, last_version, first_position, first_version
        ) VALUES (
            was.kind, was.name, was.slot, was.state, was.label, was.mark, true, false,
            was.changed_at_ms, was.last_position, was.last_version, was.first_position,
            was.first_version
        ) RETURNING id INTO _id;
        INSERT INTO {s}.record (stream, version, position, at_ms, body)
            VALUES (_id, was.last_version, was.last_position, was.changed_at_ms, was.bundle);
    END LOOP;
END $$;

-- The arrays from `names` to `ends` have an element for each change; `ends` counts the records up to
-- its last. The next three have one for each row of records: its change, from 1, and how many records
-- of that change follow it. Of a change with a snapshot, only the snapshot is sent. `positions` has
-- those of all records, in rising order. `unchecked` has the names that may be in `finished`.
--
-- For a usual batch, starting the statements takes about as long as running them. So they have few
-- plan nodes, and read the arrays by subscript, since `unnest` in `FROM` stores each array again.
CREATE OR REPLACE FUNCTION {s}.write_changes(
    _kind smallint, _at_ms bigint, snapshots bytea[],
    names bytea[], slots integer[], states bytea[], labels bytea[], marks bytea[],
    opens boolean[], keeps boolean[], cuts boolean[], counts bigint[], ends bigint[],
    changes integer[], followers bigint[], bodies bytea[],
    _generation smallint, unchecked bytea[], positions bigint[]
) RETURNS void LANGUAGE plpgsql
SET enable_seqscan = off SET enable_bitmapscan = off SET enable_hashjoin = off
SET enable_mergejoin = off SET enable_tidscan = on SET plan_cache_mode = force_generic_plan
SET jit = off AS $$
DECLARE
    -- A larger stream stays in `stream`: to write it again would cost more than its index entries.
    bundle_bytes_max CONSTANT integer := 16384;
    bundle_records_max CONSTANT integer := 256;
    has_generations boolean := {s}.generations(_kind) <> '{}';
    generations smallint[];
    reopened tid[];
    -- For each change that finishes its stream, the end of the bundle.
    bundle_ends bytea[];
    -- The changes whose streams have moved to `finished`: as a list, and as a flag for each change.
    finished_changes integer[];
    is_finished boolean[];
    has_labels boolean;
    addresses tid[];
    ids bigint[];
    versions bigint[];
    _change integer;
    _name bytea;
    cut record;
BEGIN
    IF has_generations AND unchecked <> '{}' THEN
        generations := {s}.generations_of(_kind, unchecked);
        SELECT array_agg(f.ctid) INTO reopened FROM unnest(unchecked) AS wanted, LATERAL (
            SELECT ctid FROM {s}.finished
            WHERE generation = ANY (generations) AND kind = _kind AND name = wanted
                AND NOT EXISTS (SELECT FROM {s}.stream WHERE kind = _kind AND name = wanted)
            LIMIT 1
        ) AS f;
        IF reopened IS NOT NULL THEN
            PERFORM {s}.reopen(reopened);
        END IF;
    END IF;
    FOREACH _name IN ARRAY snapshots LOOP
        SELECT id, first_version INTO cut FROM {s}.stream WHERE kind = _kind AND name = _name;
        DELETE FROM {s}.record WHERE stream = cut.id AND version >= cut.first_version;
    END LOOP;
    IF has_generations AND false = ANY (opens) THEN
        bundle_ends := array_fill(''::bytea, ARRAY[cardinality(names)]);
        FOR nth IN 1 .. cardinality(bodies) LOOP
            _change := changes[nth];
            CONTINUE WHEN opens[_change] OR keeps[_change]
                OR length(bundle_ends[_change]) > bundle_bytes_max;
            bundle_ends[_change] := bundle_ends[_change]
                || {s}.bundled(positions[ends[_change] - followers[nth]], _at_ms, bodies[nth]);
        END LOOP;
        WITH finishing AS MATERIALIZED (
            SELECT * FROM (
                SELECT change, was.id, was.ctid AS address, was.first_position, was.first_version,
                    CASE WHEN was.id IS NULL THEN marks[change] ELSE was.mark END AS mark,
                    coalesce(was.last_version, 0) + counts[change] AS last_version,
                    coalesce((
                        SELECT string_agg({s}.bundled(position, at_ms, body), '') FROM (
                            -- A body that is cut off here makes the bundle too large to be stored.
                            SELECT position, at_ms, substring(body FOR bundle_bytes_max + 1) AS body
                            FROM {s}.record WHERE stream = was.id ORDER BY version
                        ) AS earlier
                    ), '') || bundle_ends[change] AS bundle
                FROM unnest(array_positions(opens, false)) AS change
                LEFT JOIN LATERAL (
                    SELECT ctid, * FROM {s}.stream WHERE kind = _kind AND name = names[change]
                    OFFSET 0
                ) AS was ON true
                WHERE NOT keeps[change] AND (
                    cuts[change] OR was.id IS NULL
                    OR was.last_version - was.first_version < bundle_records_max
                )
                OFFSET 0
            ) AS closing WHERE length(bundle) <= bundle_bytes_max
        ), added_rows AS (
            INSERT INTO {s}.finished (
                generation, kind, name, slot, state, label, mark, changed_at_ms, bundle,
                last_position, last_version, first_position, first_version
            )
            SELECT _generation, _kind, names[change], slots[change], states[change], labels[change],
                mark, _at_ms, bundle, positions[ends[change]], last_version,
                CASE WHEN cuts[change] THEN positions[ends[change]]
                    ELSE coalesce(first_position, positions[ends[change] - counts[change] + 1]) END,
                CASE WHEN cuts[change] THEN last_version ELSE coalesce(first_version, 1) END
            FROM finishing
        )
        SELECT array_agg(change), array_agg(address), array_agg(id),
            bool_or(position('!#'::bytea IN labels[change]) > 0)
            INTO finished_changes, addresses, ids, has_labels FROM finishing;
        DELETE FROM {s}.stream WHERE ctid = ANY (addresses);
        DELETE FROM {s}.record WHERE stream = ANY (ids);
        IF _kind = 1 AND has_labels THEN
            INSERT INTO {s}.finished_label (generation, word, position)
                SELECT _generation, {s}.label_words(labels[change]), positions[ends[change]]
                FROM unnest(finished_changes) AS change;
        END IF;
        IF cardinality(finished_changes) = cardinality(names) THEN
            RETURN;
        END IF;
        FOREACH _change IN ARRAY coalesce(finished_changes, '{}') LOOP
            is_finished[_change] := true;
        END LOOP;
    END IF;
    WITH written AS (
        INSERT INTO {s}.stream AS was (
            kind, name, slot, state, label, mark, is_open, is_kept, changed_at_ms,
            last_position, last_version, first_position, first_version
        )
        SELECT _kind, names[change], slots[change], states[change], labels[change], marks[change],
            opens[change], keeps[change], _at_ms, positions[ends[change]], counts[change],
            positions[ends[change] - CASE WHEN cuts[change] THEN 0 ELSE counts[change] - 1 END],
            CASE WHEN cuts[change] THEN counts[change] ELSE 1 END
        FROM generate_series(1, cardinality(names)) AS change
        WHERE is_finished[change] IS NOT true
        ON CONFLICT (kind, name) DO UPDATE SET
            state = excluded.state, label = excluded.label, is_open = excluded.is_open,
            is_kept = excluded.is_kept, changed_at_ms = excluded.changed_at_ms,
            last_position = excluded.last_position,
            last_version = was.last_version + excluded.last_version,
            first_position = CASE WHEN was.name IN (SELECT unnest(snapshots))
                THEN excluded.last_position ELSE was.first_position END,
            first_version = CASE WHEN was.name IN (SELECT unnest(snapshots))
                THEN was.last_version + excluded.last_version ELSE was.first_version END
        RETURNING id, last_position, last_version
    )
    SELECT array_agg(id), array_agg(last_version) INTO ids, versions FROM (
        SELECT * FROM written
        UNION ALL SELECT NULL, positions[ends[unnest(finished_changes)]], NULL
        ORDER BY last_position
    ) AS ordered;
    -- Subscripts, since a join that was planned for ten rows takes quadratic time.
    INSERT INTO {s}.record (stream, version, position, at_ms, body)
        SELECT ids[change], versions[change] - following, positions[ends[change] - following],
            _at_ms, body
        FROM (SELECT unnest(changes), unnest(followers), unnest(bodies))
            AS sent (change, following, body)
        WHERE ids[change] IS NOT NULL;
END $$;

-- As `write_changes`, for a share: it takes the positions, and returns the first and the last.
-- `laned` has the changes that set their stream's places in lanes, `place_ends` counts their places,
-- and the last two arrays describe these.
CREATE OR REPLACE FUNCTION {s}.write_shared_changes(
    _kind smallint, _at_ms bigint, snapshots bytea[],
    names bytea[], slots integer[], states bytea[], labels bytea[], marks bytea[],
    opens boolean[], keeps boolean[], cuts boolean[], counts bigint[], ends bigint[],
    changes integer[], followers bigint[], bodies bytea[], _generation smallint, unchecked bytea[],
    laned integer[], place_ends integer[], branches smallint[], keys bytea[]
) RETURNS bigint[] LANGUAGE plpgsql AS $$
DECLARE
    positions bigint[] := {s}.next_positions(_kind, ends[cardinality(ends)]::integer);
    last_record integer;
    earlier integer;
BEGIN
    -- Another share can take positions between those of a pack. Then the pack lists its own.
    FOR nth IN 1 .. cardinality(bodies) LOOP
        CONTINUE WHEN bodies[nth] = '';
        last_record := ends[changes[nth]] - followers[nth];
        earlier := greatest(get_byte(bodies[nth], 0) - 248, 0);
        CONTINUE WHEN positions[last_record] - positions[last_record - earlier] = earlier;
        FOR listed IN REVERSE last_record .. last_record - earlier LOOP
            bodies[nth] := decode('f7', 'hex') || int8send(positions[listed]) || bodies[nth];
        END LOOP;
    END LOOP;
    PERFORM {s}.write_changes(
        _kind, _at_ms, snapshots, names, slots, states, labels, marks, opens, keeps, cuts, counts,
        ends, changes, followers, bodies, _generation, unchecked, positions
    );
    FOR nth IN 1 .. cardinality(laned) LOOP
        PERFORM {s}.set_lanes(
            names[laned[nth]], positions[ends[laned[nth]]],
            branches[coalesce(place_ends[nth - 1], 0) + 1 : place_ends[nth]],
            keys[coalesce(place_ends[nth - 1], 0) + 1 : place_ends[nth]]
        );
    END LOOP;
    RETURN ARRAY[positions[1], positions[cardinality(positions)]];
END $$;

-- Leaves a stream in exactly these lanes. A branch that is in its lane already keeps its place.
CREATE OR REPLACE FUNCTION {s}.set_lanes(
    _name bytea, _position bigint, branches smallint[], keys bytea[]
) RETURNS void LANGUAGE plpgsql
SET enable_seqscan = off SET enable_bitmapscan = off SET plan_cache_mode = force_generic_plan
SET jit = off AS $$
DECLARE
    had record;
    at integer;
BEGIN
    FOR had IN SELECT * FROM {s}.lane WHERE stream = _name LOOP
        at := array_position(branches, had.branch);
        IF keys[at] = had.key THEN
            branches[at] := NULL;
        ELSE
            DELETE FROM {s}.lane WHERE key = had.key AND number = had.number;
        END IF;
    END LOOP;
    FOR nth IN 1 .. cardinality(branches) LOOP
        CONTINUE WHEN branches[nth] IS NULL;
        INSERT INTO {s}.lane (key, number, stream, branch)
            VALUES (keys[nth], _position * 256 + branches[nth], _name, branches[nth]);
    END LOOP;
END $$;
