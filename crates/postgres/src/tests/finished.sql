-- A finished transaction with a label, after the sample of format 1. Its bundle has a plain record,
-- a pack, and a pack with a gap. Every later release must read it, so never change this file.
INSERT INTO {s}.batch (partition, number, id, position, stamp, open_ms) VALUES
    (1, 3, 13, 111, 4000, 9000);
INSERT INTO {s}.finished (
    generation, kind, name, slot, state, label, mark,
    first_position, first_version, last_position, last_version, changed_at_ms, bundle
) VALUES (
    31, 1, 'order-3', 7875, 'committed', '!old !#ann=customer', '!old', 105, 1, 111, 5, 4000, decode(
        'f6 0000000000000069 00000000000007d0 00000002 7b7d
        f6 000000000000006b 0000000000000bb8 00000019
            f9350000000570020b790017312e00071b00606368223a327d
        f6 000000000000006f 0000000000000fa0 00000028
            f7000000000000006c f7000000000000006f f93a0000000570020030000f3a00146073686564227d', 'hex'
    )
);
INSERT INTO {s}.finished_label (generation, word, position) VALUES (31, '!#ann=customer', 111);
