// The recipes of docs/reference/access.md, and a node that follows both.

import assert from "node:assert/strict";
import { readFileSync } from "node:fs";
import { mkdtemp, writeFile } from "node:fs/promises";
import { join } from "node:path";

import { Program } from "../test/support/program.js";

const PAGE = readFileSync(new URL("../../docs/reference/access.md", import.meta.url), "utf8");

function section(heading) {
  const found = PAGE.split(/^#+ /m).find((text) => text.startsWith(`${heading}\n`));
  assert(found, `access.md has no section "${heading}"`);
  return found;
}

function codeBlocks(text, language) {
  const pattern = new RegExp(`^\`\`\`${language}\n(.*?)^\`\`\``, "gms");
  return [...text.matchAll(pattern)].map(([, code]) => code);
}

function replaced(text, part, replacement) {
  const changed = text.replaceAll(part, () => replacement);
  assert.notEqual(changed, text, `the recipe has no ${part}`);
  return changed;
}

const [keycloak, kubernetes] = ["Keycloak", "Kubernetes service accounts"].map(section);

export const [CONSOLE_CLIENT, PROGRAM_CLIENT] = codeBlocks(keycloak, "json").map((code) =>
  JSON.parse(code),
);
export const [, ROLES_BY_GROUP] = /`(roles = .*?)`/.exec(keycloak);
export const [POD] = codeBlocks(kubernetes, "yaml");

export const REALM_PATH = "/realms/shop";
/** It has characters that Basic authentication must encode. */
export const CLIENT_SECRET = "a+secret/with:100%";

/**
 * Starts a node with the page's settings, in which only addresses and paths are replaced.
 * `roles` replaces that line of Keycloak's recipe, and `more` is a further line.
 */
export async function startNode({ directory, keycloakUrl, cluster }, { roles, more = "" }) {
  let [people] = codeBlocks(keycloak, "toml");
  people = replaced(people, "https://login.example.com", keycloakUrl);
  if (roles) people = replaced(people, /^roles = .*/gm, roles);
  let [pods] = codeBlocks(kubernetes, "toml");
  pods = replaced(pods, "https://kubernetes.default.svc.cluster.local", cluster.url);
  pods = replaced(pods, "/var/run/secrets/kubernetes.io/serviceaccount", cluster.mount);

  const home = await mkdtemp(join(directory, "node-"));
  const config = join(home, "handfast.toml");
  await writeFile(config, [people, more, pods].join("\n"));
  await writeFile(join(home, "keycloak.secret"), `${CLIENT_SECRET}\n`, { mode: 0o600 });
  const node = new Program(["serve", "--config", config, "--data-dir", join(home, "data")]);
  await (await node.start()).ready();
  return node;
}
