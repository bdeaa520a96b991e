// Migration tools and Jest, as programs.

import assert from "node:assert/strict";
import { execFile } from "node:child_process";
import { test } from "node:test";
import { promisify } from "node:util";

import { createFenceTable, migrations, outboxTable } from "handfast";
import { defineConfig } from "prisma/config";

import { onEachDatabase, openTypeorm } from "./support.js";

const run = (program, args, env) =>
  promisify(execFile)(`node_modules/.bin/${program}`, args, {
    cwd: new URL(".", import.meta.url),
    env: { ...process.env, ...env },
  });

test("Jest loads the package as CommonJS", async () => {
  const { stdout } = await run("jest", ["--json", "--no-watchman", "--config", "jest/config.json"]);
  assert.equal(JSON.parse(stdout).numPassedTests, 1);
});

onEachDatabase((stage) => {
  const schema = stage.dialect === "mysql" ? "database()" : "'public'";
  const tables = async () => {
    const sql = "SELECT table_name AS name FROM information_schema.tables WHERE table_schema = ";
    return (await stage.db.rows(sql + schema)).map(({ name }) => name).sort();
  };

  test("the migrations of TypeORM and Drizzle keep Handfast's tables", async () => {
    const hf = stage.node.client;
    await stage.run((tx) => tx.step("a", "db", { do: { sql: [["INSERT INTO item VALUES (1)"]] } }));
    await createFenceTable(stage.db.pool);
    await outboxTable.createTable(stage.db.pool);
    const projection = { name: "a", version: 1, tables: [], apply: () => null };
    await hf.events.projector(stage.db.pool, projection).catchUp();
    const ours = [...migrations.TABLES].sort();
    assert.deepEqual(await tables(), [...ours, "item", "part"]);

    // Prisma Migrate needs a native engine that is no package, so only its settings are checked.
    const prefix = stage.dialect === "mysql" ? "" : "public.";
    const external = migrations.externalTables(prefix ? { schema: "public" } : {});
    const config = defineConfig({ experimental: { externalTables: true }, tables: { external } });
    assert.deepEqual(
      config.tables.external.toSorted(),
      ours.map((name) => prefix + name),
    );

    await (await openTypeorm(stage, "typeorm", { synchronize: true })).close();
    assert.deepEqual(await tables(), [...ours, "item", "part"]);

    // With MariaDB and MySQL, the tool crashes on the CHECK constraints of the other tables.
    const kept = ours.filter((name) => stage.dialect === "postgres" || name.includes("marker"));
    for (const name of ours) if (!kept.includes(name)) await stage.db.rows(`DROP TABLE ${name}`);
    // The schema has no `part`, so the tool drops that.
    await run("drizzle-kit", ["push", "--force"], { DATABASE_URL: stage.db.url });
    assert.deepEqual(await tables(), [...kept, "item"]);
  });
});
