-- Made soon after c7760c5, and stopped with an open session branch.
PRAGMA application_id = 1214673780;
PRAGMA user_version = 7;
BEGIN TRANSACTION;
CREATE TABLE age (open_ms INTEGER PRIMARY KEY, position INTEGER NOT NULL);
CREATE TABLE meta (key TEXT PRIMARY KEY, value NOT NULL) WITHOUT ROWID;
INSERT INTO "meta" VALUES('cluster','fixture');
INSERT INTO "meta" VALUES('epoch',1);
INSERT INTO "meta" VALUES('id',7919321400056302783);
INSERT INTO "meta" VALUES('journal',-3273163566807090109);
INSERT INTO "meta" VALUES('journal_from',1811);
INSERT INTO "meta" VALUES('last_position',0);
INSERT INTO "meta" VALUES('secret',X'99E5F10AD0EA6564F9CAF70D323D70EDD305AF93B0E00DB18A04BFA828E3A47C');
CREATE TABLE record (
        position INTEGER PRIMARY KEY,
        stream INTEGER NOT NULL,
        version INTEGER NOT NULL,
        at_ms INTEGER NOT NULL,
        -- The format version that wrote it.
        format INTEGER NOT NULL,
        body TEXT NOT NULL
    , crc INTEGER);
INSERT INTO "record" VALUES(1,1,1,1798284372566,2,'{"kind":"begun","case":{"run":{"epoch":1,"number":36},"fingerprint":"9acfcf67bc79392a8187220b74577b388bbbd35d50b89dfe9e8e4cdf48385eb5","branches":[]},"plan":{"terms":{"open":true,"timeout_ms":5000,"deadline_ms":1798284432564},"branches":[],"calls_after_sync":true}}',932387582);
INSERT INTO "record" VALUES(2,1,2,1798284372594,2,'{"kind":"added","name":"pay","resource":"ledger","planned":{"kind":"prepare","persistence":{"attempts":null,"within_ms":null,"first_ms":20,"cap_ms":2000,"call_ms":10000},"work":{"sql":{}}}}',2170944680);
INSERT INTO "record" VALUES(3,1,3,1798284372999,2,'{"kind":"sealed"}',1249080587);
INSERT INTO "record" VALUES(4,1,4,1798284373039,2,'{"kind":"decided","decision":"commit","case":{"run":{"epoch":1,"number":36},"fingerprint":"9acfcf67bc79392a8187220b74577b388bbbd35d50b89dfe9e8e4cdf48385eb5","branches":[{"name":"pay","resource":"ledger","vote":"yes","proof":"session:pm:7723566988687326882.00000001:1798284372::public.handfast_marker","tried":{"last_ms":13}}]}}',3446153930);
INSERT INTO "record" VALUES(5,1,5,1798284373103,2,'{"kind":"applied","branch":0,"tried":{"last_ms":31}}',1084482279);
INSERT INTO "record" VALUES(6,1,6,1798284373103,2,'{"kind":"finished"}',2728673050);
INSERT INTO "record" VALUES(7,2,1,1798284374084,2,'{"kind":"begun","case":{"run":{"epoch":1,"number":72},"fingerprint":"9acfcf67bc79392a8187220b74577b388bbbd35d50b89dfe9e8e4cdf48385eb5","branches":[]},"plan":{"terms":{"open":true,"timeout_ms":5000,"deadline_ms":1798284394080},"branches":[],"calls_after_sync":true}}',1356701305);
INSERT INTO "record" VALUES(8,2,2,1798284374109,2,'{"kind":"added","name":"pay","resource":"ledger","planned":{"kind":"prepare","persistence":{"attempts":null,"within_ms":null,"first_ms":20,"cap_ms":2000,"call_ms":10000},"work":{"sql":{}}}}',2170944680);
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
INSERT INTO "stream" VALUES(1,'paid','committed','!1.36 ledger',0,1,6,6,1798284373103,'!1.36',0);
INSERT INTO "stream" VALUES(2,'open','running','!1.72 ledger',1,7,8,2,1798284374109,'!1.72',0);
CREATE INDEX stream_open ON stream (open) WHERE open = 1;
CREATE INDEX record_stream ON record (stream);
CREATE INDEX stream_mark ON stream (mark) WHERE mark IS NOT NULL;
COMMIT;
