-- The append of a share in a store that is spread before it is migrated. It replaces the function of
-- 0.4.0, which knows no packs.

-- As `add_records`, but it takes the positions: `ends` counts the records up to each change's last.
-- `laned` has the changes that set their stream's places in lanes, `place_ends` counts their places,
-- and the last two arrays describe these. Returns the positions of the first and the last record.
CREATE OR REPLACE FUNCTION {s}.add_shared_records(
    _kind smallint, _at_ms bigint, snapshots bytea[],
    names bytea[], slots integer[], states bytea[], labels bytea[], marks bytea[],
    opens boolean[], keeps boolean[], cuts boolean[], counts bigint[], ends bigint[],
    changes integer[], followers bigint[], bodies bytea[],
    laned integer[], place_ends integer[], branches smallint[], keys bytea[]
) RETURNS bigint[] LANGUAGE plpgsql
SET enable_seqscan = off SET enable_bitmapscan = off SET enable_hashjoin = off
SET enable_mergejoin = off SET plan_cache_mode = force_generic_plan SET jit = off AS $$
DECLARE
    positions bigint[] := {s}.next_positions(_kind, ends[cardinality(ends)]::integer);
    ids bigint[];
    versions bigint[];
    _name bytea;
    cut record;
    place integer := 0;
    own smallint[];
    had record;
    at integer;
BEGIN
    FOREACH _name IN ARRAY snapshots LOOP
        SELECT id, first_version INTO cut FROM {s}.stream WHERE kind = _kind AND name = _name;
        DELETE FROM {s}.record WHERE stream = cut.id AND version >= cut.first_version;
    END LOOP;
    WITH written AS (
        INSERT INTO {s}.stream AS was (
            kind, name, slot, state, label, mark, is_open, is_kept, changed_at_ms,
            last_position, last_version, first_position, first_version
        )
        SELECT _kind, c.name, c.slot, c.state, c.label, c.mark, c.is_open, c.is_kept, _at_ms,
            positions[c.last], c.count,
            positions[CASE WHEN c.is_cut THEN c.last ELSE c.last - c.count + 1 END],
            CASE WHEN c.is_cut THEN c.count ELSE 1 END
        FROM unnest(names, slots, states, labels, marks, opens, keeps, cuts, counts, ends)
            AS c (name, slot, state, label, mark, is_open, is_kept, is_cut, count, last)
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
    SELECT array_agg(id), array_agg(last_version) INTO ids, versions
        FROM (SELECT * FROM written ORDER BY last_position) AS ordered;
    -- Another share can take positions between those of a pack. Then the pack lists its own.
    INSERT INTO {s}.record (stream, version, position, at_ms, body)
        SELECT ids[r.change], versions[r.change] - r.following, positions[r.last], _at_ms,
            CASE WHEN positions[r.last] - positions[r.last - r.earlier] = r.earlier THEN r.body
            ELSE (
                SELECT string_agg(decode('f7', 'hex') || int8send(positions[nth]), '' ORDER BY nth)
                FROM generate_series(r.last - r.earlier, r.last) AS nth
            ) || r.body END
        FROM (
            SELECT *, ends[change] - following AS last,
                CASE WHEN body = '' THEN 0 ELSE greatest(get_byte(body, 0) - 248, 0) END AS earlier
            FROM unnest(changes, followers, bodies) AS sent (change, following, body)
        ) AS r;
    FOR one IN 1 .. cardinality(laned) LOOP
        _name := names[laned[one]];
        own := branches[place + 1 : place_ends[one]];
        FOR had IN SELECT * FROM {s}.lane WHERE stream = _name LOOP
            at := array_position(own, had.branch);
            IF keys[place + at] = had.key THEN
                own[at] := NULL;
            ELSE
                DELETE FROM {s}.lane WHERE key = had.key AND number = had.number;
            END IF;
        END LOOP;
        FOR nth IN 1 .. cardinality(own) LOOP
            CONTINUE WHEN own[nth] IS NULL;
            INSERT INTO {s}.lane (key, number, stream, branch) VALUES (
                keys[place + nth], positions[ends[laned[one]]] * 256 + own[nth],
                _name, own[nth]
            );
        END LOOP;
        place := place_ends[one];
    END LOOP;
    RETURN ARRAY[positions[1], positions[cardinality(positions)]];
END $$;
