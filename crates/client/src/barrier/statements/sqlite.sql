-- name: claim
-- Parameters: gid, branch, the time in ms. The update locks a row that exists. `DO NOTHING` would
-- not, and a select would not see what other transactions commit while the insert waits for them.
INSERT INTO handfast_barrier AS b (gid, branch, seen_ms) VALUES (?, ?, ?)
    ON CONFLICT (gid, branch) DO UPDATE SET calls = b.calls + 1, seen_ms = excluded.seen_ms
    RETURNING begun, begun_answer, ended, ended_answer;

-- name: mark
SAVEPOINT handfast_barrier;

-- name: take_back
ROLLBACK TO SAVEPOINT handfast_barrier;

-- name: write
-- It must return one row.
UPDATE handfast_barrier SET begun = ?, begun_answer = ?, ended = ?, ended_answer = ?
    WHERE gid = ? AND branch = ? RETURNING calls;

-- name: prune
-- Parameters: a time in ms, the most rows.
DELETE FROM handfast_barrier WHERE rowid IN
    (SELECT rowid FROM handfast_barrier WHERE seen_ms < ? ORDER BY seen_ms LIMIT ?);

-- name: keys_after
-- Parameters: the range of `seen_ms`; the `seen_ms`, gid and branch of the last row that was read;
-- the most rows. A worker asks the node which of these rows it may blank or delete.
SELECT seen_ms, gid, branch FROM handfast_barrier
    WHERE seen_ms >= ? AND seen_ms < ? AND (seen_ms, gid, branch) > (?, ?, ?)
    ORDER BY seen_ms, gid, branch LIMIT ?;

-- name: blank
-- Parameters: the mark of a missing output, 10^15 plus the time in ms, gid, branch. That `seen_ms`
-- keeps blanked rows apart in the index, and from `prune`.
UPDATE handfast_barrier SET
    begun_answer = CASE WHEN CAST(begun_answer AS TEXT) NOT IN ('', 'null')
        THEN ? ELSE begun_answer END,
    ended_answer = CASE WHEN ended IS NULL THEN ended_answer END,
    seen_ms = ? WHERE gid = ? AND branch = ?;

-- name: remove
-- Parameters: gid, branch. A row that was called since its blanking stays.
DELETE FROM handfast_barrier WHERE gid = ? AND branch = ? AND seen_ms >= 1000000000000000;
