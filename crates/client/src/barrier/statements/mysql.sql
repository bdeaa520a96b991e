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
-- Parameters: the range of `seen_ms`; the `seen_ms`, gid and branch of the last row that was read;
-- the most rows. A worker asks the node which of these rows it may blank or delete.
SELECT seen_ms, gid, branch FROM handfast_barrier
    WHERE seen_ms >= ? AND seen_ms < ? AND (seen_ms, gid, branch) > (?, ?, ?)
    ORDER BY seen_ms, gid, branch LIMIT ?;

-- name: blank
-- Parameters: the mark of a missing output, 10^15 plus the time in ms, gid, branch. That `seen_ms`
-- keeps blanked rows apart in the index, and from `prune`.
UPDATE handfast_barrier SET
    begun_answer = CASE WHEN begun_answer NOT IN ('', 'null') THEN ? ELSE begun_answer END,
    ended_answer = CASE WHEN ended IS NULL THEN ended_answer END,
    seen_ms = ? WHERE gid = ? AND branch = ?;

-- name: remove
-- Parameters: gid, branch. A row that was called since its blanking stays.
DELETE FROM handfast_barrier WHERE gid = ? AND branch = ? AND seen_ms >= 1000000000000000;
