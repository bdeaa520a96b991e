// The client of the service that the steps of a saga call.
//
// It uses `node:http` with connections kept alive, which takes less processor time than `fetch`.

import { Agent, request } from "node:http";

import { HOST, setting } from "./settings.js";

const TIMEOUT_MS = 30_000;
const port = Number(setting("SERVICE_PORT"));
const agent = new Agent({ keepAlive: true, timeout: TIMEOUT_MS });

/** The service refused a step. A retry would not help, so the saga is compensated. */
export class Refusal extends Error {}

/** Calls the service for the saga `gid`. Any error but a `Refusal` is worth a retry. */
export function call(action: string, gid: string): Promise<void> {
  const path = `/${action}?gid=${encodeURIComponent(gid)}`;
  return new Promise((resolve, reject) => {
    const outgoing = request({ agent, host: HOST, port, method: "POST", path }, (response) => {
      response.on("error", reject).resume();
      response.on("end", () => {
        if (response.statusCode === 200) {
          resolve();
        } else if (response.statusCode === 409) {
          reject(new Refusal(`${action} was refused`));
        } else {
          reject(new Error(`${action} returned status ${String(response.statusCode)}`));
        }
      });
    });
    outgoing.on("timeout", () => outgoing.destroy(new Error(`${action} timed out`)));
    outgoing.on("error", reject).end();
  });
}
