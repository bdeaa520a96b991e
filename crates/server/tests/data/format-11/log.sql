-- Stopped with a lease, under which a database has decided two transactions.
PRAGMA application_id = 1214673780;
PRAGMA user_version = 11;
BEGIN TRANSACTION;
CREATE TABLE age (open_ms INTEGER PRIMARY KEY, position INTEGER NOT NULL);
CREATE TABLE meta (key TEXT PRIMARY KEY, value NOT NULL) WITHOUT ROWID;
INSERT INTO "meta" VALUES('cluster','fixture');
INSERT INTO "meta" VALUES('epoch',1);
INSERT INTO "meta" VALUES('id',9119843194488110376);
INSERT INTO "meta" VALUES('journal',6676221044360382467);
INSERT INTO "meta" VALUES('journal_from',2097);
INSERT INTO "meta" VALUES('last_position',0);
INSERT INTO "meta" VALUES('secret',X'7E921EE3A237108D91DBA6BE2887CACA7C9ABC0183B5E3A309DA13D75F5E082A');
CREATE TABLE record (
        position INTEGER PRIMARY KEY,
        stream INTEGER NOT NULL,
        version INTEGER NOT NULL,
        at_ms INTEGER NOT NULL,
        -- The format version that wrote it.
        format INTEGER NOT NULL,
        body TEXT NOT NULL
    , crc INTEGER);
INSERT INTO "record" VALUES(1,1,1,1798720170073,2,'{"kind":"begun","case":{"run":{"epoch":1,"number":36},"fingerprint":"86b247eb798287642b560209d3ad0954b0bbfd0faad375420ca43cc4018d0ccc","branches":[{"name":"bank","resource":"bank","vote":"unknown"}]},"plan":{"terms_with_joins":{"open":true,"timeout_ms":5000,"deadline_ms":1798720230072,"ticket_hash":"5737af246eaf15ae4940e7458a429a98","strict_values":true},"branches":[{"kind":"prepare","persistence":{"attempts":null,"within_ms":null,"first_ms":20,"cap_ms":2000,"call_ms":10000},"work":{"sql":{}}}],"calls_after_sync":true}}',3998666590);
INSERT INTO "record" VALUES(2,1,2,1798720170093,2,'{"kind":"sealed"}',1249080587);
INSERT INTO "record" VALUES(3,1,3,1798720170093,2,'{"kind":"decided","decision":"commit","case":{"run":{"epoch":1,"number":36},"fingerprint":"86b247eb798287642b560209d3ad0954b0bbfd0faad375420ca43cc4018d0ccc","branches":[{"name":"bank","resource":"bank","vote":"yes","proof":"session:pm:7725416544555652139.00000001:1798720170::public.handfast_marker","tried":{"last_ms":1}}]}}',2992530736);
INSERT INTO "record" VALUES(4,1,4,1798720170114,2,'{"kind":"applied","branch":0,"tried":{"last_ms":0}}',755584993);
INSERT INTO "record" VALUES(5,1,5,1798720170114,2,'{"kind":"finished"}',2728673050);
INSERT INTO "record" VALUES(6,2,1,1798720170604,2,'{"kind":"decided","decision":"commit","case":{"run":{"epoch":1,"number":131621703843946762},"fingerprint":"leased","branches":[{"name":"bank","resource":"bank","vote":"yes","proof":"session:pm:7725416544555652139.00000001:1798720170::public.handfast_marker"}]}}',1572689887);
INSERT INTO "record" VALUES(7,2,2,1798720170604,2,'{"kind":"finished"}',2728673050);
INSERT INTO "record" VALUES(8,3,1,1798720170808,2,'{"kind":"decided","decision":"commit","case":{"run":{"epoch":1,"number":131621703843946798},"fingerprint":"leased","branches":[{"name":"bank","resource":"bank","vote":"yes","proof":"session:pm:7725416544555652139.00000001:1798720170::public.handfast_marker"}]}}',3082466681);
INSERT INTO "record" VALUES(9,3,2,1798720170808,2,'{"kind":"finished"}',2728673050);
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
INSERT INTO "stream" VALUES(1,'ff73c18c-57d8-4359-b2c1-388b1c5456d7','committed','!1.36 bank',0,1,5,5,1798720170114,'!1.36',0);
INSERT INTO "stream" VALUES(2,'01a2cc13-a99d-8f45-b728-fd24dd801000','committed','!1.131621703843946762 bank',0,6,7,2,1798720170604,'!1.131621703843946762',0);
INSERT INTO "stream" VALUES(3,'01a2cc13-a99d-8f45-b728-fd24dd801001','committed','!1.131621703843946798 bank',0,8,9,2,1798720170808,'!1.131621703843946798',0);
CREATE INDEX stream_open ON stream (open) WHERE open = 1;
CREATE INDEX record_stream ON record (stream);
CREATE INDEX stream_mark ON stream (mark) WHERE mark IS NOT NULL;
COMMIT;
