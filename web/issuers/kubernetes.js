// A real API server of Kubernetes, with its etcd and the pod of the recipe. No kubelet runs, so
// this asks for the tokens that a kubelet would mount.

import { generateKeyPairSync } from "node:crypto";
import { writeFile } from "node:fs/promises";
import { join } from "node:path";

import { POD } from "./recipes.js";
import { summary } from "./recording.js";
import { freePorts, listen, makeCertificates, send, startServer, succeed } from "./servers.js";

const ADMIN_TOKEN = "a-token-for-tests";
const KEYS_PATH = "/openid/v1/jwks";
const JSON_TYPE = "application/json";

/** The requests whose responses are recorded. */
const REQUESTS = [
  { path: "/.well-known/openid-configuration", accept: JSON_TYPE, hasToken: true },
  { path: KEYS_PATH, accept: `application/jwk-set+json, ${JSON_TYPE}`, hasToken: true },
  { path: KEYS_PATH, accept: JSON_TYPE, hasToken: true },
  { path: KEYS_PATH, accept: `application/jwk-set+json, ${JSON_TYPE}`, hasToken: false },
];

/**
 * A cluster's `jwks_uri` names one API server, and so has another origin than its issuer.
 * This stands for that address, and keeps the credentials that it gets.
 */
export async function listenAtOtherOrigin(certificates) {
  const credentials = [];
  const respond = ({ headers }) => {
    if (headers.authorization) credentials.push(headers.authorization);
    return { status: 403 };
  };
  return { credentials, ...(await listen(respond, certificates)) };
}

function startEtcd(directory, [client, peer]) {
  const args = [
    ...["--name=one", "--data-dir=etcd", `--initial-cluster=one=${peer}`],
    ...[`--listen-client-urls=${client}`, `--advertise-client-urls=${client}`],
    ...[`--listen-peer-urls=${peer}`, `--initial-advertise-peer-urls=${peer}`],
  ];
  return startServer("etcd", args, { directory, isReady: () => succeed(`${client}/health`) });
}

export class Kubernetes {
  url;
  /** The directory with `ca.crt` and `token`, as the node's pod has it. */
  mount;
  otherOrigin;
  #ca;
  #ownToken;
  #pod;
  #servers = [];

  async start(directory) {
    const certificates = makeCertificates(directory);
    const [port, ...etcdPorts] = await freePorts(3);
    const etcdUrls = etcdPorts.map((it) => `http://127.0.0.1:${it}`);
    [this.url, this.mount, this.#ca] = [`https://127.0.0.1:${port}`, directory, certificates.ca];
    this.#servers.push((this.otherOrigin = await listenAtOtherOrigin(certificates)));
    this.#servers.push(await startEtcd(directory, etcdUrls));

    const { privateKey } = generateKeyPairSync("rsa", { modulusLength: 2048 });
    const key = privateKey.export({ type: "pkcs8", format: "pem" });
    await writeFile(join(directory, "accounts.key"), key);
    await writeFile(join(directory, "users.csv"), `${ADMIN_TOKEN},admin,admin,system:masters\n`);
    const args = [
      ...["--bind-address=127.0.0.1", `--secure-port=${port}`, `--etcd-servers=${etcdUrls[0]}`],
      ...["--advertise-address=127.0.0.1", "--endpoint-reconciler-type=none"],
      ...["--cert-dir=.", "--tls-cert-file=server.crt", "--tls-private-key-file=server.key"],
      ...["--authorization-mode=RBAC", "--token-auth-file=users.csv"],
      "--service-cluster-ip-range=10.96.0.0/24",
      "--service-account-key-file=accounts.key",
      "--service-account-signing-key-file=accounts.key",
      `--service-account-issuer=${this.url}`,
      `--service-account-jwks-uri=${this.otherOrigin.url}${KEYS_PATH}`,
    ];
    const isReady = () => succeed(`${this.url}/readyz`, { ca: this.#ca, token: ADMIN_TOKEN });
    this.#servers.push(await startServer("kube-apiserver", args, { directory, isReady }));
    await this.#createObjects();
    return this;
  }

  stop = () => this.#servers.forEach((server) => server.stop());

  async #create(path, content) {
    const options = { method: "POST", ca: this.#ca, token: ADMIN_TOKEN, ...content };
    return (await succeed(`${this.url}/api/v1/namespaces${path}`, options)).body;
  }

  async #createObjects() {
    await this.#create("", { json: { metadata: { name: "shop" } } });
    for (const name of ["handfast", "orders", "other"]) {
      await this.#create("/shop/serviceaccounts", { json: { metadata: { name } } });
    }
    const headers = { "content-type": "application/yaml" };
    this.#pod = await this.#create("/shop/pods", { body: POD, headers });
    this.#ownToken = await this.#token("handfast", {});
    await writeFile(join(this.mount, "token"), this.#ownToken, { mode: 0o600 });
  }

  async #token(account, spec) {
    const path = `/shop/serviceaccounts/${account}/token`;
    return (await this.#create(path, { json: { spec } })).status.token;
  }

  /** The pod's token from the recipe's volume, its usual one, and that of another account. */
  async tokens() {
    const { metadata, spec } = this.#pod;
    const [{ serviceAccountToken }] = spec.volumes[0].projected.sources;
    const { audience, expirationSeconds } = serviceAccountToken;
    const boundObjectRef = { apiVersion: "v1", kind: "Pod", name: metadata.name };
    const projection = { audiences: [audience], expirationSeconds };
    return {
      projected: await this.#token(spec.serviceAccountName, { ...projection, boundObjectRef }),
      usual: await this.#token(spec.serviceAccountName, { boundObjectRef }),
      ofOtherAccount: await this.#token("other", projection),
    };
  }

  /** Each of `REQUESTS`, with its response. */
  documents() {
    const ask = async (request) => {
      const { path, accept, hasToken } = request;
      const options = { ca: this.#ca, headers: { accept }, token: hasToken && this.#ownToken };
      return { request, response: summary(await send(this.url + path, options)) };
    };
    return Promise.all(REQUESTS.map(ask));
  }
}
