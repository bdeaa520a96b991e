-- Stopped after a labelled run has aborted, and its restart has committed.
PRAGMA application_id = 1214673780;
PRAGMA user_version = 13;
BEGIN TRANSACTION;
CREATE TABLE age (open_ms INTEGER PRIMARY KEY, position INTEGER NOT NULL);
CREATE TABLE meta (key TEXT PRIMARY KEY, value NOT NULL) WITHOUT ROWID;
INSERT INTO "meta" VALUES('cluster','fixture');
INSERT INTO "meta" VALUES('epoch',1);
INSERT INTO "meta" VALUES('id',611355582849498936);
INSERT INTO "meta" VALUES('journal',5928927715022835088);
INSERT INTO "meta" VALUES('journal_from',3149);
INSERT INTO "meta" VALUES('last_position',0);
INSERT INTO "meta" VALUES('secret',X'C8D965C131204DA6BDC50B29126825F813290F10620B8DE5E3A86B67D3F164B4');
CREATE TABLE record (
        position INTEGER PRIMARY KEY,
        stream INTEGER NOT NULL,
        version INTEGER NOT NULL,
        at_ms INTEGER NOT NULL,
        -- The format version that wrote it.
        format INTEGER NOT NULL,
        body TEXT NOT NULL
    , crc INTEGER);
INSERT INTO "record" VALUES(1,1,1,1798915114970,2,'{"kind":"begun","case":{"run":{"epoch":1,"number":36},"fingerprint":"be7e4126c7feb9ca7176c1f520b9ba6676557c175929c502ef67c0f2910d6950","branches":[{"name":"charge","resource":"svc","vote":"no"}]},"plan":{"terms":{"timeout_ms":5000,"input":"{}","saga":"order@1","strict_values":true,"labels":[["customer","Ann Lee"]]},"branches":[{"kind":"step","patience":{"attempts":2,"within_ms":30000,"first_ms":500,"cap_ms":10000,"call_ms":10000},"work":{"calls":{"act":{"method":"POST","path":"/charges"},"undo":{"method":"DELETE","path":"/charges"}}}}],"calls_after_sync":true}}',3598619374);
INSERT INTO "record" VALUES(2,1,2,1798915115007,2,'{"kind":"failed","failure":{"branch":0,"verb":"do","count":1,"at_ms":1798915114984,"text":"it answered 500 Internal Server Error: KeyError"}}',3100286595);
INSERT INTO "record" VALUES(3,1,3,1798915115508,2,'{"kind":"failed","failure":{"branch":0,"verb":"do","count":2,"at_ms":1798915115507}}',125185741);
INSERT INTO "record" VALUES(4,1,4,1798915115508,2,'{"kind":"decided","decision":{"abort":{"branch":"charge","code":"step_timeout","message":"it was tried for long enough; its last answer: it answered 500 Internal Server Error: KeyError","cause":"passing"}},"case":{"run":{"epoch":1,"number":36},"fingerprint":"be7e4126c7feb9ca7176c1f520b9ba6676557c175929c502ef67c0f2910d6950","branches":[{"name":"charge","resource":"svc","vote":"unknown","tried":{"times":2,"last_ms":10}}]}}',2072515969);
INSERT INTO "record" VALUES(5,1,5,1798915115552,2,'{"kind":"applied","branch":0,"tried":{"last_ms":16}}',4024777961);
INSERT INTO "record" VALUES(6,1,6,1798915115552,2,'{"kind":"finished"}',2728673050);
INSERT INTO "record" VALUES(7,1,7,1798915115604,2,'{"kind":"restarted","next":{"gid":"order:try2","version":1,"at_ms":1798915115575},"reason":"the bug is fixed (by anonymous)"}',3228945563);
INSERT INTO "record" VALUES(8,2,1,1798915115625,2,'{"kind":"begun","case":{"run":{"epoch":1,"number":72},"fingerprint":"restart of order","branches":[{"name":"charge","resource":"svc","vote":"no"}]},"plan":{"terms":{"timeout_ms":5000,"input":"{}","saga":"order@1","strict_values":true,"labels":[["customer","Ann Lee"]],"restart":{"gid":"order","first_gid":"order"}},"branches":[{"kind":"step","patience":{"attempts":2,"within_ms":30000,"first_ms":500,"cap_ms":10000,"call_ms":10000},"work":{"calls":{"act":{"method":"POST","path":"/charges"},"undo":{"method":"DELETE","path":"/charges"}}}}],"calls_after_sync":true}}',3173487867);
INSERT INTO "record" VALUES(9,2,2,1798915115677,2,'{"kind":"failed","failure":{"branch":0,"verb":"do","count":1,"at_ms":1798915115655,"text":"it answered 500 Internal Server Error: KeyError"}}',797105597);
INSERT INTO "record" VALUES(10,2,3,1798915116190,2,'{"kind":"done","branch":0,"output":"{}","tried":{"times":2,"last_ms":8}}',3959650852);
INSERT INTO "record" VALUES(11,2,4,1798915116190,2,'{"kind":"decided","decision":"commit"}',269319228);
INSERT INTO "record" VALUES(12,2,5,1798915116190,2,'{"kind":"finished"}',2728673050);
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
INSERT INTO "stream" VALUES(1,'order','aborted','!1.36 svc !saga=order@1 !#Ann%20Lee=customer !failed !restarted',0,1,7,7,1798915115604,'!1.36',0);
INSERT INTO "stream" VALUES(2,'order:try2','committed','!1.72 svc !saga=order@1 !#Ann%20Lee=customer !failed',0,8,12,5,1798915116190,'!1.72',0);
CREATE TABLE stream_label (
        word TEXT NOT NULL,
        position INTEGER NOT NULL,
        PRIMARY KEY (word, position)
    ) WITHOUT ROWID;
INSERT INTO "stream_label" VALUES('!#Ann%20Lee=customer',7);
INSERT INTO "stream_label" VALUES('!#Ann%20Lee=customer',12);
CREATE INDEX stream_open ON stream (open) WHERE open = 1;
CREATE INDEX record_stream ON record (stream);
CREATE INDEX stream_mark ON stream (mark) WHERE mark IS NOT NULL;
COMMIT;
