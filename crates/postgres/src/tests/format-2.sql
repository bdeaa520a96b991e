-- The shares of a store in format 2, on top of the sample of format 1 and its migration. Every
-- later release must read them, so never change this file.
UPDATE {s}.map SET version = 40, last_epoch = 9;
INSERT INTO {s}.share (
    epoch, id, number, node, address, version, lease_ms, after_beat, last_beat,
    blocks, is_leaving, has_ended
) VALUES
    (8, 88, 1, 'a', 'http://127.0.0.1:1/a', '1', 100, 0, 5, 0::bit(256), true, true),
    (9, 99, 1, 'a', 'http://127.0.0.1:1/a', '1', 100, 5, NULL,
        set_bit(set_bit(0::bit(256), 0, 1), 127, 1), false, false);
INSERT INTO {s}.partition (id, kind, number, owner, epoch, epoch_id, log_id, secret) VALUES
    (101, 'lease', 1, 'a', 9, 99, 0, ''), (201, 'transactions', 1, 'a', 9, 99, 0, ''),
    (301, 'keys', 1, 'a', 9, 99, 0, ''), (401, 'blocks', 1, 'a', 9, 99, 0, '');
INSERT INTO {s}.batch (partition, number, id, position, stamp, open_ms) VALUES
    (101, 12, 1, 0, 0, 0), (201, 0, 2, 0, 0, 0), (301, 0, 3, 0, 0, 0), (401, 3, 4, 0, 0, 0);
