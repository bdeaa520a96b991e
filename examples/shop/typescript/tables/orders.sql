CREATE TABLE orders (id text PRIMARY KEY, item text NOT NULL, count int NOT NULL,
    total int NOT NULL, booked boolean NOT NULL DEFAULT false);
CREATE TABLE revenue (total int NOT NULL);
INSERT INTO revenue VALUES (0);
