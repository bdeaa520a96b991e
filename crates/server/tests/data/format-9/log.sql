-- Made soon after 6276691, and stopped with an open serializable transaction.
PRAGMA application_id = 1214673780;
PRAGMA user_version = 9;
BEGIN TRANSACTION;
CREATE TABLE age (open_ms INTEGER PRIMARY KEY, position INTEGER NOT NULL);
CREATE TABLE meta (key TEXT PRIMARY KEY, value NOT NULL) WITHOUT ROWID;
INSERT INTO "meta" VALUES('cluster','fixture');
INSERT INTO "meta" VALUES('epoch',1);
INSERT INTO "meta" VALUES('id',2641590203651806915);
INSERT INTO "meta" VALUES('journal',-417943350705322870);
INSERT INTO "meta" VALUES('journal_from',1604);
INSERT INTO "meta" VALUES('last_position',0);
INSERT INTO "meta" VALUES('secret',X'A94C68D3ABAEECB8E9EA42C0614C7CCF57CCFFEEA9552CA4FE89C235512291A2');
CREATE TABLE record (
        position INTEGER PRIMARY KEY,
        stream INTEGER NOT NULL,
        version INTEGER NOT NULL,
        at_ms INTEGER NOT NULL,
        -- The format version that wrote it.
        format INTEGER NOT NULL,
        body TEXT NOT NULL
    , crc INTEGER);
INSERT INTO "record" VALUES(1,1,1,1798313682118,2,'{"kind":"begun","case":{"run":{"epoch":1,"number":36},"fingerprint":"6abeb1abf7bc83f2b550c4985ad9b5d5c3d3498bd42928b6cd7dae01230388e4","branches":[{"name":"look","resource":"bank","vote":"no"}]},"plan":{"terms_with_isolation":{"timeout_ms":5000,"input":"{}","serializable":true},"branches":[{"kind":"prepare","persistence":{"attempts":null,"within_ms":null,"first_ms":20,"cap_ms":2000,"call_ms":10000},"work":{"keys":[{"op":"scan","prefix":"account/","above":1000,"rows":0}]}}],"calls_after_sync":true}}',4219364997);
INSERT INTO "record" VALUES(2,1,2,1798313682130,2,'{"kind":"decided","decision":"commit","case":{"run":{"epoch":1,"number":36},"fingerprint":"6abeb1abf7bc83f2b550c4985ad9b5d5c3d3498bd42928b6cd7dae01230388e4","branches":[{"name":"look","resource":"bank","vote":"yes","tried":{"last_ms":7}}]}}',414518890);
INSERT INTO "record" VALUES(3,1,3,1798313682145,2,'{"kind":"applied","branch":0,"tried":{"last_ms":4}}',704702269);
INSERT INTO "record" VALUES(4,1,4,1798313682145,2,'{"kind":"finished"}',2728673050);
INSERT INTO "record" VALUES(5,2,1,1798313682145,2,'{"kind":"begun","case":{"run":{"epoch":1,"number":72},"fingerprint":"697bfbe049fdfcf4f05cedbe8d6bb9b3b3cc493f8bf424f57e063e870e72ea4f","branches":[{"name":"first","resource":"events","vote":"no"}]},"plan":{"terms_with_isolation":{"open":true,"timeout_ms":5000,"deadline_ms":1798313742142,"serializable":true},"branches":[{"kind":"prepare","work":{"events":"{\"events\":[{\"stream\":\"s\",\"type\":\"T\"}],\"read\":{\"stream\":\"s\",\"rows\":0},\"holds_streams\":true}"}}],"calls_after_sync":true}}',4098194192);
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
INSERT INTO "stream" VALUES(1,'scanned','committed','!1.36 bank',0,1,4,4,1798313682145,'!1.36',0);
INSERT INTO "stream" VALUES(2,'open','running','!1.72 events',1,5,5,1,1798313682145,'!1.72',0);
CREATE INDEX stream_open ON stream (open) WHERE open = 1;
CREATE INDEX record_stream ON record (stream);
CREATE INDEX stream_mark ON stream (mark) WHERE mark IS NOT NULL;
COMMIT;
