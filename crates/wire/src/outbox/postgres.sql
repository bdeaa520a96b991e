CREATE TABLE IF NOT EXISTS handfast_outbox (
    number bigint GENERATED ALWAYS AS IDENTITY PRIMARY KEY,
    id uuid NOT NULL DEFAULT gen_random_uuid(),
    written_at timestamptz NOT NULL DEFAULT clock_timestamp(),
    request text NOT NULL
);
CREATE TABLE IF NOT EXISTS handfast_outbox_owner (
    only_row integer PRIMARY KEY CHECK (only_row = 1),
    cluster text NOT NULL
);
CREATE TABLE IF NOT EXISTS handfast_outbox_taken (
    taken_ms bigint PRIMARY KEY,
    loss_ms bigint NOT NULL,
    gids text NOT NULL,
    requests bytea NOT NULL
);
