-- The rows that flows add to `format-1.sql`. Every later release must read them, so never change
-- this file.
INSERT INTO {s}.partition (id, kind, epoch, epoch_id, log_id, secret, loss_epoch)
    VALUES (12, 'flow-runs', 7, 77, 12, 'ffffffffffffffffffffffffffffffff', 5);
INSERT INTO {s}.batch (partition, number, id, position, stamp, open_ms) VALUES
    (12, 0, 20, 0, 0, 0), (12, 1, 21, 1, 3000, 0);
INSERT INTO {s}.stream (
    id, kind, name, slot, state, label, mark, is_open, is_kept,
    first_position, first_version, last_position, last_version, changed_at_ms
) VALUES
    (-3, 12, 'checkout/order-1', 2566, 'running', 'checkout', NULL, true, false, 1, 1, 1, 1, 3000);
INSERT INTO {s}.record (stream, version, position, at_ms, body) VALUES (-3, 1, 1, 3000, '{}');
INSERT INTO {s}.document (collection, name, content) VALUES ('flows', 'checkout.json', '{}');
