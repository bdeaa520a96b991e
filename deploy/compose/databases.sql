-- PostgreSQL's image runs this with psql, once, when its volume is empty.

-- The store. The first node makes its tables.
\set password `cat /run/secrets/store.password`
CREATE ROLE handfast LOGIN PASSWORD :'password';
CREATE DATABASE handfast OWNER handfast;
REVOKE CONNECT ON DATABASE handfast FROM PUBLIC;
GRANT pg_read_all_stats TO handfast;

-- A database for transactions.
\set password `cat /run/secrets/app.password`
CREATE ROLE app LOGIN PASSWORD :'password';
CREATE DATABASE app OWNER app;
