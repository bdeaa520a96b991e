-- The rows of a log in format 1. Every later release must read them, so never change this file.
UPDATE {s}.partition SET epoch = 7, epoch_id = 77;
UPDATE {s}.partition SET log_id = -1, secret = 'ssssssssssssssssssssssssssssssss',
    loss_epoch = 5, loss_position = 100
    WHERE (id, kind, number, first_slot, last_slot) = (1, 'transactions', 0, 0, 65535);
INSERT INTO {s}.batch (partition, number, id, position, stamp, open_ms) VALUES
    (1, 1, 11, 103, 1000, 4000), (1, 2, 12, 104, 2000, 9000);
INSERT INTO {s}.stream (
    id, kind, name, slot, state, label, mark, is_open, is_kept,
    first_position, first_version, last_position, last_version, changed_at_ms
) VALUES
    (-2, 1, 'order-1', 32751, 'working', '!run at:bank', '!run', true, false, 103, 3, 104, 4, 2000),
    (-1, 1, 'order-2', 11861, 'done', '', NULL, false, false, 102, 1, 102, 1, 1000);
INSERT INTO {s}.record (stream, version, position, at_ms, body) VALUES
    (-1, 1, 102, 1000, '{}'), (-2, 3, 103, 1000, '{"a":1}'), (-2, 4, 104, 2000, '{"b":2}');
INSERT INTO {s}.age (partition, open_ms, position) VALUES (1, 3000, 102), (1, 9000, 104);
INSERT INTO {s}.held (kind, name) VALUES (1, 'order-1');
