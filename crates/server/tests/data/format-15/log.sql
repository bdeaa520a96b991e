-- Stopped while `order` has taken one payment, and the refund of a second one is due.
PRAGMA application_id = 1214673780;
PRAGMA user_version = 15;
BEGIN TRANSACTION;
CREATE TABLE age (open_ms INTEGER PRIMARY KEY, position INTEGER NOT NULL);
CREATE TABLE meta (key TEXT PRIMARY KEY, value NOT NULL) WITHOUT ROWID;
INSERT INTO "meta" VALUES('cluster','fixture');
INSERT INTO "meta" VALUES('epoch',1);
INSERT INTO "meta" VALUES('id',4116030807954673597);
INSERT INTO "meta" VALUES('journal',1582879793794952033);
INSERT INTO "meta" VALUES('journal_from',2813);
INSERT INTO "meta" VALUES('last_position',0);
INSERT INTO "meta" VALUES('secret',X'03401DAA58A34A313B30A0BD3CC005B6BC4551CC19CF74C6D6151903646B6CDA');
CREATE TABLE record (
        position INTEGER PRIMARY KEY,
        stream INTEGER NOT NULL,
        version INTEGER NOT NULL,
        at_ms INTEGER NOT NULL,
        -- The format version that wrote it.
        format INTEGER NOT NULL,
        body TEXT NOT NULL
    , crc INTEGER);
INSERT INTO "record" VALUES(1,1,1,1799528696005,2,'{"kind":"begun","case":{"run":{"epoch":1,"number":15147625952952},"fingerprint":"caa021e1b3c6d20d1c48df8cb8b3c2b05d63b002f054c1943add50bf4a21b6f4","branches":[{"name":"paid","resource":"","vote":"no"},{"name":"packed","resource":"","vote":"no"}]},"plan":{"terms_with_rules":{"timeout_ms":5000,"rules":[[0,{"wait":true,"signal":"payment","signal_id":"data.charge","signal_undo":"{\"name\":\"paid\",\"resource\":\"bank\",\"kind\":\"deliver\",\"do\":{\"call\":\"POST /refunds\",\"body\":\"{{paid}}\"}}"}],[1,{"wait":true,"signal":"packed"}]],"strict_values":true},"branches":[{"kind":"step","uses":[0],"work":{"calls":{"act":{"method":"","path":""}}}},{"kind":"step","after":[0],"work":{"calls":{"act":{"method":"","path":""}}}}],"calls_after_sync":true}}',2648743742);
INSERT INTO "record" VALUES(2,1,2,1799528696008,2,'{"kind":"waiting","branch":0,"since_ms":1799528696008}',1653809211);
INSERT INTO "record" VALUES(3,1,3,1799528696531,2,'{"kind":"signalled","branch":0,"data":"{\"charge\":\"first\"}"}',3659688937);
INSERT INTO "record" VALUES(4,1,4,1799528696531,2,'{"kind":"done","branch":0,"output":"{\"charge\":\"first\"}"}',2323958959);
INSERT INTO "record" VALUES(5,1,5,1799528696531,2,'{"kind":"waiting","branch":1,"since_ms":1799528696531}',3896888920);
INSERT INTO "record" VALUES(6,2,1,1799528697052,2,'{"kind":"begun","case":{"run":{"epoch":1,"number":15147625952988},"fingerprint":"unused signal","branches":[{"name":"paid","resource":"","vote":"no"},{"name":"undo","resource":"bank","vote":"read_only"}]},"plan":{"terms_with_rules":{"timeout_ms":5000,"rules":[[0,{"wait":true,"signal":"payment"}]],"strict_values":true,"labels":[["for","order"],["signal","payment"]],"unused_signal":{"gid":"order","value":"{\"charge\":\"second\"}"}},"branches":[{"kind":"step","work":{"calls":{"act":{"method":"","path":""}}}},{"kind":"deliver","uses":[0],"work":{"calls":{"act":{"method":"POST","path":"/refunds","body":"\"{{paid}}\""}}}}],"calls_after_sync":true}}',3224574083);
INSERT INTO "record" VALUES(7,2,2,1799528697055,2,'{"kind":"done","branch":0,"output":"{\"charge\":\"second\"}"}',1269763556);
INSERT INTO "record" VALUES(8,2,3,1799528697055,2,'{"kind":"decided","decision":"commit"}',269319228);
INSERT INTO "record" VALUES(9,2,4,1799528697081,2,'{"kind":"failed","failure":{"branch":1,"verb":"deliver","count":1,"at_ms":1799528697061,"text":"not sent: resource `bank` is down: Connection refused (os error 111)"}}',1907988138);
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
INSERT INTO "stream" VALUES(1,'order','running-waiting','!1.15147625952952 !waiting !asleep@18446744073709551615',1,1,5,5,1799528696531,'!1.15147625952952',0);
INSERT INTO "stream" VALUES(2,'order:unused-9c3d18585e433b04998a','committing','!1.15147625952988 bank !#order=for !#payment=signal !failed',1,6,9,4,1799528697081,'!1.15147625952988',0);
CREATE TABLE stream_label (
        word TEXT NOT NULL,
        position INTEGER NOT NULL,
        PRIMARY KEY (word, position)
    ) WITHOUT ROWID;
CREATE INDEX stream_open ON stream (open) WHERE open = 1;
CREATE INDEX record_stream ON record (stream);
CREATE INDEX stream_mark ON stream (mark) WHERE mark IS NOT NULL;
COMMIT;
