-- Packs after the records of the sample of format 1; the second has a gap between its positions.
-- Every later release must read them, so never change this file.
INSERT INTO {s}.batch (partition, number, id, position, stamp, open_ms) VALUES
    (1, 3, 13, 110, 4000, 9000);
UPDATE {s}.stream SET last_position = 110, last_version = 8, changed_at_ms = 4000 WHERE id = -2;
INSERT INTO {s}.record (stream, version, position, at_ms, body) VALUES
    (-2, 6, 106, 3000, decode('f9350000000570020b790017312e00071b00606368223a327d', 'hex')),
    (-2, 8, 110, 4000, decode(
        'f7000000000000006b f7000000000000006e f93a0000000570020030000f3a00146073686564227d', 'hex'
    ));
