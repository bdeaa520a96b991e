CREATE TABLE items (name text PRIMARY KEY, price int NOT NULL, stock int NOT NULL);
INSERT INTO items VALUES ('book', 12, 1000);
