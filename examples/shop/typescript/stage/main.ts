// Runs the shop until Ctrl-C.

import { Stage } from "./stage.js";

const { SHOP_POSTGRES, SHOP_PORT, SHOP_JOB_SECONDS } = process.env;
const stage = new Stage({
  postgres: SHOP_POSTGRES,
  port: Number(SHOP_PORT || 8000),
  jobSeconds: Number(SHOP_JOB_SECONDS || 10),
  print: console.error,
});
const ended = new Promise((resolve) => {
  for (const signal of ["SIGINT", "SIGTERM", "SIGHUP"]) process.on(signal, resolve);
});
try {
  await stage.start();
  console.log(`node: ${stage.nodeUrl}\nshop: ${stage.url}`);
  await ended;
} finally {
  await stage.stop();
}
