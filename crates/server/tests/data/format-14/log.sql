-- Stopped while the run `b` has left its queue, and `a` is queued behind it.
PRAGMA application_id = 1214673780;
PRAGMA user_version = 14;
BEGIN TRANSACTION;
CREATE TABLE age (open_ms INTEGER PRIMARY KEY, position INTEGER NOT NULL);
CREATE TABLE meta (key TEXT PRIMARY KEY, value NOT NULL) WITHOUT ROWID;
INSERT INTO "meta" VALUES('cluster','fixture');
INSERT INTO "meta" VALUES('epoch',1);
INSERT INTO "meta" VALUES('id',3780975486854448513);
INSERT INTO "meta" VALUES('journal',6191704989604536653);
INSERT INTO "meta" VALUES('journal_from',5927);
INSERT INTO "meta" VALUES('last_position',0);
INSERT INTO "meta" VALUES('secret',X'B15212874F20AFF43F3CCA8D5B4E1E40B24ECBD362767DAC727F43B2A671C17E');
CREATE TABLE record (
        position INTEGER PRIMARY KEY,
        stream INTEGER NOT NULL,
        version INTEGER NOT NULL,
        at_ms INTEGER NOT NULL,
        -- The format version that wrote it.
        format INTEGER NOT NULL,
        body TEXT NOT NULL
    , crc INTEGER);
