// What the real servers have shown, without the values that differ from run to run.

import assert from "node:assert/strict";
import { readFileSync } from "node:fs";
import { writeFile } from "node:fs/promises";

/** Fields whose values are random, or come from the clock or from a key. */
const VARYING = new Set([
  ...["iat", "nbf", "exp", "auth_time", "jti", "sid", "at_hash"],
  ...["kid", "n", "x5c", "x5t", "x5t#S256"],
]);
const UUID = /[\da-f]{8}(-[\da-f]{4}){3}-[\da-f]{12}/g;

/** The groups that only make a token long. A recording has their number. */
export const teams = (count) =>
  Array.from({ length: count }, (_, at) => `/engineering-platform-and-payments-team-${1000 + at}`);
const isTeam = (value) => /-team-\d{4}$/.test(value);

const fileOf = (name) => new URL(`recorded/${name}.json`, import.meta.url);
export const mapFields = (object, change) =>
  Object.fromEntries(Object.entries(object).map(([key, value]) => [key, change(value, key)]));

/** The parts of a response that are recorded. */
export const summary = ({ status, type, body }) => ({ status, type, body });

/** The header and claims of a JWT. */
export function decodeJwt(jwt) {
  const [header, claims] = jwt.split(".", 2).map((it) => JSON.parse(Buffer.from(it, "base64url")));
  return { header, claims };
}

/** `names` has the word that stands for each address. */
function generalise(value, names) {
  if (typeof value === "string") {
    const named = (text, [name, address]) => text.replaceAll(address, name);
    return Object.entries(names).reduce(named, value).replace(UUID, "UUID");
  } else if (Array.isArray(value)) {
    const items = value.filter((it) => !isTeam(it)).map((it) => generalise(it, names));
    if (items.length < value.length) items.push({ teams: value.length - items.length });
    // Keycloak keeps its lists in sets, whose order varies.
    return items.sort((a, b) => (JSON.stringify(a) < JSON.stringify(b) ? -1 : 1));
  } else if (value && typeof value === "object") {
    const hidden = (it) => (Array.isArray(it) ? it.map(hidden) : "VARIES");
    return mapFields(value, (it, key) => {
      // A scope is such a set too, as one text.
      if (key === "scope") return it.split(" ").sort().join(" ");
      return VARYING.has(key) ? hidden(it) : generalise(it, names);
    });
  }
  return value;
}

/** Fails if a server no longer shows what is recorded. `HANDFAST_BLESS` renews the file. */
export async function compareWithRecording(name, shown, names) {
  const text = JSON.stringify(generalise(shown, names));
  if (process.env.HANDFAST_BLESS) {
    const { format } = await import("prettier");
    await writeFile(fileOf(name), await format(text, { parser: "json", printWidth: 100 }));
  }
  assert.deepEqual(JSON.parse(text), JSON.parse(readFileSync(fileOf(name), "utf8")));
}

/** A recording with its groups, and with these addresses in the place of their words. */
export function readRecording(name, names) {
  const filled = (text, [word, address]) => text.replaceAll(word, address);
  const text = Object.entries(names).reduce(filled, readFileSync(fileOf(name), "utf8"));
  const withTeams = (items) => items.flatMap((it) => (it?.teams ? teams(it.teams) : [it]));
  return JSON.parse(text, (_, value) => (Array.isArray(value) ? withTeams(value) : value));
}
