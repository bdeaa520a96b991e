CREATE TABLE IF NOT EXISTS handfast_outbox (
    number bigint NOT NULL AUTO_INCREMENT PRIMARY KEY,
    id char(36) CHARACTER SET ascii NOT NULL DEFAULT (UUID()),
    written_at datetime(3) NOT NULL DEFAULT (UTC_TIMESTAMP(3)),
    request longtext CHARACTER SET utf8mb4 NOT NULL
) ENGINE = InnoDB;
CREATE TABLE IF NOT EXISTS handfast_outbox_owner (
    only_row integer PRIMARY KEY CHECK (only_row = 1),
    cluster varchar(200) CHARACTER SET utf8mb4 NOT NULL
) ENGINE = InnoDB;
CREATE TABLE IF NOT EXISTS handfast_outbox_taken (
    taken_ms bigint NOT NULL PRIMARY KEY,
    loss_ms bigint NOT NULL,
    gids mediumblob NOT NULL,
    requests mediumblob NOT NULL
) ENGINE = InnoDB;
