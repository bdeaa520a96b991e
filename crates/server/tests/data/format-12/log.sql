-- Stopped with a step that has paused, was resumed, and has paused again.
PRAGMA application_id = 1214673780;
PRAGMA user_version = 12;
BEGIN TRANSACTION;
CREATE TABLE age (open_ms INTEGER PRIMARY KEY, position INTEGER NOT NULL);
CREATE TABLE meta (key TEXT PRIMARY KEY, value NOT NULL) WITHOUT ROWID;
INSERT INTO "meta" VALUES('cluster','fixture');
INSERT INTO "meta" VALUES('epoch',1);
INSERT INTO "meta" VALUES('id',-1029437658408006790);
INSERT INTO "meta" VALUES('journal',1479494684813981541);
INSERT INTO "meta" VALUES('journal_from',1193);
INSERT INTO "meta" VALUES('last_position',0);
INSERT INTO "meta" VALUES('secret',X'31E2BE4679D02FD33FF220272E400A42B72C615BC441FDF1EF27945AADEE5878');
CREATE TABLE record (
        position INTEGER PRIMARY KEY,
        stream INTEGER NOT NULL,
        version INTEGER NOT NULL,
        at_ms INTEGER NOT NULL,
        -- The format version that wrote it.
        format INTEGER NOT NULL,
        body TEXT NOT NULL
    , crc INTEGER);
INSERT INTO "record" VALUES(1,1,1,1798902304676,2,'{"kind":"begun","case":{"run":{"epoch":1,"number":36},"fingerprint":"8d31d4ec189033b0b9bcefe0d63c89da6c16a24b39069c626a4a7202010ad72f","branches":[{"name":"charge","resource":"svc","vote":"no"}]},"plan":{"terms_with_pauses":{"timeout_ms":5000,"input":"{}","saga":"order@1","strict_values":true,"pausing_steps":[0],"releases_locks_early":true},"branches":[{"kind":"step","patience":{"attempts":1,"within_ms":30000,"first_ms":500,"cap_ms":10000,"call_ms":10000},"work":{"calls":{"act":{"method":"POST","path":"/charges"},"undo":{"method":"DELETE","path":"/charges"}}}}],"calls_after_sync":true}}',2808667100);
INSERT INTO "record" VALUES(2,1,2,1798902304706,2,'{"kind":"paused","branch":0,"detail":"it answered 500 Internal Server Error: KeyError"}',3149117207);
INSERT INTO "record" VALUES(3,1,3,1798902304743,2,'{"kind":"resumed","branch":0}',1279087902);
INSERT INTO "record" VALUES(4,1,4,1798902304759,2,'{"kind":"paused","branch":0,"detail":"it answered 500 Internal Server Error: KeyError"}',3149117207);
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
INSERT INTO "stream" VALUES(1,'paused','running','!1.36 svc !saga=order@1 !stuck !stuck@svc',1,1,4,4,1798902304759,'!1.36',0);
CREATE INDEX stream_open ON stream (open) WHERE open = 1;
CREATE INDEX record_stream ON record (stream);
CREATE INDEX stream_mark ON stream (mark) WHERE mark IS NOT NULL;
COMMIT;
