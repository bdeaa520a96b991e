-- Made by 6626c3d, and left as a kill -9 left it.
PRAGMA application_id = 1214673780;
PRAGMA user_version = 5;
PRAGMA foreign_keys=OFF;
BEGIN TRANSACTION;
CREATE TABLE age (open_ms INTEGER PRIMARY KEY, position INTEGER NOT NULL);
CREATE TABLE meta (key TEXT PRIMARY KEY, value NOT NULL) WITHOUT ROWID;
INSERT INTO meta VALUES('cluster','fixture');
INSERT INTO meta VALUES('epoch',2);
INSERT INTO meta VALUES('id',3994338642099423293);
INSERT INTO meta VALUES('journal',-2443491010149804045);
INSERT INTO meta VALUES('journal_from',455);
INSERT INTO meta VALUES('last_position',25);
INSERT INTO meta VALUES('secret',X'efe94cf3587f4f8f797dac6ae8f2d5134550bc49ead28ca62119ba8c7235a126');
CREATE TABLE record (
        position INTEGER PRIMARY KEY,
        stream INTEGER NOT NULL,
        version INTEGER NOT NULL,
        at_ms INTEGER NOT NULL,
        -- The format version that wrote it.
        format INTEGER NOT NULL,
        body TEXT NOT NULL
    , crc INTEGER);
