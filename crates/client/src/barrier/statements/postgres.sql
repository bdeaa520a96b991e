-- name: claim
-- Parameters: gid, branch, the time in ms. The update locks a row that exists. `DO NOTHING` would
-- not, and a select would not see what other transactions commit while the insert waits for them.
INSERT INTO handfast_barrier AS b (gid, branch, seen_ms) VALUES ($1, $2, $3)
    ON CONFLICT (gid, branch) DO UPDATE SET calls = b.calls + 1, seen_ms = excluded.seen_ms
    RETURNING begun, begun_answer, ended, ended_answer;

-- name: mark
SAVEPOINT handfast_barrier;

-- name: take_back
ROLLBACK TO SAVEPOINT handfast_barrier;

-- name: write
-- It must return one row.
UPDATE handfast_barrier SET begun = $1, begun_answer = $2, ended = $3, ended_answer = $4
    WHERE gid = $5 AND branch = $6 RETURNING calls;

-- name: prune
-- Parameters: a time in ms, the most rows. A locked row is skipped: its call sets a new `seen_ms`.
DELETE FROM handfast_barrier WHERE (gid, branch) IN
    (SELECT gid, branch FROM handfast_barrier WHERE seen_ms < $1
    ORDER BY seen_ms LIMIT $2 FOR UPDATE SKIP LOCKED) RETURNING calls;

-- name: keys_after
-- Parameters: the range of `seen_ms`; the `seen_ms`, gid and branch of the last row that was read;
-- the most rows. A worker asks the node which of these rows it may blank or delete.
SELECT seen_ms, gid, branch FROM handfast_barrier
    WHERE seen_ms >= $1 AND seen_ms < $2 AND (seen_ms, gid, branch) > ($3, $4, $5)
    ORDER BY seen_ms, gid, branch LIMIT $6;

-- name: blank
-- Parameters: the mark of a missing output, 10^15 plus the time in ms, gid, branch. That `seen_ms`
-- keeps blanked rows apart in the index, and from `prune`.
UPDATE handfast_barrier SET
    begun_answer = CASE WHEN begun_answer NOT IN ('', 'null') THEN $1 ELSE begun_answer END,
    ended_answer = CASE WHEN ended IS NULL THEN ended_answer END,
    seen_ms = $2 WHERE gid = $3 AND branch = $4;

-- name: remove
-- Parameters: gid, branch. A row that was called since its blanking stays.
DELETE FROM handfast_barrier WHERE gid = $1 AND branch = $2 AND seen_ms >= 1000000000000000;
