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
-- Parameters: a gid, the most rows. A worker asks the node which of these rows it may remove.
SELECT gid, branch FROM handfast_barrier WHERE gid > ? ORDER BY gid, branch LIMIT ?;

-- name: remove
-- Parameters: gid, branch.
DELETE FROM handfast_barrier WHERE gid = ? AND branch = ?;