INSERT INTO record VALUES(1,1,1,1797983286710,2,'{"kind":"decided","decision":"commit","case":{"run":{"epoch":1,"number":36},"fingerprint":"34737282f53dc2b66e071f86918029f9827ec7bfb5eb6d3dc7722c3bd26105a7","branches":[{"name":"a","resource":"shard","vote":"yes"},{"name":"b","resource":"shard","vote":"yes"}]}}',764218476);
INSERT INTO record VALUES(2,1,2,1797983286715,2,'{"kind":"finished"}',2728673050);
INSERT INTO record VALUES(3,2,1,1797983286715,2,'{"kind":"decided","decision":{"abort":{"branch":"a","code":"condition_failed","message":"key `a` holds 5; adding -50 makes -45, less than 0","cause":"business"}},"case":{"run":{"epoch":1,"number":72},"fingerprint":"0bdcb60bc77aef4a14a5283a25058f7a4611f526b0202d007d1a97819fc2dc8a","branches":[{"name":"a","resource":"shard","vote":"no"},{"name":"b","resource":"shard","vote":"yes"}]}}',529342636);
INSERT INTO record VALUES(4,2,2,1797983286717,2,'{"kind":"finished"}',2728673050);
INSERT INTO record VALUES(5,3,1,1797983286717,2,'{"kind":"begun","case":{"run":{"epoch":1,"number":108},"fingerprint":"cc4b657af5dc52da2f7811cfff723a27ef572c57e0e03d7f3b4aa41939f55ee2","branches":[{"name":"book","resource":"svc","vote":"no"},{"name":"pay","resource":"svc","vote":"no"},{"name":"tell","resource":"svc","vote":"read_only"}]},"plan":{"terms":{"timeout_ms":5000},"branches":[{"kind":"step","patience":{"attempts":3,"within_ms":30000,"first_ms":20,"cap_ms":10000,"call_ms":10000},"persistence":{"attempts":15,"within_ms":null,"first_ms":20,"cap_ms":300000,"call_ms":10000},"work":{"calls":{"act":{"method":"POST","path":"/book","body":"{}"},"undo":{"method":"DELETE","path":"/book"}}}},{"kind":"step","after":[0],"patience":{"attempts":3,"within_ms":30000,"first_ms":20,"cap_ms":10000,"call_ms":10000},"persistence":{"attempts":15,"within_ms":null,"first_ms":20,"cap_ms":300000,"call_ms":10000},"work":{"calls":{"act":{"method":"POST","path":"/pay","body":"{}"},"undo":{"method":"DELETE","path":"/pay"}}}},{"kind":"deliver","persistence":{"attempts":15,"within_ms":null,"first_ms":20,"cap_ms":300000,"call_ms":10000},"work":{"calls":{"act":{"method":"POST","path":"/told"}}}}]}}',655038118);
INSERT INTO record VALUES(6,3,2,1797983286719,2,'{"kind":"done","branch":0,"output":"{\"id\": 7}","tried":{"last_ms":1}}',2445052582);
INSERT INTO record VALUES(7,3,3,1797983286720,2,'{"kind":"done","branch":1,"output":"{\"id\": 7}","tried":{"last_ms":1}}',4173693379);
INSERT INTO record VALUES(8,3,4,1797983286720,2,'{"kind":"decided","decision":"commit"}',269319228);
INSERT INTO record VALUES(9,4,1,1797983286723,2,'{"kind":"begun","case":{"run":{"epoch":1,"number":144},"fingerprint":"7916f61e27ada81ee62cc86813c06ee3699faa2b48fa13f2574e275bfa30d5b2","branches":[{"name":"book","resource":"svc","vote":"no"},{"name":"pay","resource":"svc","vote":"no"}]},"plan":{"terms":{"timeout_ms":5000},"branches":[{"kind":"step","patience":{"attempts":3,"within_ms":30000,"first_ms":20,"cap_ms":10000,"call_ms":10000},"persistence":{"attempts":15,"within_ms":null,"first_ms":20,"cap_ms":300000,"call_ms":10000},"work":{"calls":{"act":{"method":"POST","path":"/book","body":"{}"},"undo":{"method":"DELETE","path":"/book"}}}},{"kind":"step","after":[0],"patience":{"attempts":3,"within_ms":30000,"first_ms":20,"cap_ms":10000,"call_ms":10000},"persistence":{"attempts":15,"within_ms":null,"first_ms":20,"cap_ms":300000,"call_ms":10000},"work":{"calls":{"act":{"method":"POST","path":"/stuck","body":"{}"},"undo":{"method":"DELETE","path":"/pay"}}}}]}}',59462770);
INSERT INTO record VALUES(10,3,5,1797983286726,2,'{"kind":"applied","branch":2,"tried":{"last_ms":2}}',4155922304);
INSERT INTO record VALUES(11,3,6,1797983286726,2,'{"kind":"finished"}',2728673050);
INSERT INTO record VALUES(12,4,2,1797983286726,2,'{"kind":"done","branch":0,"output":"{\"id\": 7}","tried":{"last_ms":2}}',2482648319);
INSERT INTO record VALUES(13,4,3,1797983286727,2,'{"kind":"stuck","branch":1,"detail":"it answered 400 Bad Request: \"what?\""}',1105539101);
INSERT INTO record VALUES(14,5,1,1797983286727,2,'{"kind":"begun","case":{"run":{"epoch":1,"number":180},"fingerprint":"8fabe782256fd43238767e842af6ad10a92e4d3be539bce4caa6b3efaac9dfa6","branches":[{"name":"book","resource":"svc","vote":"no"},{"name":"pay","resource":"svc","vote":"no"}]},"plan":{"terms":{"timeout_ms":5000},"branches":[{"kind":"step","patience":{"attempts":3,"within_ms":30000,"first_ms":20,"cap_ms":10000,"call_ms":10000},"persistence":{"attempts":15,"within_ms":null,"first_ms":20,"cap_ms":300000,"call_ms":10000},"work":{"calls":{"act":{"method":"POST","path":"/book","body":"{}"},"undo":{"method":"DELETE","path":"/later"}}}},{"kind":"step","after":[0],"patience":{"attempts":3,"within_ms":30000,"first_ms":20,"cap_ms":10000,"call_ms":10000},"persistence":{"attempts":15,"within_ms":null,"first_ms":20,"cap_ms":300000,"call_ms":10000},"work":{"calls":{"act":{"method":"POST","path":"/no","body":"{}"},"undo":{"method":"DELETE","path":"/pay"}}}}]}}',404945061);
INSERT INTO record VALUES(15,5,2,1797983286730,2,'{"kind":"done","branch":0,"output":"{\"id\": 7}","tried":{"last_ms":1}}',2445052582);
INSERT INTO record VALUES(16,5,3,1797983286731,2,'{"kind":"decided","decision":{"abort":{"branch":"pay","code":"service_refused","message":"{\"why\": \"sold out\"}","cause":"business"}},"case":{"run":{"epoch":1,"number":180},"fingerprint":"8fabe782256fd43238767e842af6ad10a92e4d3be539bce4caa6b3efaac9dfa6","branches":[{"name":"book","resource":"svc","vote":"yes"},{"name":"pay","resource":"svc","vote":"no","tried":{"last_ms":1}}]}}',1700669929);
INSERT INTO record VALUES(17,6,1,1797983286731,2,'{"kind":"begun","case":{"run":{"epoch":1,"number":216},"fingerprint":"32be531c7e6b84d4ff13da4d9c23f4ed79700dcd49f894c54ae3441c3bce85b6","branches":[{"name":"book","resource":"svc","vote":"no"},{"name":"tell","resource":"svc","vote":"read_only"}]},"plan":{"terms":{"timeout_ms":5000},"branches":[{"kind":"step","patience":{"attempts":3,"within_ms":30000,"first_ms":20,"cap_ms":10000,"call_ms":10000},"persistence":{"attempts":15,"within_ms":null,"first_ms":20,"cap_ms":300000,"call_ms":10000},"work":{"calls":{"act":{"method":"POST","path":"/book","body":"{}"},"undo":{"method":"DELETE","path":"/book"}}}},{"kind":"deliver","persistence":{"attempts":15,"within_ms":null,"first_ms":20,"cap_ms":300000,"call_ms":10000},"work":{"calls":{"act":{"method":"POST","path":"/later"}}}}]}}',3909038560);
INSERT INTO record VALUES(18,6,2,1797983286734,2,'{"kind":"done","branch":0,"output":"{\"id\": 7}","tried":{"last_ms":2}}',2482648319);
INSERT INTO record VALUES(19,6,3,1797983286734,2,'{"kind":"decided","decision":"commit"}',269319228);
INSERT INTO record VALUES(20,7,1,1797983286736,2,'{"kind":"begun","case":{"run":{"epoch":1,"number":252},"fingerprint":"9316fd28f2fc484ddd2b9f342ec23d606a548bc66d56b9c509f29a64b4eaa33e","branches":[{"name":"book","resource":"svc","vote":"no"}]},"plan":{"terms":{"open":true,"timeout_ms":5000,"deadline_ms":1797983346735},"branches":[{"kind":"step","patience":{"attempts":3,"within_ms":30000,"first_ms":20,"cap_ms":10000,"call_ms":10000},"persistence":{"attempts":15,"within_ms":null,"first_ms":20,"cap_ms":300000,"call_ms":10000},"work":{"calls":{"act":{"method":"POST","path":"/book","body":"{}"},"undo":{"method":"DELETE","path":"/book"}}}}]}}',1413398704);
INSERT INTO record VALUES(21,7,2,1797983286738,2,'{"kind":"done","branch":0,"output":"{\"id\": 7}","tried":{"last_ms":0}}',2424234129);
INSERT INTO record VALUES(22,8,1,1797983286744,2,'{"kind":"begun","case":{"run":{"epoch":1,"number":288},"fingerprint":"9fa6f2abbdd70af883ba2b5bda8a9c1aab71d29f1b48fd87ee3d3c127a261e01","branches":[{"name":"book","resource":"svc","vote":"no"}]},"plan":{"terms":{"timeout_ms":5000,"input":"{\"seats\":2}","saga":"trip@1"},"branches":[{"kind":"step","work":{"calls":{"act":{"method":"POST","path":"/book/{{input.seats}}"},"undo":{"method":"DELETE","path":"/book"}}}}]}}',1024485756);
INSERT INTO record VALUES(23,8,2,1797983286746,2,'{"kind":"done","branch":0,"output":"{\"id\": 7}","tried":{"last_ms":1}}',2445052582);
INSERT INTO record VALUES(24,8,3,1797983286746,2,'{"kind":"decided","decision":"commit"}',269319228);
INSERT INTO record VALUES(25,8,4,1797983286746,2,'{"kind":"finished"}',2728673050);
INSERT INTO record VALUES(26,7,3,1798202238944,2,'{"kind":"decided","decision":{"abort":{"code":"deadline","message":"it was not decided in time; it waited for its caller''s word","cause":"passing"}},"case":{"run":{"epoch":1,"number":252},"fingerprint":"9316fd28f2fc484ddd2b9f342ec23d606a548bc66d56b9c509f29a64b4eaa33e","branches":[{"name":"book","resource":"svc","vote":"yes"}]}}',3308835910);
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
INSERT INTO stream VALUES(1,'transfer','committed','!1.36 shard',0,1,2,2,1797983286715,'!1.36',0);
INSERT INTO stream VALUES(2,'refused','aborted','!1.72 shard',0,3,4,2,1797983286717,'!1.72',0);
INSERT INTO stream VALUES(3,'order','committed','!1.108 svc',0,5,11,6,1797983286726,'!1.108',0);
INSERT INTO stream VALUES(4,'stuck','running','!1.144 svc !stuck !stuck@svc',1,9,13,3,1797983286727,'!1.144',0);
INSERT INTO stream VALUES(5,'undoing','aborting','!1.180 svc',1,14,16,3,1797983286731,'!1.180',0);
INSERT INTO stream VALUES(6,'delivering','committing','!1.216 svc',1,17,19,3,1797983286734,'!1.216',0);
INSERT INTO stream VALUES(7,'open','aborting','!1.252 svc',1,20,26,3,1798202238944,'!1.252',0);
INSERT INTO stream VALUES(8,'run','committed','!1.288 svc !saga=trip@1',0,22,25,4,1797983286746,'!1.288',0);
CREATE INDEX stream_open ON stream (open) WHERE open = 1;
CREATE INDEX record_stream ON record (stream);
CREATE INDEX stream_mark ON stream (mark) WHERE mark IS NOT NULL;
COMMIT;
