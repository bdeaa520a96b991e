CREATE TABLE cards (name text PRIMARY KEY, balance int NOT NULL);
CREATE TABLE receipts (order_id text NOT NULL);
INSERT INTO cards VALUES ('alice', 10000), ('bob', 20);
