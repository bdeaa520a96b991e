-- Stopped with a step that polls, and one that an added rule has refused.
PRAGMA application_id = 1214673780;
PRAGMA user_version = 10;
BEGIN TRANSACTION;
CREATE TABLE age (open_ms INTEGER PRIMARY KEY, position INTEGER NOT NULL);
CREATE TABLE meta (key TEXT PRIMARY KEY, value NOT NULL) WITHOUT ROWID;
INSERT INTO "meta" VALUES('cluster','fixture');
INSERT INTO "meta" VALUES('epoch',1);
INSERT INTO "meta" VALUES('id',6828428950326144997);
INSERT INTO "meta" VALUES('journal',5007127588310555589);
INSERT INTO "meta" VALUES('journal_from',2288);
INSERT INTO "meta" VALUES('last_position',0);
INSERT INTO "meta" VALUES('secret',X'DFF7A0086249838F1877D92D91E06D0C3D0C3891C90A46C897685258338F286E');
CREATE TABLE record (
        position INTEGER PRIMARY KEY,
        stream INTEGER NOT NULL,
        version INTEGER NOT NULL,
        at_ms INTEGER NOT NULL,
        -- The format version that wrote it.
        format INTEGER NOT NULL,
        body TEXT NOT NULL
    , crc INTEGER);
INSERT INTO "record" VALUES(1,1,1,1798449283598,2,'{"kind":"begun","case":{"run":{"epoch":1,"number":36},"fingerprint":"99036ae9cdbd970b952d349ed704f9f0dca0d71b0c7ed69424b29d5f2c27cac8","branches":[{"name":"label","resource":"svc","vote":"no"}]},"plan":{"terms":{"timeout_ms":5000},"branches":[{"kind":"step","uses":[0],"work":{"calls":{"act_with_responses":{"method":"POST","path":"/labels"},"undo":{"method":"DELETE","path":"/labels/{{label.id}}"},"poll":{"call":{"method":"GET","path":"{{response(outputs[''label'']).location}}","responses":{"done":["body.state == ''ready''"]}},"every_ms":2000,"within_ms":3600000},"continues_without_output":true}}}],"calls_after_sync":true}}',1493642732);
INSERT INTO "record" VALUES(2,1,2,1798449283605,2,'{"kind":"responded","branch":0,"response":{"status":202,"values":"{\"headers\":{},\"location\":\"/jobs/7\",\"status\":202,\"body\":{\"id\": 7}}","begins_polling":true}}',3462145832);
INSERT INTO "record" VALUES(3,2,1,1798449285637,2,'{"kind":"begun","case":{"run":{"epoch":1,"number":72},"fingerprint":"987eaf4b684471113a18a3262223105ce18150c4d78f8eea73755888cffd87b1","branches":[{"name":"card","resource":"svc","vote":"no"}]},"plan":{"terms":{"timeout_ms":5000},"branches":[{"kind":"step","work":{"calls":{"act":{"method":"POST","path":"/charges"},"undo":{"method":"POST","path":"/refunds"}}}}],"calls_after_sync":true}}',3561030785);
INSERT INTO "record" VALUES(4,2,2,1798449285660,2,'{"kind":"stuck","branch":0,"detail":"it answered 402 Payment Required: {}"}',683797001);
INSERT INTO "record" VALUES(5,2,3,1798449285660,2,'{"kind":"edited","branch":0,"work":{"calls":{"act_with_responses":{"method":"POST","path":"/charges","responses":{"refused":["402"]}},"undo":{"method":"POST","path":"/refunds"}}},"reason":"402 is a declined card (by anonymous)"}',3799351268);
INSERT INTO "record" VALUES(6,2,4,1798449285665,2,'{"kind":"responded","branch":0,"response":{"status":402,"rule":"refused: 402"}}',2835211300);
INSERT INTO "record" VALUES(7,2,5,1798449285665,2,'{"kind":"decided","decision":{"abort":{"branch":"card","code":"service_refused","message":"{}","cause":"business"}},"case":{"run":{"epoch":1,"number":72},"fingerprint":"987eaf4b684471113a18a3262223105ce18150c4d78f8eea73755888cffd87b1","branches":[{"name":"card","resource":"svc","vote":"no","tried":{"times":2,"last_ms":4}}]}}',3079366307);
INSERT INTO "record" VALUES(8,2,6,1798449285665,2,'{"kind":"finished"}',2728673050);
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
INSERT INTO "stream" VALUES(1,'polling','running','!1.36 svc',1,1,2,2,1798449283605,'!1.36',0);
INSERT INTO "stream" VALUES(2,'declined','aborted','!1.72 svc',0,3,8,6,1798449285665,'!1.72',0);
CREATE INDEX stream_open ON stream (open) WHERE open = 1;
CREATE INDEX record_stream ON record (stream);
CREATE INDEX stream_mark ON stream (mark) WHERE mark IS NOT NULL;
COMMIT;
