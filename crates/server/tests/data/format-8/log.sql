-- Made soon after d4f74e8, and stopped with a run that waits for a signal, and a delayed delivery.
PRAGMA application_id = 1214673780;
PRAGMA user_version = 8;
BEGIN TRANSACTION;
CREATE TABLE age (open_ms INTEGER PRIMARY KEY, position INTEGER NOT NULL);
CREATE TABLE meta (key TEXT PRIMARY KEY, value NOT NULL) WITHOUT ROWID;
INSERT INTO "meta" VALUES('cluster','fixture');
INSERT INTO "meta" VALUES('epoch',1);
INSERT INTO "meta" VALUES('id',-8569569042756579099);
INSERT INTO "meta" VALUES('journal',-660509095957867141);
INSERT INTO "meta" VALUES('journal_from',2218);
INSERT INTO "meta" VALUES('last_position',0);
INSERT INTO "meta" VALUES('secret',X'2A075958F3A7EA74CED0D8C3699F8411C6D14D0FD1D3FBC15903ADD6CC9A2143');
CREATE TABLE record (
        position INTEGER PRIMARY KEY,
        stream INTEGER NOT NULL,
        version INTEGER NOT NULL,
        at_ms INTEGER NOT NULL,
        -- The format version that wrote it.
        format INTEGER NOT NULL,
        body TEXT NOT NULL
    , crc INTEGER);
INSERT INTO "record" VALUES(1,1,1,1798299441594,2,'{"kind":"begun","case":{"run":{"epoch":1,"number":36},"fingerprint":"743ed2a74c32934d03d842da8c621af4d25b7d2a400dcf8eddb5fecffb53a9c5","branches":[{"name":"review","resource":"","vote":"no"},{"name":"paid","resource":"","vote":"no"},{"name":"packed","resource":"","vote":"no"},{"name":"ship","resource":"svc","vote":"no"}]},"plan":{"terms_with_rules":{"timeout_ms":5000,"input":"{\"big\":false}","rules":[[0,{"only_if":"input.big","wait":true,"signal":"approved"}],[1,{"wait":true,"signal":"payment"}],[2,{"wait":true,"signal":"packed"}],[3,{"require":{"that":"packed.boxes == 2"},"no_return":true}]]},"branches":[{"kind":"step","work":{"calls":{"act":{"method":"","path":""}}}},{"kind":"step","after":[0],"work":{"calls":{"act":{"method":"","path":""}}}},{"kind":"step","after":[0,1],"work":{"calls":{"act":{"method":"","path":""}}}},{"kind":"step","after":[0,1,2],"uses":[1,2],"work":{"calls":{"act":{"method":"POST","path":"/ship/{{paid.id}}/{{packed.boxes}}"}}}}],"calls_after_sync":true}}',945830030);
INSERT INTO "record" VALUES(2,1,2,1798299441599,2,'{"kind":"skipped","branch":0}',2596434194);
INSERT INTO "record" VALUES(3,1,3,1798299441601,2,'{"kind":"waiting","branch":1,"since_ms":1798299441601}',205151218);
INSERT INTO "record" VALUES(4,1,4,1798299441608,2,'{"kind":"signalled","branch":2,"data":"{\"boxes\":2}"}',3520129408);
INSERT INTO "record" VALUES(5,2,1,1798299441615,2,'{"kind":"begun","case":{"run":{"epoch":1,"number":72},"fingerprint":"08e3f5081577fdd59715ea70a178db658e114fdc7f36d323a2b579b87db470f5","branches":[{"name":"survey","resource":"svc","vote":"read_only"}]},"plan":{"terms_with_rules":{"timeout_ms":5000,"rules":[[0,{"time":{"after_ms":60000}}]]},"branches":[{"kind":"deliver","work":{"calls":{"act":{"method":"POST","path":"/survey"}}}}],"calls_after_sync":true}}',4121177982);
INSERT INTO "record" VALUES(6,2,2,1798299441615,2,'{"kind":"decided","decision":"commit"}',269319228);
INSERT INTO "record" VALUES(7,2,3,1798299441615,2,'{"kind":"waiting","branch":0,"since_ms":1798299441615,"until_ms":1798299501615}',4033479010);
CREATE TABLE stream (
        id INTEGER PRIMARY KEY,
        name TEXT NOT NULL UNIQUE,
        state TEXT NOT NULL,
        label TEXT NOT NULL,
        open INTEGER NOT NULL,
        -- Of the last snapshot, or of the first record.
        first_position INTEGER NOT NULL,
        last_position INTEGER NOT NULL,
        last_version INTEGER NOT NULL,
        changed_at_ms INTEGER NOT NULL
    , mark TEXT, kept INTEGER NOT NULL DEFAULT 0);
INSERT INTO "stream" VALUES(1,'waiting','running-waiting','!1.36 svc !waiting !asleep@18446744073709551615',1,1,4,4,1798299441608,'!1.36',0);
INSERT INTO "stream" VALUES(2,'due','committing-waiting','!1.72 svc !waiting !asleep@1798299501615',1,5,7,3,1798299441615,'!1.72',0);
CREATE INDEX stream_open ON stream (open) WHERE open = 1;
CREATE INDEX record_stream ON record (stream);
CREATE INDEX stream_mark ON stream (mark) WHERE mark IS NOT NULL;
COMMIT;
