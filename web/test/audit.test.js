import assert from "node:assert/strict";

import { lock, MARKUP, suite } from "./support/harness.js";

const it = suite();

it("the trail shows who did what and why, as text", async ({ stage, page, open, sees, axe }) => {
  await lock(stage, "jobs/report", ["cron"]);
  await stage.api("POST /v1/locks/jobs%2Freport:release", { reason: MARKUP });
  await stage.api("POST /v1/retention:set", { prefix: "old-", max_count: 5 });
  await open("/audit");
  await sees("max_count=5, prefix=old-");
  await axe();
  await open("/audit?target=jobs/report");
  const rows = page.getByRole("table", { name: "Commands" }).locator("tbody tr");
  await rows.getByText("retention").waitFor({ state: "detached" });
  const text = await rows.innerText();
  for (const part of ["POST /v1/locks/jobs/report:release", MARKUP, "Done"]) {
    assert(text.includes(part), text);
  }
});