INSERT INTO "record" VALUES(1,1,1,1799100440105,2,'{"kind":"begun","case":{"run":{"epoch":1,"number":36},"fingerprint":"e8d97cda075af838bf5042ad050350c60f4119c77d3814230ac1b70a219ffe4f","branches":[{"name":"start","resource":"sagas","vote":"read_only"}]},"plan":{"terms":{"timeout_ms":5000,"strict_values":true},"branches":[{"kind":"deliver","work":{"calls":{"act":{"method":"START","path":"/order","headers":[["start-terms","7b2276657273696f6e223a312c2269735f6f6c646572223a66616c73652c226465707468223a312c2273636f7065223a7b7d7d"]],"body":"{\"gid\":\"holder\"}"},"order_key":"@locks:12b1cfcd789316506da3e98c","leaves_order_if_stuck":true}}}],"calls_after_sync":true}}',237689882);
INSERT INTO "record" VALUES(2,1,2,1799100440105,2,'{"kind":"decided","decision":"commit"}',269319228);
INSERT INTO "record" VALUES(3,2,1,1799100440106,2,'{"kind":"begun","case":{"run":{"epoch":1,"number":72},"fingerprint":"d0cb2558ceea5ccda528fb7de186de8df7fc21b769bff6baf91b1eff11f2924b","branches":[{"name":"paid","resource":"","vote":"no"}]},"plan":{"terms_with_queue":{"timeout_ms":5000,"input":"{}","saga":"order@1","trace":"00-f0d2ba997b19ba464b5c1bca63f25ad2-1f588a0afb046cc5-01","rules":[[0,{"wait":true,"signal":"payment"}]],"strict_values":true,"queue":{"place":1799100440105000,"since_ms":1799100440105,"locks":["stock"]}},"branches":[{"kind":"step","work":{"calls":{"act":{"method":"","path":""}}}}],"calls_after_sync":true}}',3012009218);
INSERT INTO "record" VALUES(4,2,2,1799100440106,2,'{"kind":"queued"}',2582206813);
INSERT INTO "record" VALUES(5,1,3,1799100440112,2,'{"kind":"applied","branch":0,"tried":{"last_ms":1}}',751510998);
INSERT INTO "record" VALUES(6,1,4,1799100440112,2,'{"kind":"finished"}',2728673050);
INSERT INTO "record" VALUES(7,2,3,1799100440112,2,'{"kind":"left_queue","at_ms":1799100440112}',1867448819);
INSERT INTO "record" VALUES(8,2,4,1799100440113,2,'{"kind":"waiting","branch":0,"since_ms":1799100440112}',1908122109);
INSERT INTO "record" VALUES(9,3,1,1799100440115,2,'{"kind":"begun","case":{"run":{"epoch":1,"number":108},"fingerprint":"726abc36cf7b256e9ec95ee92eaf26005c050217d0e996c8e4ccbf18c586fbdf","branches":[{"name":"start","resource":"sagas","vote":"read_only"}]},"plan":{"terms":{"timeout_ms":5000,"strict_values":true},"branches":[{"kind":"deliver","work":{"calls":{"act":{"method":"START","path":"/order","headers":[["start-terms","7b2276657273696f6e223a312c2269735f6f6c646572223a66616c73652c226465707468223a312c2273636f7065223a7b7d7d"]],"body":"{\"gid\":\"b\"}"},"order_key":"@locks:12b1cfcd789316506da3e98c","leaves_order_if_stuck":true}}}],"calls_after_sync":true}}',4156939124);
INSERT INTO "record" VALUES(10,3,2,1799100440115,2,'{"kind":"decided","decision":"commit"}',269319228);
INSERT INTO "record" VALUES(11,4,1,1799100440115,2,'{"kind":"begun","case":{"run":{"epoch":1,"number":144},"fingerprint":"d0cb2558ceea5ccda528fb7de186de8df7fc21b769bff6baf91b1eff11f2924b","branches":[{"name":"paid","resource":"","vote":"no"}]},"plan":{"terms_with_queue":{"timeout_ms":5000,"input":"{}","saga":"order@1","trace":"00-c9cbb0d336bcb95e904ea51f80f22ffe-73b385cf3da90c1e-01","rules":[[0,{"wait":true,"signal":"payment"}]],"strict_values":true,"queue":{"place":1799100440115000,"since_ms":1799100440115,"locks":["stock"]}},"branches":[{"kind":"step","work":{"calls":{"act":{"method":"","path":""}}}}],"calls_after_sync":true}}',3888917880);
INSERT INTO "record" VALUES(12,4,2,1799100440115,2,'{"kind":"queued"}',2582206813);
INSERT INTO "record" VALUES(13,3,3,1799100440122,2,'{"kind":"applied","branch":0,"tried":{"last_ms":1}}',751510998);
INSERT INTO "record" VALUES(14,3,4,1799100440122,2,'{"kind":"finished"}',2728673050);
INSERT INTO "record" VALUES(15,5,1,1799100440122,2,'{"kind":"begun","case":{"run":{"epoch":1,"number":180},"fingerprint":"11e9e8379cc59745a1f382953be995addcbc0edde878043a87e9e2389fdff4e2","branches":[{"name":"start","resource":"sagas","vote":"read_only"}]},"plan":{"terms":{"timeout_ms":5000,"strict_values":true},"branches":[{"kind":"deliver","work":{"calls":{"act":{"method":"START","path":"/order","headers":[["start-terms","7b2276657273696f6e223a312c2269735f6f6c646572223a66616c73652c226465707468223a312c2273636f7065223a7b7d7d"]],"body":"{\"gid\":\"a\"}"},"order_key":"@locks:12b1cfcd789316506da3e98c","leaves_order_if_stuck":true}}}],"calls_after_sync":true}}',996308451);
INSERT INTO "record" VALUES(16,5,2,1799100440122,2,'{"kind":"decided","decision":"commit"}',269319228);
INSERT INTO "record" VALUES(17,6,1,1799100440123,2,'{"kind":"begun","case":{"run":{"epoch":1,"number":216},"fingerprint":"d0cb2558ceea5ccda528fb7de186de8df7fc21b769bff6baf91b1eff11f2924b","branches":[{"name":"paid","resource":"","vote":"no"}]},"plan":{"terms_with_queue":{"timeout_ms":5000,"input":"{}","saga":"order@1","trace":"00-a052d30684c02e95a3eabd0daf61fa04-f862e6394ffb6ee2-01","rules":[[0,{"wait":true,"signal":"payment"}]],"strict_values":true,"queue":{"place":1799100440123000,"since_ms":1799100440123,"locks":["stock"]}},"branches":[{"kind":"step","work":{"calls":{"act":{"method":"","path":""}}}}],"calls_after_sync":true}}',881079693);
INSERT INTO "record" VALUES(18,6,2,1799100440123,2,'{"kind":"queued"}',2582206813);
INSERT INTO "record" VALUES(19,5,3,1799100440144,2,'{"kind":"applied","branch":0,"tried":{"last_ms":0}}',755584993);
INSERT INTO "record" VALUES(20,5,4,1799100440144,2,'{"kind":"finished"}',2728673050);
INSERT INTO "record" VALUES(21,2,5,1799100440665,2,'{"kind":"decided","decision":{"abort":{"code":"caller_abort","message":"x (by anonymous)","cause":"business"}},"case":{"run":{"epoch":1,"number":72},"fingerprint":"d0cb2558ceea5ccda528fb7de186de8df7fc21b769bff6baf91b1eff11f2924b","branches":[{"name":"paid","resource":"","vote":"no"}]}}',547338709);
INSERT INTO "record" VALUES(22,2,6,1799100440665,2,'{"kind":"finished"}',2728673050);
INSERT INTO "record" VALUES(23,4,3,1799100440668,2,'{"kind":"left_queue","at_ms":1799100440668}',221824837);
INSERT INTO "record" VALUES(24,4,4,1799100440669,2,'{"kind":"waiting","branch":0,"since_ms":1799100440669}',181884426);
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
INSERT INTO "stream" VALUES(1,'save-holder','committed','!1.36 sagas',0,1,6,4,1799100440112,'!1.36',0);
INSERT INTO "stream" VALUES(2,'holder','aborted','!1.72 !saga=order@1 !=f0d2ba997b19ba464b5c1bca63f25ad2',0,3,22,6,1799100440665,'!1.72',0);
INSERT INTO "stream" VALUES(3,'save-b','committed','!1.108 sagas',0,9,14,4,1799100440122,'!1.108',0);
INSERT INTO "stream" VALUES(4,'b','running-waiting','!1.144 !saga=order@1 !waiting !asleep@18446744073709551615 !=c9cbb0d336bcb95e904ea51f80f22ffe',1,11,24,4,1799100440669,'!1.144',0);
INSERT INTO "stream" VALUES(5,'save-a','committed','!1.180 sagas',0,15,20,4,1799100440144,'!1.180',0);
INSERT INTO "stream" VALUES(6,'a','queued-waiting','!1.216 !saga=order@1 !asleep@18446744073709551615 !=a052d30684c02e95a3eabd0daf61fa04',1,17,18,2,1799100440123,'!1.216',0);
CREATE TABLE stream_label (
        word TEXT NOT NULL,
        position INTEGER NOT NULL,
        PRIMARY KEY (word, position)
    ) WITHOUT ROWID;
CREATE INDEX stream_open ON stream (open) WHERE open = 1;
CREATE INDEX record_stream ON record (stream);
CREATE INDEX stream_mark ON stream (mark) WHERE mark IS NOT NULL;
COMMIT;
