CREATE TABLE seats (id text PRIMARY KEY, section text NOT NULL, price integer NOT NULL);

CREATE TABLE bookings (
    id uuid PRIMARY KEY,
    customer text NOT NULL,
    seat text NOT NULL REFERENCES seats,
    status text NOT NULL DEFAULT 'pending',
    reason text
);

CREATE TABLE tickets (
    booking uuid PRIMARY KEY REFERENCES bookings,
    seat text NOT NULL UNIQUE REFERENCES seats,
    charge text NOT NULL
);

-- The read model.
CREATE TABLE free_seats (section text PRIMARY KEY, free integer NOT NULL);

INSERT INTO seats SELECT 'A' || number, 'stalls', 40 FROM generate_series(1, 20) AS number;
INSERT INTO seats SELECT 'B' || number, 'balcony', 25 FROM generate_series(1, 10) AS number;
INSERT INTO free_seats SELECT section, count(*) FROM seats GROUP BY section;
