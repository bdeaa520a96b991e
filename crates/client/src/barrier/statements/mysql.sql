-- name: claim
-- Parameters: gid, branch, and twice the time in ms. It changes 1 row if it inserts, and 2 if it
-- updates, even if the client counts found rows, because `calls` always changes. `INSERT IGNORE`
-- would take a shared lock on an existing row, and two transactions with one would deadlock.
INSERT INTO handfast_barrier (gid, branch, seen_ms) VALUES (?, ?, ?)
    ON DUPLICATE KEY UPDATE calls = calls + 1, seen_ms = ?;

-- name: read
-- After a claim that updated. A plain read would take the transaction's snapshot, and the work
-- would then miss what is committed while it waits for its own locks.
SELECT begun, begun_answer, ended, ended_answer FROM handfast_barrier WHERE gid = ? AND branch = ?
    FOR UPDATE;

-- name: mark
SAVEPOINT handfast_barrier;

-- name: take_back
ROLLBACK TO SAVEPOINT handfast_barrier;

-- name: write
-- It must change one row.
UPDATE handfast_barrier SET begun = ?, begun_answer = ?, ended = ?, ended_answer = ?
    WHERE gid = ? AND branch = ?;

-- name: prune
-- Parameters: a time in ms, the most rows.
DELETE FROM handfast_barrier WHERE seen_ms < ? ORDER BY seen_ms LIMIT ?;

-- name: keys_after
-- Parameters: a gid, the most rows. A worker asks the node which of these rows it may remove.
SELECT gid, branch FROM handfast_barrier WHERE gid > ? ORDER BY gid, branch LIMIT ?;

-- name: remove
-- Parameters: gid, branch.
DELETE FROM handfast_barrier WHERE gid = ? AND branch = ?;
