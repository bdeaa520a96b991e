-- Stopped while `order-1` retries its last step, and a worker has the call of `booking-1`.
PRAGMA application_id = 1214673780;
PRAGMA user_version = 14;
BEGIN TRANSACTION;
CREATE TABLE age (open_ms INTEGER PRIMARY KEY, position INTEGER NOT NULL);
CREATE TABLE meta (key TEXT PRIMARY KEY, value NOT NULL) WITHOUT ROWID;
INSERT INTO "meta" VALUES('cluster','fixture');
INSERT INTO "meta" VALUES('epoch',1);
INSERT INTO "meta" VALUES('id',-4939629286012456281);
INSERT INTO "meta" VALUES('journal',-1493742207500497191);
INSERT INTO "meta" VALUES('journal_from',2410);
INSERT INTO "meta" VALUES('last_position',0);
INSERT INTO "meta" VALUES('secret',X'DF32CA7605FE564F719F7C864B81E86876B227DB46788B43B669513DFD7A29F4');
CREATE TABLE record (
        position INTEGER PRIMARY KEY,
        stream INTEGER NOT NULL,
        version INTEGER NOT NULL,
        at_ms INTEGER NOT NULL,
        -- The format version that wrote it.
        format INTEGER NOT NULL,
        body TEXT NOT NULL
    , crc INTEGER);
INSERT INTO "record" VALUES(1,1,1,1799503052502,2,'{"kind":"begun","case":{"run":{"epoch":1,"number":36},"fingerprint":"6e2472ce3ff92fb3c52f4ba7b52224f9e967e59b189aec7181c45f3bc778f206","branches":[{"name":"charge","resource":"svc","vote":"no"},{"name":"mail","resource":"svc","vote":"no"},{"name":"ship","resource":"svc","vote":"no"}]},"plan":{"terms":{"timeout_ms":5000,"input":"{\"amount\":99999999999999.98}","saga":"order@1","strict_values":true},"branches":[{"kind":"step","work":{"calls":{"act":{"method":"POST","path":"/charge","body":"{\"amount\":\"{{input.amount}}\"}"},"undo":{"method":"POST","path":"/refund","body":"{\"amount\":\"{{input.amount}}\"}"}}}},{"kind":"step","after":[0],"work":{"calls":{"act":{"method":"POST","path":"/mail"}}}},{"kind":"step","after":[0,1],"patience":{"attempts":1000,"within_ms":86400000,"first_ms":500,"cap_ms":10000,"call_ms":10000},"work":{"calls":{"act":{"method":"POST","path":"/ship","body":"{\"amount\":\"{{input.amount}}\"}"}}}}],"calls_after_sync":true}}',2533584484);
INSERT INTO "record" VALUES(2,1,2,1799503052508,2,'{"kind":"done","branch":0,"output":"{}","tried":{"last_ms":4}}',3059371213);
INSERT INTO "record" VALUES(3,2,1,1799503052510,2,'{"kind":"begun","case":{"run":{"epoch":1,"number":72},"fingerprint":"45ed119f4434f87107c9b87a37183ca922d37faa96e469222d821df36f67a082","branches":[{"name":"charge","resource":"workers","vote":"no"}]},"plan":{"terms":{"timeout_ms":5000,"input":"{\"seat\":\"7A\"}","saga":"booking@1","strict_values":true},"branches":[{"kind":"step","patience":{"attempts":null,"within_ms":1500000,"first_ms":500,"cap_ms":10000,"call_ms":600000},"persistence":{"attempts":15,"within_ms":null,"first_ms":500,"cap_ms":300000,"call_ms":600000},"work":{"calls":{"act":{"method":"RUN","path":"/booking/1/charge","body":"{\"input\":\"{{input}}\"}"},"undo":{"method":"RUN","path":"/booking/1/charge","body":"{\"input\":\"{{input}}\"}"}}}}],"calls_after_sync":true}}',20382338);
INSERT INTO "record" VALUES(4,1,3,1799503052512,2,'{"kind":"done","branch":1,"output":"{}","tried":{"last_ms":2}}',1063243165);
INSERT INTO "record" VALUES(5,1,4,1799503052519,2,'{"kind":"failed","failure":{"branch":2,"verb":"do","count":1,"at_ms":1799503052515,"text":"it answered 503 Service Unavailable: {}"}}',1521045765);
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
INSERT INTO "stream" VALUES(1,'order-1','running','!1.36 svc !saga=order@1 !failed',1,1,5,4,1799503052519,'!1.36',0);
INSERT INTO "stream" VALUES(2,'booking-1','running','!1.72 workers !saga=booking@1',1,3,3,1,1799503052510,'!1.72',0);
CREATE TABLE stream_label (
        word TEXT NOT NULL,
        position INTEGER NOT NULL,
        PRIMARY KEY (word, position)
    ) WITHOUT ROWID;
CREATE INDEX stream_open ON stream (open) WHERE open = 1;
CREATE INDEX record_stream ON record (stream);
CREATE INDEX stream_mark ON stream (mark) WHERE mark IS NOT NULL;
COMMIT;
