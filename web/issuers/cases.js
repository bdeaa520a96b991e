// What must hold for the recipes, with the real issuers and with their replay.

import assert from "node:assert/strict";
import { after, test } from "node:test";

import { ROLES_BY_GROUP, startNode } from "./recipes.js";
import { send } from "./servers.js";

/** The address that `eve` gives herself. */
export const LISTED_EMAIL = "on-call@example.com";

const byGroup = { roles: ROLES_BY_GROUP };
const byEmail = {
  roles: `roles = { claim = "email", operate = ["ada@example.com", "${LISTED_EMAIL}"] }`,
};
const secretInForm = { more: 'client_auth = "post"' };

/** Without a `refusal`, the user gets the role `operate`. `settings` change the recipe. */
const SIGN_INS = {
  "a realm role in the access token counts": { user: "ada" },
  "a user without a listed role is refused": { user: "grace", refusal: /no role/ },
  "a group in UserInfo counts": { user: "grace", settings: byGroup },
  "a subgroup of the same name does not": { user: "eve", settings: byGroup, refusal: /no role/ },
  "a user with 60 groups signs in": { user: "max", settings: byGroup },
  "a user with 400 groups signs in": { user: "zoe", settings: byGroup },
  "a verified email counts": { user: "ada", settings: byEmail },
  "an email that the user has changed does not": {
    user: "eve",
    settings: byEmail,
    refusal: /email_verified/,
  },
  "the client's secret is sent as Basic": { user: "ada", isBasicOnly: true },
  "a refused secret is explained": {
    user: "ada",
    isBasicOnly: true,
    settings: secretInForm,
    refusal: /_client/,
  },
};

/**
 * Adds the tests. `issuers` has `directory`, `keycloak`, `cluster`, and `signIn(nodeUrl, user)`,
 * which returns the node's response to `GET /v1/login` afterwards, or its refusal.
 */
export function testRecipes({ directory, keycloak, cluster, signIn }) {
  const nodes = new Map();
  const nodeWith = async (settings) => {
    const places = { directory, keycloakUrl: keycloak.url, cluster };
    if (!nodes.has(settings)) nodes.set(settings, await startNode(places, settings ?? {}));
    return nodes.get(settings);
  };
  after(() => Promise.all([...nodes.values()].map((node) => node.kill())));
  const logIn = async (token) => send(`${(await nodeWith()).url}/v1/login`, { token });

  for (const [name, { user, settings, isBasicOnly, refusal }] of Object.entries(SIGN_INS)) {
    test(name, async () => {
      const { url } = await nodeWith(settings);
      await keycloak.register(url, { user, isBasicOnly });
      const body = await signIn(url, user);
      if (refusal) return assert.match(body.detail ?? `it has the role ${body.role}`, refusal);
      assert.deepEqual([body.role, body.name], ["operate", `${user}@example.com`], body.detail);
    });
  }

  test("a program's token from Keycloak needs the mapper of the audience", async () => {
    const { body } = await logIn(await keycloak.programToken({ hasMapper: true }));
    assert.deepEqual([body.role, body.name], ["write", "service-account-orders"], body.detail);
    const refused = await logIn(await keycloak.programToken({ hasMapper: false }));
    assert.equal(refused.status, 401);
    assert.match(refused.body.detail, /audience/);
  });

  test("only the listed account's projected token counts, on the same node", async () => {
    const { projected, usual, ofOtherAccount } = await cluster.tokens();
    const { body } = await logIn(projected);
    const name = "kubernetes:system:serviceaccount:shop:orders";
    assert.deepEqual([body.role, body.name], ["write", name], body.detail);
    assert.match((await logIn(usual)).body.detail, /audience/);
    assert.equal((await logIn(ofOtherAccount)).status, 403);
    assert.deepEqual(cluster.otherOrigin.credentials, []);
  });
}
